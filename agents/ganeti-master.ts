// The entry point of the resource agent for the master role.

import { masterAgentActions } from '../src/ocf-actions/actions.ts';
import { runAgentProcess } from './agent-process.ts';

/** Runs one action of `ocf:ganeti:ganeti-master`. */
export function main(args: readonly string[]): Promise<void> {
  const actions = {
    ...masterAgentActions.actions,
    'validate-all': async () => (await import('../src/ocf-actions/node.ts')).validateAll,
  };

  return runAgentProcess(
    { name: 'ganeti-master', metadata: loadMetadata, ...masterAgentActions, actions },
    args,
  );
}

/** Returns the agent's metadata as XML. The imports are lazy to keep `monitor` fast. */
async function loadMetadata(): Promise<string> {
  const { formatMetadataXml } = await import('../src/ocf/metadata.ts');
  const { ganetiMaster } = await import('../ocf-metadata/ganeti-master.ts');
  return formatMetadataXml(ganetiMaster);
}
