// crm_simulate: what the simulated scheduler would do after the failure of some nodes.

import {
  type Cluster,
  copyHistory,
  getAgentName,
  getResourceRecord,
  type Partition,
  type ResourceId,
} from './model.ts';
import { computePlan } from './scheduler.ts';

/**
 * Returns the lines of crm_simulate that `parseSchedule` reads. The supported arguments are
 * `--node-fail=NODE`, `--op-inject=REMOTE_monitor…` and `--quorum=…`.
 */
export function simulateFailure(
  { configuration }: Cluster,
  partition: Partition,
  args: readonly string[],
): string {
  const failed = args.map((word) => {
    const match = /^--(?:node-fail=(.+)|op-inject=(.+)_monitor)/.exec(word);
    return match?.[1] ?? match?.[2];
  });
  const nodes = [...partition.nodes].map(([name, status]) => {
    const gone = failed.includes(name) && ({ inCcm: false, crmd: false, join: 'down' } as const);
    return [name, { ...status, history: copyHistory(status.history), ...gone }] as const;
  });
  const quorate = args.includes('--quorum=true');
  const plan = computePlan({ ...partition, quorate, nodes: new Map(nodes) }, configuration);

  const isPromotable = configuration.masterForm === 'promotable';
  const listKept = (
    resource: ResourceId,
    field: 'active' | 'promoted',
    ended: readonly string[],
  ): readonly string[] =>
    nodes
      .filter(([name, { history }]) => {
        const isGone = plan.fence.includes(name) || (failed.includes(name) && !configuration.stonithEnabled);
        return getResourceRecord(history, resource)[field] && !isGone && !ended.includes(name);
      })
      .map(([name]) => name);
  const promotions = plan.masterPromote === undefined ? [] : [plan.masterPromote];
  const masters = isPromotable
    ? [...listKept('ganeti-master', 'promoted', plan.masterDemotes), ...promotions]
    : [...listKept('ganeti-master', 'active', plan.masterStops), ...plan.masterStarts];
  const stopped = plan.cloneStops.map(({ node }) => node);
  const clones = [...listKept('ganeti-node', 'active', stopped), ...plan.cloneStarts];

  const master = `ganeti-master (ocf:ganeti:${getAgentName('ganeti-master', configuration.masterForm)})`;
  return [
    ...plan.fence.map((name) => `  * Fence (${configuration.stonithAction}) ${name}`),
    'Revised Cluster Status:',
    ...clones.map((name) => `  * ganeti-node (ocf:ganeti:ganeti-node): Started ${name}`),
    ...masters.map((name) => `  * ${master}: ${isPromotable ? 'Promoted' : 'Started'} ${name}`),
  ].join('\n');
}
