// Describes a cluster of any size with one failed node, for the benchmark of repairs.

import type { ClusterDescription, InstanceDescription } from '../luxi-cluster/description.ts';

/**
 * Primary instances of the failed node, and as many secondary ones. This is the average for 10,000 instances on 500
 * nodes.
 */
export const ON_THE_LOST = 20;
/** The number of the failed node. */
export const LOST = 17;
const GROUPS = 10;

/**
 * Returns a cluster with one failed node, which is marked offline. Each instance may be failed over. Of the instances
 * on healthy nodes half use DRBD, the others all other templates. The failed node has equally many instances in every
 * cluster.
 */
export function clusterThatLost(nodes: number, instances: number): ClusterDescription {
  const groups = Array.from({ length: GROUPS }, (_, index) => ({ name: `group${index}` }));
  const groupOf = (number: number): number => number % GROUPS;
  const living = Array.from({ length: nodes }, (_, index) => index + 1).filter((number) => number !== LOST);
  const sameGroup = living.filter((number) => groupOf(number) === groupOf(LOST));
  const pick = (from: readonly number[], index: number): number => from[index % from.length] ?? 1;
  const broken = Array.from({ length: 2 * ON_THE_LOST }, (_, index): InstanceDescription => {
    const partner = pick(sameGroup, index);
    return index < ON_THE_LOST ? drbd(`lost${index}`, LOST, partner) : drbd(`half${index}`, partner, LOST);
  });
  const healthy = Array.from({ length: instances - broken.length }, (_, index): InstanceDescription => {
    const primary = pick(living, index);
    const near = living.filter((number) => number !== primary && groupOf(number) === groupOf(primary));
    if (index % 2 === 0) return drbd(`web${index}`, primary, pick(near, index >> 3));
    const template =
      (['plain', 'rbd', 'file', 'sharedfile', 'diskless'] as const)[(index >> 1) % 5] ?? 'plain';
    return { name: `db${index}.lab.test`, template, pnode: nodeName(primary) };
  });
  return {
    tags: ['ganeti:watcher:autorepair:failover'],
    groups,
    nodes: Array.from({ length: nodes }, (_, index) => ({
      name: nodeName(index + 1),
      group: `group${groupOf(index + 1)}`,
      offline: index + 1 === LOST,
    })),
    instances: [...broken, ...healthy],
  };
}

export function nodeName(number: number): string {
  return `h${number}.lab.test`;
}

function drbd(name: string, primary: number, secondary: number): InstanceDescription {
  return { name: `${name}.lab.test`, template: 'drbd', pnode: nodeName(primary), snode: nodeName(secondary) };
}
