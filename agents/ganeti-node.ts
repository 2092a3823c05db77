// The entry point of the resource agent that runs on every node.

import { nodeAgentActions } from '../src/ocf-actions/actions.ts';
import { runAgentProcess } from './agent-process.ts';

/** Runs one action of `ocf:ganeti:ganeti-node`. */
export function main(args: readonly string[]): Promise<void> {
  const actions = {
    ...nodeAgentActions.actions,
    'validate-all': async () => (await import('../src/ocf-actions/node.ts')).validateAll,
  };

  return runAgentProcess({ name: 'ganeti-node', metadata: loadMetadata, ...nodeAgentActions, actions }, args);
}

/** Returns the agent's metadata as XML. The imports are lazy to keep `monitor` fast. */
async function loadMetadata(): Promise<string> {
  const { formatMetadataXml } = await import('../src/ocf/metadata.ts');
  const { ganetiNode } = await import('../ocf-metadata/ganeti-node.ts');
  return formatMetadataXml(ganetiNode);
}
