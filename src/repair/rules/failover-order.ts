// Decides in which order the failovers and starts of a repair pass run, and which failovers run in parallel.

import { findUnmetRequirement, hasSilentFile } from '../../ganeti/node-requirements.ts';
import type { PlannedInstanceAction, RepairFacts, RepairInstance, RepairJob } from '../facts.ts';
import { readRepairTagState } from '../tags.ts';
import { HANG_MS, type HangPredictor } from './hanging-storage.ts';
import { isOwnStartOrFailoverJob, isUnfinishedRepairJob } from './jobs.ts';
import { createRepairPriorityLookup } from './policy.ts';

interface UrgentStep {
  readonly instance: RepairInstance;
  readonly action: Pick<
    Extract<PlannedInstanceAction, { kind: 'repair' }>,
    'step' | 'target' | 'memoryLimit'
  >;
}

/** The starts and failovers of one priority, which wait for the jobs of all higher priorities. */
export interface FailoverPriorityGroup<Step> {
  /** The unfinished jobs of a higher priority that earlier passes have submitted. */
  readonly after: readonly number[];
  /** The starts, and the failovers that use Ganeti's own opcode. */
  readonly plain: readonly Step[];
  /** The failovers that are split into two opcodes (see `failOverByChangingPrimary`), and run in parallel. */
  readonly inSteps: readonly Step[];
  /**
   * The failovers that cannot run in steps yet, because DRBD has not noticed that the primary node is dead.
   * The daemon submits them in a later repair pass.
   */
  readonly held: readonly Step[];
  /** Whether lower priorities still wait for `held`. They wait no longer than for a start that hangs. */
  readonly isHeldAwaited: boolean;
}

/** How long a failover waits for DRBD to notice a dead node. After that, Ganeti's own failover is tried. */
const MAX_DRBD_WAIT_MS = 60_000;

/**
 * How long less urgent repairs wait for starts and failovers that make no progress. Without this limit, one
 * hung job would block those repairs forever.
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
  wouldHang?: HangPredictor,
): readonly FailoverPriorityGroup<Step>[] {
  if (steps.length === 0) return [];

  const importanceOf = createRepairPriorityLookup(facts);
  const rankOf = (instance: RepairInstance): number => {
    // A DRBD instance can fail over only to its secondary node. If another job has locked that node, rank the
    // instance last, so that no other instance waits behind it.
    const isLocked = facts.nodes.get(instance.secondary ?? '')?.isLocked === true;

    // Ganeti's own failover would keep the dead node locked for as long as the storage hangs.
    // Scenario: `with-failover-hooks-a-file-server-fails-over-before-its-clients`.
    const wouldHangWithLocks =
      facts.canFailOverInSteps !== true &&
      (wouldHang?.(instance) === true || hasHangingFile(instance, facts));
    return instance.adminState === 'up' && !isLocked && !wouldHangWithLocks
      ? importanceOf(instance, undefined).priority
      : -1;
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

/** Whether a node has found that one of the instance's files does not answer. */
function hasHangingFile({ name }: RepairInstance, { survey }: RepairFacts): boolean {
  if (survey === undefined) return false;
  return [...survey.answers.keys()].some((node) => hasSilentFile(survey, name, node));
}

function buildPriorityClass<Step extends UrgentStep>(
  steps: readonly Step[],
  after: readonly number[],
  facts: RepairFacts,
): FailoverPriorityGroup<Step> {
  const sorted = steps.toSorted((left, right) => Number(delaysOthers(left)) - Number(delaysOthers(right)));
  const splittable = new Set(sorted.filter((step) => canRunInSteps(step, facts)));

  // Postpone a failover while DRBD on the secondary node still reports the dead primary as connected. DRBD
  // would refuse the promotion. An ordinary failover would not help: it would wait for DRBD too, and hold the
  // dead node's lock meanwhile.
  // Scenario: `failovers-of-drbd-run-side-by-side-when-drbd-has-noticed-the-death`.
  const isHeld = ({ instance }: Step): boolean => instance.observed.isSecondaryConnected === true;
  const held = [...splittable].filter(isHeld);

  return {
    after,
    plain: sorted.filter((step) => !splittable.has(step)),
    inSteps: [...splittable].filter((step) => !isHeld(step)),
    held,
    isHeldAwaited: held.some(({ instance }) => measureOfflineMs(instance, facts) < HANG_MS),
  };
}

/** Returns how long ago the dead primary node of an instance was marked offline, or last changed. */
function measureOfflineMs({ primary }: RepairInstance, { nodes, nowMs }: RepairFacts): number {
  return Math.abs(nowMs - (nodes.get(primary)?.changedMs ?? nowMs));
}

/**
 * Whether a step should run last among those of its priority, because it would hinder the others:
 * - A DRBD failover takes longer than other failovers do.
 * - A guest with a `memoryLimit` may take all free memory of its new node. The limit is applied only after
 *   the guest has started.
 */
function delaysOthers({ instance, action }: UrgentStep): boolean {
  const isDrbdFailover = action.step === 'failover' && instance.template === 'drbd';
  return isDrbdFailover || action.memoryLimit !== undefined;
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
 * Returns our unfinished start and failover jobs, without those that seem to hang.
 *
 * A job seems to hang if its repair began more than `MAX_WAIT_MS` ago, and no failover has succeeded
 * recently.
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
 * Whether a failover may be split into a change of the primary node and a start. Ganeti's own failover keeps
 * both nodes locked while the start hangs, so it is used only if this function returns false.
 *
 * A split failover changes the primary node before Ganeti has checked the target. The repair planner checks
 * it instead, so the target node must have answered. It need not have found the instance's files, because
 * their storage may hang.
 * Scenario: `a-file-server-on-the-dead-node-comes-back-and-then-its-clients`.
 */
function canRunInSteps({ instance, action }: UrgentStep, facts: RepairFacts): boolean {
  const { nodes, survey, freeResources, canFailOverInSteps } = facts;
  const { mirror, isSecondaryConnected } = instance.observed;
  const isFailoverFromDeadNode = action.step === 'failover' && nodes.get(instance.primary)?.state === 'dead';
  if (canFailOverInSteps !== true || !isFailoverFromDeadNode || instance.adminState !== 'up') return false;

  const isDrbdOverdue =
    isSecondaryConnected === true && measureOfflineMs(instance, facts) >= MAX_DRBD_WAIT_MS;
  if (mirror !== 'none' || isDrbdOverdue) return false;

  const target = action.target ?? instance.secondary ?? '';
  const hasTargetAnswered = freeResources?.has(target) === true || survey?.answers.has(target) === true;
  return hasTargetAnswered && findUnmetRequirement(survey, instance.name, target, false) === undefined;
}
