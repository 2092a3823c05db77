// Builds the facts of a small cluster, and its repair plans, for tests.

import assert from 'node:assert/strict';
import type {
  InstancePlan,
  RepairFacts,
  RepairInstance,
  RepairJob,
  RepairNode,
  RepairNodeState,
  RepairPlan,
} from '../../../src/repair/facts.ts';
import type { RepairPassReport } from '../../../src/repair/pass.ts';
import { planPass } from '../../../src/repair/rules/plan.ts';

export const P = 'ganeti:watcher:autorepair:';
/** The time of the pass, in seconds since the epoch. */
export const NOW = 1_700_000_000;
export const NOW_MS = NOW * 1_000;

/** Four nodes of one group: h1 is offline, h2 drained, h3 and h4 are online. */
export const STATES: Readonly<Record<string, RepairNodeState>> = {
  'h1.lab.test': 'offline',
  'h2.lab.test': 'drained',
  'h3.lab.test': 'online',
  'h4.lab.test': 'online',
};

export function clusterOf(
  instances: readonly RepairInstance[],
  rest: Partial<RepairFacts> = {},
  states: Readonly<Record<string, RepairNodeState>> = STATES,
): RepairFacts {
  const nodes = Object.entries(states).map(([name, state]) => ({
    name,
    group: 'uuid',
    state,
    because: 'so reported',
  }));
  return {
    nowMs: NOW_MS,
    clusterTags: [],
    iallocator: 'hail',
    groups: new Map([['uuid', { uuid: 'uuid', name: 'default', tags: [] }]]),
    nodes: new Map(nodes.map((node) => [node.name, node])),
    instances,
    jobs: [],
    freeResources: undefined,
    limits: { cluster: 8, node: 8 },
    stopped: undefined,
    ...rest,
  };
}

/** By default the instance uses shared storage, and its node is dead. */
export function instance(name: string, given: Partial<RepairInstance> = {}): RepairInstance {
  return {
    name,
    template: 'rbd',
    adminState: 'up',
    primary: 'h1.lab.test',
    secondary: undefined,
    tags: [],
    memory: 1_024,
    disk: 10_240,
    ...given,
  };
}

/** By default a repair job for web1 that failed ten minutes ago. */
export function job(id: number, given: Partial<RepairJob> = {}): RepairJob {
  return {
    id,
    status: 'failed',
    repair: undefined,
    instances: ['web1'],
    tagsOnly: false,
    endedMs: (NOW - 600) * 1_000,
    error: undefined,
    noResources: false,
    ...given,
  };
}

export function withNode(facts: RepairFacts, name: string, changes: Partial<RepairNode>): RepairFacts {
  const node = facts.nodes.get(name) ?? assert.fail(`there is no node ${name}`);
  return { ...facts, nodes: new Map(facts.nodes).set(name, { ...node, ...changes }) };
}

/** Returns the same cluster, but with h1 not yet marked offline: job `jobId` still has to do that. */
export function offliningBy(facts: RepairFacts, jobId: number): RepairFacts {
  return withNode(facts, 'h1.lab.test', { offlineBy: jobId });
}

interface ClusterTags {
  readonly cluster?: readonly string[];
  readonly group?: readonly string[];
  readonly instances?: Readonly<Record<string, readonly string[]>>;
}

/** Returns a cluster with these tags. Its only node group has the name red. */
export function taggedCluster({ cluster = [], group = [], instances = {} }: ClusterTags): RepairFacts {
  return clusterOf(
    Object.entries(instances).map(([name, tags]) => instance(name, { tags })),
    { clusterTags: cluster, groups: new Map([['uuid', { uuid: 'uuid', name: 'red', tags: group }]]) },
  );
}

/** New repairs get the ids id-1, id-2, … */
export function planned(facts: RepairFacts, plan = planPass): RepairPlan {
  let ids = 0;
  return plan(facts, () => `id-${++ids}`);
}

/** Returns the plan for each instance, by name. */
export function plans(facts: RepairFacts, plan = planPass): Readonly<Record<string, InstancePlan>> {
  return Object.fromEntries(planned(facts, plan).instances.map((line) => [line.instance, line]));
}

/** Returns the report of a complete pass that has submitted nothing. */
export function passOf(facts: RepairFacts): RepairPassReport {
  return {
    kind: 'done',
    facts,
    plan: planned(facts),
    tagging: new Set(),
    isFrozen: false,
    living: [],
    isComplete: true,
    submitted: [],
    failures: [],
  };
}
