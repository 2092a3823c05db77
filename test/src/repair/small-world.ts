// A simulated cluster that carries out repair plans. Tags are written at once. A repair takes one pass, and ends as
// its `Fate` says.

import type {
  PlannedInstanceAction,
  RepairFacts,
  RepairInstance,
  RepairJob,
  RepairNodeState,
  RepairPlan,
} from '../../../src/repair/facts.ts';
import { INSTANCE_STATES, job, observeAsExpected, withNode } from './small-cluster.ts';

/** How the job of a repair ends. */
export const FATES = [
  'success',
  /** The agent dies before it submits the job. */
  'never-submitted',
  'failed',
  'no-resources',
  'canceled',
  'gone',
  /** The job succeeds but changes nothing. */
  'no-effect',
  /** The job succeeds and Ganeti has the new nodes, but the instance runs nowhere. */
  'not-started',
] as const;

type Fate = (typeof FATES)[number];

export const TAG_FATES = [
  'done',
  'lost',
  /** The new tags are set, but the old ones are not removed: the second opcode of the job failed. */
  'half',
] as const;

export interface Course {
  readonly fates: readonly Fate[];
  /** How the jobs that write tags end. All later ones succeed. */
  readonly tagFates: readonly (typeof TAG_FATES)[number][];
  /** How each repair job ends after those in `fates`. */
  readonly afterThese: Exclude<Fate, 'no-resources' | 'never-submitted' | 'gone'>;
  readonly events: readonly {
    readonly pass: number;
    readonly node: string;
    readonly state: RepairNodeState;
  }[];
}

/** Longer than any delay before a retry. */
const BETWEEN_PASSES_MS = 400_000;
const PASSES_AT_MOST = 100;
// Job ids as long as on real clusters, where a tag has space for only a few of them.
const FIRST_JOB = 10_000_000;
const UUID = '123e4567-e89b-12d3-a456-';

type Repair = Extract<PlannedInstanceAction, { kind: 'repair' }>;

interface Running {
  readonly id: number;
  readonly fate: Fate;
  readonly instance: string;
  readonly action: Repair;
}

/**
 * Runs passes until nothing changes any more. Calls `check` with each plan. Returns undefined if changes never end.
 */
export function runToEnd(
  start: RepairFacts,
  course: Course,
  planPass: (facts: RepairFacts, newId: () => string) => RepairPlan,
  check: (facts: RepairFacts, plan: RepairPlan) => void,
): { readonly facts: RepairFacts; readonly plan: RepairPlan } | undefined {
  const lastEvent = Math.max(0, ...course.events.map(({ pass }) => pass));
  let facts = start;
  let jobs = 0;
  let tagJobs = 0;
  let id = 0;
  let quiet = 0;
  let running: readonly Running[] = [];
  for (let pass = 0; pass < PASSES_AT_MOST; pass += 1) {
    for (const { pass: eventPass, node, state } of course.events) {
      if (eventPass === pass) facts = withNode(facts, node, { state });
    }
    const plan = planPass(facts, () => UUID + String(id++).padStart(12, '0'));
    check(facts, plan);
    const begun: Running[] = [];
    // Starts and failovers are tried for ever. That counts as rest once they are reported as failed.
    const others = plan.instances.filter(({ state, ended }) => state !== 'failed' || ended !== undefined);
    const failed = plan.instances
      .filter((instancePlan) => !others.includes(instancePlan))
      .map(({ instance }) => instance);
    const isBusy = facts.jobs.some(
      ({ status, instances }) => status === 'unfinished' && !instances.some((name) => failed.includes(name)),
    );
    for (const { instance, action, tags } of plan.instances) {
      if (action.kind === 'tag') {
        const fate = course.tagFates[tagJobs++] ?? 'done';
        const remove = fate === 'half' ? [] : action.remove;
        if (fate !== 'lost') facts = withTags(facts, instance, action.set, remove);
      }
      if (action.kind !== 'repair') continue;
      const fate = course.fates[jobs] ?? course.afterThese;
      jobs += 1;
      if (fate === 'never-submitted') continue;
      begun.push({ id: FIRST_JOB + jobs, fate, instance, action });
      if (tags !== undefined) facts = withTags(facts, instance, tags.set, tags.remove);
    }
    const isActive = isBusy || others.some(({ action }) => action.kind === 'tag' || action.kind === 'repair');
    quiet = isActive || pass <= lastEvent ? 0 : quiet + 1;
    if (quiet === 2) return { facts, plan };
    facts = ended(facts, running);
    running = begun;
    facts = {
      ...facts,
      nowMs: facts.nowMs + BETWEEN_PASSES_MS,
      jobs: [...facts.jobs, ...begun.map(unfinished)],
    };
  }
  return undefined;
}

function withTags(
  facts: RepairFacts,
  name: string,
  set: readonly string[],
  remove: readonly string[],
): RepairFacts {
  return changed(facts, name, (instance) => ({
    ...instance,
    tags: [...new Set([...instance.tags, ...set])].filter((tag) => !remove.includes(tag)),
  }));
}

function changed(
  facts: RepairFacts,
  name: string,
  change: (instance: RepairInstance) => RepairInstance,
): RepairFacts {
  return {
    ...facts,
    instances: facts.instances.map((current) => (current.name === name ? change(current) : current)),
  };
}

function unfinished({ id, instance, action: { step, pending } }: Running): RepairJob {
  const work = { repair: pending.id, instances: [instance], step, reinstalls: step === 'reinstall' };
  return job(id, { ...work, status: 'unfinished', endedMs: undefined });
}

/** Ends all running jobs. Ours end as their `Fate` says, all others succeed. */
function ended(start: RepairFacts, running: readonly Running[]): RepairFacts {
  let facts = start;
  for (const { fate, instance, action } of running) {
    if (fate === 'success' || fate === 'not-started') {
      facts = changed(facts, instance, (current) =>
        observeAfter(fate, repaired(current, action, start), start),
      );
    }
    // A reinstallation stops the instance before Ganeti finds out that no node has enough free resources.
    else if (action.step === 'reinstall') {
      facts = changed(facts, instance, (current) => ({ ...current, adminState: 'down' }));
    }
  }
  const fates = new Map(running.map(({ id, fate }) => [id, fate]));
  const jobs = facts.jobs.map((job) =>
    job.status === 'unfinished' ? outcome(job, fates.get(job.id), facts.nowMs) : job,
  );
  const instances = facts.instances.map((instance) =>
    instance.observed.state.kind === 'busy' ? observeAfter('success', instance, facts) : instance,
  );
  return { ...facts, instances, jobs };
}

function observeAfter(fate: Fate, instance: RepairInstance, { nodes }: RepairFacts): RepairInstance {
  return fate === 'not-started' && instance.adminState === 'up'
    ? { ...instance, observed: { state: INSTANCE_STATES.down, mirror: 'none' } }
    : observeAsExpected(instance, nodes.get(instance.primary)?.state);
}

function outcome(job: RepairJob, fate: Fate | undefined, endedMs: number): RepairJob {
  switch (fate) {
    case 'failed':
    case 'no-resources':
      return { ...job, status: 'failed', endedMs, noResources: fate === 'no-resources' };
    case 'canceled':
      return { ...job, status: 'canceled', endedMs };
    case 'gone':
      // If Ganeti has deleted a job, nobody knows what the job did.
      return {
        ...job,
        status: 'gone',
        repair: undefined,
        instances: [],
        step: undefined,
        reinstalls: undefined,
      };
    default:
      return { ...job, status: 'success', endedMs };
  }
}

/** Returns the instance as Ganeti would leave it. Nothing changes if there is no suitable node. */
function repaired(
  instance: RepairInstance,
  { step, start, target }: Repair,
  { nodes }: RepairFacts,
): RepairInstance {
  const { primary, secondary } = instance;
  const group = nodes.get(primary)?.group;
  const [first, second] = [...nodes.values()]
    .filter((node) => node.state === 'online' && node.group === group)
    .map(({ name }) => name)
    .filter((name) => name !== primary && name !== secondary);
  const isMirrored = instance.template === 'drbd';
  switch (step) {
    case 'start':
      return instance;
    case 'replace-secondary':
      return { ...instance, secondary: first ?? secondary };
    case 'migrate':
    case 'failover':
      if (isMirrored) return { ...instance, primary: secondary ?? primary, secondary: primary };
      return { ...instance, primary: target ?? first ?? primary };
    case 'move':
      return { ...instance, primary: target ?? primary };
    case 'reinstall': {
      if (first === undefined || (isMirrored && second === undefined)) return instance;
      const adminState = start ? 'up' : 'down';
      return { ...instance, primary: first, secondary: isMirrored ? second : undefined, adminState };
    }
  }
}
