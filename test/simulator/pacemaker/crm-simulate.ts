// crm_simulate: what the simulated scheduler would do after the failure of some nodes.

import { agentName, type Cluster, copyHistory, getRecord, type Partition, type ResourceId } from './model.ts';
import { computePlan } from './scheduler.ts';

/** Prints the lines that `parseSchedule` reads. `args`: `--node-fail=NODE`, `--op-inject=REMOTE_monitor…`, `--quorum=…`. */
export function simulateFailure(
  { configuration }: Cluster,
  partition: Partition,
  args: readonly string[],
): string {
  const failed = args.flatMap(
    (word) => /^--(?:node-fail=(.+)|op-inject=(.+)_monitor)/.exec(word)?.slice(1) ?? [],
  );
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
    nodes.flatMap(([name, { history }]) => {
      const isGone = plan.fence.includes(name) || (failed.includes(name) && !configuration.stonithEnabled);
      return getRecord(history, resource)[field] && !isGone && !ended.includes(name) ? [name] : [];
    });
  const masters = isPromotable
    ? [...listKept('ganeti-master', 'promoted', plan.masterDemotes), ...[plan.masterPromote ?? []].flat()]
    : [...listKept('ganeti-master', 'active', plan.masterStops), ...plan.masterStarts];
  const stopped = plan.cloneStops.map(({ node }) => node);
  const clones = [...listKept('ganeti-node', 'active', stopped), ...plan.cloneStarts];
  const master = `ganeti-master (ocf:ganeti:${agentName('ganeti-master', configuration.masterForm)})`;
  return [
    ...plan.fence.map((name) => `  * Fence (${configuration.stonithAction}) ${name}`),
    'Revised Cluster Status:',
    ...clones.map((name) => `  * ganeti-node (ocf:ganeti:ganeti-node): Started ${name}`),
    ...masters.map((name) => `  * ${master}: ${isPromotable ? 'Promoted' : 'Started'} ${name}`),
  ].join('\n');
}
