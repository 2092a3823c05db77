// Decides in which order the failovers and starts of a repair pass run, and which failovers run in parallel.

import { findUnmetRequirement } from '../../ganeti/node-requirements.ts';
import type {
  PlannedAction,
  RepairConcurrencyLimits,
  RepairFacts,
  RepairInstance,
  RepairJob,
} from '../facts.ts';
import { readRepairTagState } from '../tags.ts';
import { isOwnStartOrFailoverJob, isUnfinishedRepairJob } from './jobs.ts';
import { createRepairPriorityLookup } from './policy.ts';

interface UrgentStep {
  readonly instance: RepairInstance;
  readonly action: Pick<Extract<PlannedAction, { kind: 'repair' }>, 'step' | 'target' | 'memoryLimit'>;
}

/** The starts and failovers of one priority, which wait for the jobs of all higher priorities. */
export interface FailoverPriorityGroup<Step> {
  /** The unfinished jobs of a higher priority that earlier passes have submitted. */
  readonly after: readonly number[];
  /** The starts, and the failovers that use Ganeti's own opcode. */
  readonly plain: readonly Step[];
  /**
   * The failovers that are split into two opcodes so that they can run in parallel (see `failOverByChangingPrimary`).
   * Each waits for its `leader`, the first failover from the same node, which uses Ganeti's own opcode.
   */
  readonly inSteps: readonly { readonly step: Step; readonly leader: Step | undefined }[];
  /**
   * The parallel failovers that have to wait until DRBD has noticed the death of the primary node. The daemon
   * leaves them, and all lower priorities, to a later repair pass.
   */
  readonly held: readonly Step[];
}

/**
 * The minimum number of failovers from one node for which running them in parallel pays off. With fewer, the
 * extra checks of the target nodes take as much time as is saved.
 */
const MIN_SIDE_BY_SIDE = 4;

/**
 * How long unfinished starts and failovers may delay less urgent repairs while none of them makes progress.
 * The limit keeps a hung job from blocking those repairs forever.
 */
const MAX_WAIT_MS = 120_000;

/**
 * Groups starts and failovers by priority, the highest first. Instances that stay stopped come last, because
 * nobody waits for them.
 * Scenario: `instances-of-a-higher-priority-run-before-others-are-started`.
 *
 * @param steps The steps, the most important first.
 */
export function orderStartsAndFailovers<Step extends UrgentStep>(
  steps: readonly Step[],
  facts: RepairFacts,
): readonly FailoverPriorityGroup<Step>[] {
  if (steps.length === 0) return [];

  const importanceOf = createRepairPriorityLookup(facts);
  const rankOf = (instance: RepairInstance): number => {
    // A DRBD instance can fail over only to its secondary node. If another job has locked that node, rank the
    // instance last, so that no other instance waits behind it.
    const isLocked = facts.nodes.get(instance.secondary ?? '')?.isLocked === true;
    return instance.adminState === 'up' && !isLocked ? importanceOf(instance, undefined).priority : -1;
  };

  const earlierJobs = listRecentJobs(facts).map(({ id, instance }) => ({ id, rank: rankOf(instance) }));
  const stepsByRank = Map.groupBy(steps, ({ instance }) => rankOf(instance));
  return [...stepsByRank]
    .sort(([left], [right]) => right - left)
    .map(([rank, members]) => {
      const after = earlierJobs.filter((job) => job.rank > rank).map(({ id }) => id);
      return buildPriorityClass(members, after, facts);
    });
}

function buildPriorityClass<Step extends UrgentStep>(
  steps: readonly Step[],
  after: readonly number[],
  facts: RepairFacts,
): FailoverPriorityGroup<Step> {
  const sorted = steps.toSorted((left, right) => Number(delaysOthers(left)) - Number(delaysOthers(right)));
  const followers = findFollowers(sorted, facts);
  const followerSteps = new Set(followers.map(({ step }) => step));

  // Postpone a parallel failover while the secondary's DRBD still sees its dead peer as connected, because
  // DRBD would refuse the start. Ganeti's own failover opcode is no better: it would wait for DRBD while
  // holding the dead node's lock.
  // Scenario: `failovers-of-drbd-run-side-by-side-when-drbd-has-noticed-the-death`.
  const isHeld = ({ instance }: Step): boolean => instance.observed.isSecondaryConnected === true;

  return {
    after,
    plain: sorted.filter((step) => !followerSteps.has(step)),
    inSteps: followers.filter(({ step }) => !isHeld(step)),
    held: [...followerSteps].filter(isHeld),
  };
}

/**
 * Whether a failover would hinder others, and should therefore go last within its priority. A DRBD failover
 * holds the lock of the dead node for longer. A guest whose memory is reduced after its start first takes all
 * free memory of its new node.
 */
function delaysOthers({ instance, action }: UrgentStep): boolean {
  return action.step === 'failover' && (instance.template === 'drbd' || action.memoryLimit !== undefined);
}

/**
 * Whether guests still wait for starts or failovers that earlier repair passes have submitted. Less urgent
 * work is postponed meanwhile. A job that hangs is ignored after `MAX_WAIT_MS`.
 * Scenario: `a-failover-that-hangs-holds-back-other-tags-for-two-minutes`.
 */
export function hasOngoingStartsOrFailovers(facts: RepairFacts): boolean {
  return listRecentJobs(facts).some(({ instance }) => instance.adminState === 'up');
}

/** Whether one of our failovers has succeeded recently, while further guests wait for their jobs. */
export function isRecoveryProgressing(jobs: readonly RepairJob[], nowMs: number): boolean {
  const urgentJobs = jobs.filter(isOwnStartOrFailoverJob);
  const isRecentSuccess = ({ status, step, endedMs = 0 }: RepairJob): boolean =>
    status === 'success' && step === 'failover' && Math.abs(nowMs - endedMs) < MAX_WAIT_MS;
  return urgentJobs.some(isUnfinishedRepairJob) && urgentJobs.some(isRecentSuccess);
}

interface RecentJob {
  readonly id: number;
  readonly instance: RepairInstance;
}

/**
 * Returns our unfinished start and failover jobs, except those that seem to hang: their repair is older than
 * `MAX_WAIT_MS`, and no failover has succeeded within that time.
 */
function listRecentJobs({ jobs, instances, nowMs }: RepairFacts): readonly RecentJob[] {
  const byName = new Map(instances.map((instance) => [instance.name, instance]));
  const isProgressing = isRecoveryProgressing(jobs, nowMs);

  const recent: RecentJob[] = [];
  for (const job of jobs.filter(isOwnStartOrFailoverJob)) {
    const instance = byName.get(job.instances[0] ?? '');
    if (job.status !== 'unfinished' || instance === undefined) continue;

    // Treat a repair without a `pending` tag as just begun, because its job is still waiting and has not
    // written the tag yet.
    const sinceSeconds = readRepairTagState(instance.tags).active?.since;
    const isNew = sinceSeconds === undefined || Math.abs(nowMs - sinceSeconds * 1_000) < MAX_WAIT_MS;
    if (isNew || isProgressing) recent.push({ id: job.id, instance });
  }
  return recent;
}

/**
 * Finds the failovers that are split into two opcodes so that they can run in parallel. The first instance of
 * each dead node, the leader, is left out: it runs first and alone with Ganeti's own opcode, which is the
 * fastest way for a single instance.
 */
function findFollowers<Step extends UrgentStep>(
  steps: readonly Step[],
  facts: RepairFacts,
): FailoverPriorityGroup<Step>['inSteps'] {
  if (facts.canFailOverInSteps !== true || facts.limits.cluster < 2) return [];

  const eligible = steps.filter((step) => canRunInSteps(step, facts));
  const groups = [...Map.groupBy(eligible, ({ instance }) => instance.primary).values()];

  const hasEarlierLeader =
    facts.jobs.some((job) => isUnfinishedRepairJob(job) && job.step === 'failover') &&
    hasOngoingStartsOrFailovers(facts);
  if (hasEarlierLeader) return groups.flat().map((step) => ({ step, leader: undefined }));

  return groups
    .filter((group) => group.length >= MIN_SIDE_BY_SIDE)
    .flatMap(([leader, ...others]) => others.map((step) => ({ step, leader })));
}

/**
 * Whether a failover may be split into a change of the primary node and a start. That skips Ganeti's checks
 * of the target node (flags, memory, instance policy and bridges), so the target must have answered the
 * queries with which the planner makes the same checks.
 */
function canRunInSteps({ instance, action }: UrgentStep, { nodes, survey }: RepairFacts): boolean {
  const isFailoverFromDeadNode = action.step === 'failover' && nodes.get(instance.primary)?.state === 'dead';
  if (!isFailoverFromDeadNode || instance.adminState !== 'up' || instance.observed.mirror !== 'none') {
    return false;
  }

  const target = action.target ?? instance.secondary ?? '';
  return (
    survey?.answers.has(target) === true &&
    findUnmetRequirement(survey, instance.name, target, false) === undefined
  );
}

/**
 * The most instances that one job fails over. The number is small because a start that fails or hangs delays
 * the later instances of the same job.
 */
const MAX_IN_ONE_JOB = 5;

/**
 * Groups parallel failovers into jobs that each handle several instances (see src/ganeti/multi-instance-jobs.ts).
 * Instances share a job only if there are so many that they would wait for each other in Ganeti's queue
 * anyway.
 * Scenario: `many-failovers-share-a-few-jobs`.
 *
 * @param keyOf Returns equal keys for steps that may share a job, and undefined for a step that needs its
 * own.
 */
export function batchFailoversIntoJobs<Step extends UrgentStep>(
  steps: readonly Step[],
  limits: RepairConcurrencyLimits,
  keyOf: (step: Step) => string | undefined,
): readonly (readonly Step[])[] {
  const targetOf = ({ action, instance }: Step): string | undefined => action.target ?? instance.secondary;
  const targetCount = new Set(steps.map(targetOf)).size;
  const parallelJobs = Math.min(limits.cluster, limits.node * targetCount);
  const isWorthSharing = steps.length >= 2 * parallelJobs;
  const jobSize = isWorthSharing ? Math.min(MAX_IN_ONE_JOB, Math.ceil(steps.length / parallelJobs)) : 1;

  const jobs: Step[][] = [];
  const lastJobByKey = new Map<string, Step[]>();
  for (const step of steps) {
    const sharedKey = step.action.memoryLimit === undefined ? keyOf(step) : undefined;
    const key = `${targetOf(step)} ${sharedKey ?? step.instance.name}`;

    let job = lastJobByKey.get(key);
    if (job === undefined || job.length >= jobSize) {
      job = [];
      jobs.push(job);
      lastJobByKey.set(key, job);
    }
    job.push(step);
  }
  return jobs;
}
