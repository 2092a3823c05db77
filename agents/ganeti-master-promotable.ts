// The entry point of the resource agent that runs the master role as a promotable clone.

import { promotableAgentActions } from '../src/ocf-actions/actions.ts';
import { runAgentProcess } from './agent-process.ts';

/** Runs one action of `ocf:ganeti:ganeti-master-promotable`. */
export function main(args: readonly string[]): Promise<void> {
  const actions = {
    ...promotableAgentActions.actions,
    'validate-all': async () => (await import('../src/ocf-actions/node.ts')).validateAll,
  };

  return runAgentProcess(
    { name: 'ganeti-master-promotable', metadata: loadMetadata, ...promotableAgentActions, actions },
    args,
  );
}

/** Returns the agent's metadata as XML. The imports are lazy to keep `monitor` fast. */
async function loadMetadata(): Promise<string> {
  const { formatMetadataXml } = await import('../src/ocf/metadata.ts');
  const { ganetiMasterPromotable } = await import('../ocf-metadata/ganeti-master-promotable.ts');
  return formatMetadataXml(ganetiMasterPromotable);
}
