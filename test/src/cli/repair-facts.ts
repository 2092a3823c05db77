import type {
  RepairFacts,
  RepairInstance,
  RepairJob,
  RepairNodeState,
  RepairPlan,
} from '../../../src/repair/facts.ts';
import { planPass } from '../../../src/repair/plan.ts';

export const NOW_MS = Date.parse('2026-11-21T12:00:00Z');
export const AUTOREPAIR = 'ganeti:watcher:autorepair:';
export const ID = '6f1c2f6e-4d3a-4c0e-9a43-0d5d5a1b7e11';

/**
 * Returns the facts of a cluster with three nodes. h3 is offline. By default an instance uses DRBD, with h3 as
 * primary and h1 as secondary node.
 */
export function facts(
  instances: readonly Partial<RepairInstance>[],
  { clusterTags = [], jobs = [], ...rest }: Partial<RepairFacts> = {},
): RepairFacts {
  const state = (name: string): RepairNodeState => (name === 'h3.lab.test' ? 'offline' : 'online');
  const nodes = ['h1.lab.test', 'h2.lab.test', 'h3.lab.test'].map((name) => ({
    ...{ name, group: 'uuid-default', state: state(name), because: `${name} is ${state(name)}` },
  }));
  return {
    nowMs: NOW_MS,
    clusterTags,
    iallocator: 'hail',
    groups: new Map([['uuid-default', { uuid: 'uuid-default', name: 'default', tags: [] }]]),
    nodes: new Map(nodes.map((node) => [node.name, node])),
    instances: instances.map((one) => ({
      ...{ name: 'web1.lab.test', template: 'drbd', adminState: 'up' },
      ...{ primary: 'h3.lab.test', secondary: 'h1.lab.test', tags: [], memory: 128, disk: 1024 },
      ...one,
    })),
    jobs,
    freeResources: undefined,
    limits: { cluster: 10, node: 2 },
    stopped: undefined,
    ...rest,
  };
}

export function job(id: number, status: RepairJob['status'], instance = 'web1.lab.test'): RepairJob {
  return {
    ...{ id, status, repair: undefined, instances: [instance], tagsOnly: false },
    ...{ endedMs: undefined, error: undefined, noResources: false },
  };
}

export function planOf(given: RepairFacts): RepairPlan {
  return planPass(given, () => ID);
}
