// Decides in which order the failovers and starts of a repair pass run, and which failovers run in parallel.

import { findUnmetRequirement, hasSilentFile } from '../../ganeti/node-requirements.ts';
import type { PlannedInstanceAction, RepairFacts, RepairInstance, RepairJob } from '../facts.ts';
import { readRepairTagState } from '../tags.ts';
import { isOwnStartOrFailoverJob, isUnfinishedRepairJob } from './jobs.ts';
import { createRepairPriorityLookup } from './policy.ts';

interface UrgentStep {
  readonly instance: RepairInstance;
  readonly action: Pick<
    Extract<PlannedInstanceAction, { kind: 'repair' }>,
    'step' | 'target' | 'memoryLimit'
  >;
}

/** How long a failover waits for DRBD to notice a dead node. After that, Ganeti's own failover is tried. */
const MAX_DRBD_WAIT_MS = 60_000;

/**
 * How long less urgent repairs wait for starts and failovers that make no progress. Without this limit, one
 * hung job would block those repairs forever.
 */
const MAX_WAIT_MS = 120_000;

/**
 * Returns the starts and failovers in the order in which Ganeti is to begin them, the highest priority first.
 *
 * A failover is left to a later pass of the daemon while DRBD on the secondary node still reports the dead
 * primary as connected, because DRBD would refuse the promotion.
 * Scenario: `failovers-of-drbd-run-side-by-side-when-drbd-has-noticed-the-death`.
 *
 * @param steps The steps, the most important first.
 */
export function orderStartsAndFailovers<Step extends UrgentStep>(
  steps: readonly Step[],
  facts: RepairFacts,
  isUnattended: boolean,
): readonly (Step & { readonly isInSteps: boolean })[] {
  const importanceOf = createRepairPriorityLookup(facts);
  const rankOf = ({ instance }: Step): number =>
    wouldHangWithLocks(instance, facts) ? -1 : importanceOf(instance, undefined).priority;
  const isHeld = (step: Step): boolean =>
    canRunInSteps(step, facts) && step.instance.observed.isSecondaryConnected === true;

  return steps
    .filter((step) => !(isUnattended && isHeld(step)))
    .toSorted(
      (left, right) =>
        rankOf(right) - rankOf(left) || Number(delaysOthers(left)) - Number(delaysOthers(right)),
    )
    .map((step) => ({ ...step, isInSteps: canRunInSteps(step, facts) && !isHeld(step) }));
}

/**
 * Whether Ganeti's own failover would keep the dead node locked, because the instance's files do not answer.
 * Scenario: `with-failover-hooks-a-file-server-fails-over-before-its-clients`.
 */
function wouldHangWithLocks({ name }: RepairInstance, { survey, canFailOverInSteps }: RepairFacts): boolean {
  if (survey === undefined || canFailOverInSteps === true) return false;
  return [...survey.answers.keys()].some((node) => hasSilentFile(survey, name, node));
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
