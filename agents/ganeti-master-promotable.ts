// Where the resource agent for the master role starts, in its form as a promotable clone.

import { promotableActions } from '../src/ocf-actions/actions.ts';
import { runAgentProcess } from './agent-process.ts';

/** Runs one action of `ocf:ganeti:ganeti-master-promotable`. */
export function main(args: readonly string[]): Promise<void> {
  const actions = {
    ...promotableActions.actions,
    'validate-all': async () => (await import('../src/ocf-actions/node.ts')).validateAll,
  };
  return runAgentProcess({ name: 'ganeti-master-promotable', metadata, ...promotableActions, actions }, args);
}

/** Its modules are loaded only for this action, because `monitor` must be quick. */
async function metadata(): Promise<string> {
  const { metadataXml } = await import('../src/ocf/metadata.ts');
  const { ganetiMasterPromotable } = await import('../ocf-metadata/ganeti-master-promotable.ts');
  return metadataXml(ganetiMasterPromotable);
}
