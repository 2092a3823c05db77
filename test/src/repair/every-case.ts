// Plans repairs for every combination of facts that a decision depends on. For each location, all combinations of
// tags are in one large cluster.

import {
  type InstanceRepairPlan,
  KNOWN_DISK_TEMPLATES,
  type KnownDiskTemplate,
  REPAIR_NODE_STATES,
  REPAIR_TYPES,
  type RepairFacts,
  type RepairInstance,
  type RepairJob,
  type RepairNodeState,
  type RepairType,
} from '../../../src/repair/facts.ts';
import {
  clusterOf,
  INSTANCE_STATES,
  instance,
  job,
  P,
  planFirstAction,
  withObserved,
} from './small-cluster.ts';

/** The time of every case, in seconds since the epoch. */
export const NOW_S = 2_000_000_000;

const BEGAN_S = NOW_S - 3_600;

const SUSPENSIONS = {
  no: undefined,
  expired: `${P}suspend:${NOW_S - 60}`,
  'for ever': `${P}suspend`,
  'until later': `${P}suspend:${NOW_S + 3_600}`,
} as const;

/** `tag` and `jobs` are columns of the decision table. */
export interface TagCase {
  readonly tag: string;
  readonly jobs: string;
  readonly tags: readonly string[];
}

type Ended = Pick<RepairJob, 'status' | 'reinstalls' | 'untouched'> & {
  readonly agoS?: number;
  readonly noResources?: true;
};

const JUST_NOW_S = 10;
const LONG_AGO_S = 3_000;

/** How the jobs of a repair ended, oldest first. The end times decide when the next job may start. */
const JOB_HISTORIES: Readonly<Record<string, readonly Ended[]>> = {
  none: [],
  running: [{ status: 'unfinished' }],
  succeeded: [{ status: 'success', agoS: JUST_NOW_S }],
  'failed just now': [{ status: 'failed', agoS: JUST_NOW_S }],
  'failed long ago': [{ status: 'failed', agoS: LONG_AGO_S }],
  'failed long ago (no reinstallation)': [{ status: 'failed', agoS: LONG_AGO_S, reinstalls: false }],
  'failed long ago (a reinstallation)': [{ status: 'failed', agoS: LONG_AGO_S, reinstalls: true }],
  'failed twice (two minutes ago)': [
    { status: 'failed', agoS: LONG_AGO_S },
    { status: 'failed', agoS: 120 },
  ],
  'failed three times': [
    { status: 'failed', agoS: LONG_AGO_S },
    { status: 'failed', agoS: LONG_AGO_S },
    { status: 'failed', agoS: LONG_AGO_S },
  ],
  'no room just now': [{ status: 'failed', agoS: JUST_NOW_S, noResources: true }],
  'no room long ago': [{ status: 'failed', agoS: LONG_AGO_S, noResources: true }],
  canceled: [{ status: 'canceled', agoS: JUST_NOW_S }],
  'canceled (a reinstallation, not begun)': [
    { status: 'canceled', agoS: JUST_NOW_S, reinstalls: true, untouched: true },
  ],
  gone: [{ status: 'gone' }],
};

const HISTORIES = Object.entries(JOB_HISTORIES).map(([words, ended], number) => ({
  words,
  // Each history has its own range of job ids.
  jobs: ended.map(({ agoS, ...given }, index) => {
    const endedMs = agoS === undefined ? undefined : (NOW_S - agoS) * 1_000;
    return job(100 * (number + 1) + index, { ...given, endedMs });
  }),
}));

const UNREADABLE = 'one that cannot be read';

const TAG_CASES: readonly TagCase[] = [
  { tag: 'none', jobs: '-', tags: [] },
  { tag: UNREADABLE, jobs: '-', tags: [`${P}pending:failover:OLD:soon:`] },
  ...REPAIR_TYPES.flatMap((type) => pendings(`pending ${type}`, type, [])),
  ...pendings('pending reinstall (was up)', 'reinstall', ['ocf:repair:start:OLD']),
  { tag: 'result failure', jobs: '-', tags: [result('failover', 'failure')] },
  { tag: 'result success', jobs: '-', tags: [result('failover', 'success')] },
  ...REPAIR_TYPES.map((type) => ({
    tag: `result enoperm ${type}`,
    jobs: '-',
    tags: [result(type, 'enoperm')],
  })),
];

function pendings(tag: string, type: string, more: readonly string[]): readonly TagCase[] {
  return HISTORIES.map(({ words, jobs }) => ({
    tag,
    jobs: words,
    tags: [`${P}pending:${type}:OLD:${BEGAN_S}:${jobs.map(({ id }) => id).join('+')}`, ...more],
  }));
}

function result(type: string, outcome: string): string {
  return `${P}result:${type}:OLD:${BEGAN_S}:${outcome}:7`;
}

export interface Placed {
  readonly template: KnownDiskTemplate | 'unknown';
  readonly primary: RepairNodeState;
  /** Only for DRBD. */
  readonly secondary: RepairNodeState | undefined;
  readonly admin: RepairInstance['adminState'];
  /** A key of SIGHTINGS, or AS_EXPECTED. */
  readonly nodesSay: string;
}

interface Tagged {
  readonly suspend: keyof typeof SUSPENSIONS;
  readonly tags: TagCase;
  readonly policy: RepairType | 'none';
}

export interface Case {
  readonly placed: Placed;
  readonly tagged: Tagged;
  /** Undefined for a healthy instance that the plan does not list. */
  readonly plan: InstanceRepairPlan | undefined;
  readonly nodes: RepairFacts['nodes'];
}

const ADMIN_STATES = ['up', 'down', 'offline'] as const;

const AS_EXPECTED = 'as expected';

interface Sighting {
  readonly observed: RepairInstance['observed'];
  readonly mayUseOldCopy?: true;
}

const { running, down, stopped } = INSTANCE_STATES;

const GUEST_SIGHTINGS: Readonly<Record<string, Sighting>> = Object.fromEntries(
  Object.values(INSTANCE_STATES).map((state) => [state.kind, { observed: { state, mirror: 'none' } }]),
);

const OLD_COPY = {
  mirror: 'behind',
  badCopies: [{ node: nodeName('secondary', 'online'), kind: 'outdated', sinceMs: BEGAN_S * 1_000 }],
} as const;

const MIRROR_SIGHTINGS: Readonly<Record<string, Sighting>> = {
  'running (mirror unknown)': { observed: { state: running, mirror: 'unknown' } },
  'running (mirror behind)': { observed: { state: running, ...OLD_COPY } },
  'stopped (old copy)': { observed: { state: stopped, ...OLD_COPY } },
  'down (old copy)': { observed: { state: down, ...OLD_COPY } },
  'down (old copy accepted)': { observed: { state: down, ...OLD_COPY }, mayUseOldCopy: true },
};

const SIGHTINGS = { ...GUEST_SIGHTINGS, ...MIRROR_SIGHTINGS };

/** What else the nodes may say, for one template on shared storage and for DRBD. */
const SIGHTED: readonly Placed[] = (['online', 'drained', 'dead'] as const).flatMap((primary) =>
  Object.entries(SIGHTINGS).map(([nodesSay, { observed }]): Placed => {
    const admin = observed.state.kind === 'stopped' ? 'down' : 'up';
    return nodesSay in MIRROR_SIGHTINGS
      ? { template: 'drbd', primary, secondary: 'online', admin, nodesSay }
      : { template: 'sharedfile', primary, secondary: undefined, admin, nodesSay };
  }),
);

/** All possible locations of an instance. */
const PLACED: readonly Placed[] = [...KNOWN_DISK_TEMPLATES, 'unknown' as const].flatMap((template) =>
  REPAIR_NODE_STATES.flatMap((primary) =>
    (template === 'drbd' ? REPAIR_NODE_STATES : [undefined]).flatMap((secondary) =>
      ADMIN_STATES.map((admin) => ({ template, primary, secondary, admin, nodesSay: AS_EXPECTED })),
    ),
  ),
);

const TAGGED: readonly Tagged[] = (Object.keys(SUSPENSIONS) as (keyof typeof SUSPENSIONS)[]).flatMap(
  (suspend) =>
    TAG_CASES.flatMap((tags) =>
      (['none', ...REPAIR_TYPES] as const).map((policy) => ({ suspend, tags, policy })),
    ),
);

/** Each job works on the instances whose tags list it. Otherwise the planner would take its ID for a reused one. */
const JOBS: readonly RepairJob[] = HISTORIES.flatMap(({ words, jobs }) => {
  const instances = TAGGED.flatMap(({ tags }, index) => (tags.jobs === words ? [`i${index}`] : []));
  return jobs.map((listed) => ({ ...listed, instances }));
});

/**
 * Yields each location with its cases for all tags, always in the same order. Only one location at a time, because
 * there are very many cases.
 */
export function* everyCase(): Generator<{ readonly placed: Placed; readonly cases: readonly Case[] }> {
  for (const placed of [...PLACED, ...SIGHTED]) yield { placed, cases: casesAt(placed) };
}

function casesAt(placed: Placed): readonly Case[] {
  const instances = TAGGED.map((tagged, index) => instanceOf(`i${index}`, placed, tagged));
  const facts = factsOf(instances, SIGHTINGS[placed.nodesSay]);
  const plans = new Map(planFirstAction(facts, () => 'ID').instances.map((plan) => [plan.instance, plan]));
  return TAGGED.map((tagged, index) => ({
    placed,
    tagged,
    nodes: facts.nodes,
    plan: plans.get(`i${index}`),
  }));
}

/** Free resources and limits are unlimited here. So each instance is planned as if it were the only one. */
function factsOf(instances: readonly RepairInstance[], sighting: Sighting | undefined): RepairFacts {
  const states = (['primary', 'secondary'] as const).flatMap((role) =>
    REPAIR_NODE_STATES.map((state) => [nodeName(role, state), state] as const),
  );
  const nodeStates = { ...Object.fromEntries(states), 'h9.lab.test': 'online' } as const;
  const freeResources = new Map(Object.keys(nodeStates).map((name) => [name, { memory: 1e12, disk: 1e12 }]));
  const limits = { cluster: Number.POSITIVE_INFINITY, node: Number.POSITIVE_INFINITY };
  const facts = clusterOf(instances, { nowMs: NOW_S * 1_000, jobs: JOBS, freeResources, limits }, nodeStates);
  return sighting === undefined ? facts : withObserved(facts, sighting.observed);
}

function instanceOf(name: string, placed: Placed, { suspend, tags, policy }: Tagged): RepairInstance {
  const { template, primary, secondary, admin } = placed;
  const suspension = SUSPENSIONS[suspend];
  const { mayUseOldCopy = false } = SIGHTINGS[placed.nodesSay] ?? {};
  return instance(name, {
    template,
    adminState: admin,
    primary: nodeName('primary', primary),
    secondary: secondary && nodeName('secondary', secondary),
    tags: [
      ...(policy === 'none' ? [] : [`ganeti:watcher:autorepair:${policy}`]),
      ...(suspension === undefined ? [] : [suspension]),
      ...tags.tags,
    ],
    mayUseOldCopy,
  });
}

function nodeName(role: 'primary' | 'secondary', state: RepairNodeState): string {
  return `${role === 'primary' ? 'P' : 'S'}-${state}`;
}
