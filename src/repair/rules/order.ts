// In which order the failovers and starts of a pass run, and which failovers run side by side.

import { findLack } from '../../ganeti/needs.ts';
import type { Action, RepairFacts, RepairInstance, RepairJob, RepairLimits } from '../facts.ts';
import { readRepairTagState } from '../tags.ts';
import { isOpenRepairJob, isOwnUrgentJob } from './jobs.ts';
import { createImportanceLookup } from './policy.ts';

interface UrgentStep {
  readonly instance: RepairInstance;
  readonly action: Pick<Extract<Action, { kind: 'repair' }>, 'step' | 'target' | 'memoryLimit'>;
}

/** The steps of one priority. They wait for the jobs of all higher priorities. */
export interface PriorityClass<Step> {
  /** Unfinished jobs of earlier passes with a higher priority. */
  readonly after: readonly number[];
  readonly plain: readonly Step[];
  /** Failovers that run side by side, each after the plain one of `leader`. See `failOverInSteps`. */
  readonly inSteps: readonly { readonly step: Step; readonly leader: Step | undefined }[];
  /** A later pass submits these, and all lower priorities. */
  readonly held: readonly Step[];
}

/** With fewer instances on a node, the checks of the targets would cost as much time as the steps save. */
const MIN_SIDE_BY_SIDE = 4;

/** A job of an earlier pass may hang. If its repair is older than this, it holds up no instance of another failure. */
const MAX_WAIT_MS = 120_000;

/**
 * Groups the steps by priority, the highest first. `steps`: most important first. Instances that stay stopped come
 * last, because nobody waits for them. Scenario: `instances-of-a-higher-priority-run-before-others-are-started`.
 */
export function orderUrgentSteps<Step extends UrgentStep>(
  steps: readonly Step[],
  facts: RepairFacts,
): readonly PriorityClass<Step>[] {
  if (steps.length === 0) return [];
  const importanceOf = createImportanceLookup(facts);
  // A DRBD instance cannot avoid a locked node. The others must not wait with it.
  const isLocked = ({ secondary = '' }: RepairInstance): boolean =>
    facts.nodes.get(secondary)?.isLocked === true;
  const rank = (instance: RepairInstance): number =>
    instance.adminState === 'up' && !isLocked(instance) ? importanceOf(instance, undefined).priority : -1;
  const underWay = listRecentJobs(facts).map(({ id, instance }) => ({ id, rank: rank(instance) }));
  return [...Map.groupBy(steps, ({ instance }) => rank(instance))]
    .sort(([left], [right]) => right - left)
    .map(([own, members]) => {
      const sorted = members.toSorted(
        (left, right) => Number(delaysOthers(left)) - Number(delaysOthers(right)),
      );
      const followers = findFollowers(sorted, facts);
      const following = new Set(followers.map(({ step }) => step));
      // DRBD refuses the start while it believes in its peer. Ganeti's failover would wait for that with the dead node's lock.
      // Scenario: `failovers-of-drbd-run-side-by-side-when-drbd-has-noticed-the-death`.
      const isHeld = ({ instance }: Step): boolean => instance.observed.isSecondaryConnected === true;
      return {
        after: underWay.flatMap((job) => (job.rank > own ? [job.id] : [])),
        plain: sorted.filter((step) => !following.has(step)),
        inSteps: followers.filter(({ step }) => !isHeld(step)),
        held: [...following].filter(isHeld),
      };
    });
}

/**
 * The others of its priority go first. The failover of a mirror takes longer, and keeps the lock of the dead node. A guest
 * with a memory limit takes all free memory for a moment.
 */
function delaysOthers({ instance, action }: UrgentStep): boolean {
  return action.step === 'failover' && (instance.template === 'drbd' || action.memoryLimit !== undefined);
}

/**
 * Whether guests still wait for jobs of earlier passes. Then nothing else is submitted. A job that hangs does not count
 * for long. Scenario: `a-failover-that-hangs-holds-back-other-tags-for-two-minutes`.
 */
export function isRecovering(facts: RepairFacts): boolean {
  return listRecentJobs(facts).some(({ instance }) => instance.adminState === 'up');
}

/** Whether one of our failovers has succeeded lately, and further guests wait for their jobs. */
export function isMakingProgress(jobs: readonly RepairJob[], nowMs: number): boolean {
  const own = jobs.filter(isOwnUrgentJob);
  const hasSucceeded = ({ status, step, endedMs = 0 }: RepairJob): boolean =>
    status === 'success' && step === 'failover' && Math.abs(nowMs - endedMs) < MAX_WAIT_MS;
  return own.some(isOpenRepairJob) && own.some(hasSucceeded);
}

/** Our unfinished starts and failovers, as long as their repair is new, or some of them have ended recently. */
function listRecentJobs({ jobs, instances, nowMs }: RepairFacts) {
  const byName = new Map(instances.map((instance) => [instance.name, instance]));
  const isRecent = (atMs: number): boolean => Math.abs(nowMs - atMs) < MAX_WAIT_MS;
  const isProgressing = isMakingProgress(jobs, nowMs);
  return jobs.filter(isOwnUrgentJob).flatMap(({ id, status, instances: [name = ''] }) => {
    const instance = byName.get(name);
    if (status !== 'unfinished' || instance === undefined) return [];
    // A job that still waits has not written its tag.
    const since = readRepairTagState(instance.tags).active?.since;
    return since === undefined || isProgressing || isRecent(since * 1_000) ? [{ id, instance }] : [];
  });
}

/**
 * Finds the failovers that run in steps. The first instance of each node takes the plain way, alone. That is the fastest
 * for one instance. Ganeti's failover would check the flags, the memory, the instance policy and the bridges of the
 * target. The plan has checked all of them, if the target has said what it has.
 */
function findFollowers<Step extends UrgentStep>(
  steps: readonly Step[],
  facts: RepairFacts,
): PriorityClass<Step>['inSteps'] {
  const { nodes, limits, survey, canFailOverInSteps } = facts;
  if (canFailOverInSteps !== true || limits.cluster < 2) return [];
  const possible = steps.filter(
    ({ instance, action: { step, target = instance.secondary ?? '' } }) =>
      step === 'failover' &&
      instance.adminState === 'up' &&
      instance.observed.mirror === 'none' &&
      nodes.get(instance.primary)?.state === 'dead' &&
      survey?.answers.has(target) === true &&
      findLack(survey, instance.name, target, false) === undefined,
  );
  // An earlier pass has submitted the first one.
  const hasLeader =
    facts.jobs.some((job) => isOpenRepairJob(job) && job.step === 'failover') && isRecovering(facts);
  return [...Map.groupBy(possible, ({ instance }) => instance.primary).values()].flatMap((group) => {
    if (hasLeader) return group.map((step) => ({ step, leader: undefined }));
    const [leader, ...others] = group;
    return group.length < MIN_SIDE_BY_SIDE ? [] : others.map((step) => ({ step, leader }));
  });
}

/** A start that fails or hangs delays the later instances of its job. */
const MAX_IN_ONE_JOB = 5;

/**
 * Divides failovers in steps into jobs: see src/ganeti/shared-jobs.ts. `keyOf` must be equal for the steps of one job, and
 * is undefined for a step that needs a job of its own. Instances share a job only if they would otherwise wait for each
 * other in Ganeti's queue. Scenario: `many-failovers-share-a-few-jobs`.
 */
export function shareJobs<Step extends UrgentStep>(
  steps: readonly Step[],
  { cluster, node }: RepairLimits,
  keyOf: (step: Step) => string | undefined,
): readonly (readonly Step[])[] {
  const targetOf = ({ action, instance }: Step) => action.target ?? instance.secondary;
  const atOnce = Math.min(cluster, node * new Set(steps.map(targetOf)).size);
  const size = steps.length < 2 * atOnce ? 1 : Math.min(MAX_IN_ONE_JOB, Math.ceil(steps.length / atOnce));
  const jobs: Step[][] = [];
  const open = new Map<string, Step[]>();
  for (const step of steps) {
    const own = step.action.memoryLimit === undefined ? keyOf(step) : undefined;
    const key = `${targetOf(step)} ${own ?? step.instance.name}`;
    const job = open.get(key) ?? [];
    if (job.length === 0) jobs.push(job);
    if (job.push(step) < size) {
      open.set(key, job);
    } else {
      open.delete(key);
    }
  }
  return jobs;
}
