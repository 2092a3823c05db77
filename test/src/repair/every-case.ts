// Plans repairs for every combination of facts that a decision depends on. For each location, all combinations of
// tags are in one large cluster.

import {
  type AdminState,
  type InstancePlan,
  REPAIR_NODE_STATES,
  REPAIR_TYPES,
  type RepairFacts,
  type RepairInstance,
  type RepairNodeState,
  type RepairType,
  TEMPLATES,
  type Template,
} from '../../../src/repair/facts.ts';
import { planPass } from '../../../src/repair/plan.ts';
import { JOBS, NOW_S, SUSPENSIONS, TAG_CASES, type TagCase } from './tag-cases.ts';

export interface Placed {
  readonly template: Template | 'unknown';
  readonly primary: RepairNodeState;
  /** Only for DRBD. */
  readonly secondary: RepairNodeState | undefined;
  readonly admin: AdminState;
}

export interface Tagged {
  readonly suspend: keyof typeof SUSPENSIONS;
  readonly tags: TagCase;
  readonly policy: RepairType | 'none';
}

export interface Case {
  readonly placed: Placed;
  readonly tagged: Tagged;
  /** Undefined for a healthy instance that the plan does not list. */
  readonly plan: InstancePlan | undefined;
}

const ADMIN_STATES = ['up', 'down', 'offline'] as const;

/** All possible locations of an instance. */
const PLACED: readonly Placed[] = [...TEMPLATES, 'unknown' as const].flatMap((template) =>
  REPAIR_NODE_STATES.flatMap((primary) =>
    (template === 'drbd' ? REPAIR_NODE_STATES : [undefined]).flatMap((secondary) =>
      ADMIN_STATES.map((admin) => ({ template, primary, secondary, admin })),
    ),
  ),
);

const TAGGED: readonly Tagged[] = (Object.keys(SUSPENSIONS) as (keyof typeof SUSPENSIONS)[]).flatMap(
  (suspend) =>
    TAG_CASES.flatMap((tags) =>
      (['none', ...REPAIR_TYPES] as const).map((policy) => ({ suspend, tags, policy })),
    ),
);

/**
 * Yields each location with its cases for all tags, always in the same order. Only one location at a time, because
 * there are very many cases.
 */
export function* everyCase(): Generator<{ readonly placed: Placed; readonly cases: readonly Case[] }> {
  for (const placed of PLACED) yield { placed, cases: casesAt(placed) };
}

function casesAt(placed: Placed): readonly Case[] {
  const instances = TAGGED.map((tagged, index) => instanceOf(`i${index}`, placed, tagged));
  const plans = new Map(planOf(instances).map((plan) => [plan.instance, plan]));
  return TAGGED.map((tagged, index) => ({ placed, tagged, plan: plans.get(`i${index}`) }));
}

/** Free resources and limits are unlimited here. So each instance is planned as if it were the only one. */
function planOf(instances: readonly RepairInstance[]): readonly InstancePlan[] {
  const nodes = (['primary', 'secondary'] as const).flatMap((role) =>
    REPAIR_NODE_STATES.map((state) => ({
      name: nodeName(role, state),
      group: 'uuid',
      state,
      because: 'WHY',
    })),
  );
  const all = [...nodes, { name: 'h9.lab.test', group: 'uuid', state: 'online' as const, because: 'WHY' }];
  const facts: RepairFacts = {
    nowMs: NOW_S * 1_000,
    clusterTags: [],
    iallocator: 'hail',
    groups: new Map([['uuid', { uuid: 'uuid', name: 'default', tags: [] }]]),
    nodes: new Map(all.map((node) => [node.name, node])),
    instances,
    jobs: JOBS,
    freeResources: new Map(all.map(({ name }) => [name, { memory: 1e12, disk: 1e12 }])),
    limits: { cluster: Number.POSITIVE_INFINITY, node: Number.POSITIVE_INFINITY },
    stopped: undefined,
  };
  return planPass(facts, () => 'ID').instances;
}

function instanceOf(name: string, placed: Placed, { suspend, tags, policy }: Tagged): RepairInstance {
  const { template, primary, secondary, admin } = placed;
  const suspension = SUSPENSIONS[suspend];
  return {
    name,
    template,
    adminState: admin,
    primary: nodeName('primary', primary),
    secondary: secondary && nodeName('secondary', secondary),
    tags: [
      ...(policy === 'none' ? [] : [`ganeti:watcher:autorepair:${policy}`]),
      ...(suspension === undefined ? [] : [suspension]),
      ...tags.tags,
    ],
    memory: 1_024,
    disk: 10_240,
  };
}

function nodeName(role: 'primary' | 'secondary', state: RepairNodeState): string {
  return `${role === 'primary' ? 'P' : 'S'}-${state}`;
}
