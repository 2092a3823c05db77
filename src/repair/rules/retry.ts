// Decides from the ended jobs of a repair whether it continues, waits, or has failed.

import { orderFailedTargets } from '../../placement/rules/next-target.ts';
import type {
  PendingRepair,
  RepairableDiagnosis,
  RepairJob,
  RepairStepKind,
  RepairType,
  RepairWaitExplanation,
} from '../facts.ts';
import {
  countTrailingMatchingJobs,
  decideNextStartAttempt,
  describeJobOutcome,
  hasJobEndedWithin,
  hasReachedNode,
  listFailedStartAttempts,
  type NextRepairAttempt,
  type RepairRetryFacts,
} from './restart.ts';

/** What the earlier jobs of a repair mean for its next step. */
type RetryDecision =
  | NextRepairAttempt
  /** The repair has failed, because no safe step is left. */
  | { readonly kind: 'failure'; readonly because: string };

/**
 * The delays after the first and the second failure. After the third one, the repair has failed. The first
 * attempts on all nodes together count as one.
 */
const RETRY_AFTER_MS = [60_000, 300_000] as const;

/**
 * The delays before retrying a job that Ganeti has refused for lack of resources. These retries never stop.
 *
 * The first retries come soon, because the refusal is often temporary. For example, the allocator refuses all
 * instances until every offline DRBD secondary has been replaced (GlobalN1.hs).
 */
const RESOURCES_RETRY_MS = { soon: 60_000, later: 300_000 } as const;

/**
 * How many jobs in a row may fail for lack of resources before the retries change from the short delay to the
 * long one.
 */
const MAX_SOON_RETRIES = 3;

/**
 * A repair is given up if the same step succeeds this many times in a row and the instance is still broken.
 * This keeps a job that has no effect from repeating forever.
 */
const MAX_SAME_STEPS = 4;

/**
 * The time allowed for luxid to show a job's result. It needs tenths of a second, or more in a large cluster.
 */
const CONFIG_VISIBLE_AFTER_MS = 5_000;

/**
 * Decides whether and when to retry a repair step such as a migration or a new mirror. Unlike a start or
 * failover, such a step is given up after a few failures.
 */
function decideRetry(
  jobs: readonly RepairJob[],
  type: RepairType,
  step: RepairStepKind,
  facts: RepairRetryFacts,
): RetryDecision {
  const { nowMs } = facts;
  const last = jobs.at(-1);
  if (last === undefined) return { kind: 'go' };

  // Never retry a canceled reinstallation, because the administrator who canceled it wants to keep the data.
  if (last.status === 'canceled' && step === 'reinstall') return giveUp(describeJobOutcome(last));
  if (last.status !== 'success') return decideAfterFailure(jobs, last, type, facts);

  const repetitions = countTrailingMatchingJobs(
    jobs,
    (job) => job.status === 'success' && isSameStep(job, step),
  );
  if (repetitions >= MAX_SAME_STEPS) {
    return giveUp(`its last ${MAX_SAME_STEPS} jobs succeeded, but it is still not healthy`);
  }

  const isRepetition = last.step !== undefined && repetitions > 0;
  return isRepetition && isResultFresh(last, nowMs) ? waitForResult(last) : { kind: 'go' };
}

/** Whether a job has ended so recently that luxid may not show its result yet. */
function isResultFresh(job: RepairJob, nowMs: number): boolean {
  return hasJobEndedWithin(job, CONFIG_VISIBLE_AFTER_MS, nowMs);
}

function waitForResult({ id }: RepairJob): RetryDecision {
  const because = `job ${id} has just done this, and Ganeti may not show the result yet`;
  return { kind: 'wait', wait: 'retry-later', because };
}

/**
 * Whether a job may have carried out this repair step. Failover and migration are treated as the same step,
 * because a stopped instance is migrated with the failover opcode.
 */
function isSameStep(job: RepairJob, step: RepairStepKind): boolean {
  if (job.step === undefined || job.step === step) return true;
  return [job.step, step].every((kind) => kind === 'failover' || kind === 'migrate');
}

function decideAfterFailure(
  jobs: readonly RepairJob[],
  last: RepairJob,
  type: RepairType,
  { nowMs, nodes }: RepairRetryFacts,
): RetryDecision {
  const outcomeText = describeJobOutcome(last);
  const retryAfter = (delayMs: number, wait: RepairWaitExplanation['wait']): RetryDecision => {
    const because = `${outcomeText}; the next attempt starts ${delayMs / 1_000} s after that`;
    return hasJobEndedWithin(last, delayMs, nowMs) ? { kind: 'wait', wait, because } : { kind: 'go' };
  };

  if (last.noResources) {
    const refusals = countTrailingMatchingJobs(jobs, ({ noResources }) => noResources);
    const { soon, later } = RESOURCES_RETRY_MS;
    return retryAfter(refusals <= MAX_SOON_RETRIES ? soon : later, 'no-resources');
  }

  if (mayJobHaveLeftEmptyDisks(last, type)) return giveUp(`${outcomeText}, and its disks may be empty`);

  // Jobs that failed for lack of resources do not count towards giving up, because they do not show whether
  // the repair itself would work.
  const failures = listLatestFailures(jobs).filter(({ noResources }) => !noResources);
  const retryMs = RETRY_AFTER_MS[countRepeatedAttempts(failures, nodes)];
  if (retryMs === undefined) return giveUp(`${outcomeText}, after ${failures.length - 1} other failures`);
  return retryAfter(retryMs, 'retry-later');
}

/** Returns the jobs after the last successful one. */
function listLatestFailures(jobs: readonly RepairJob[]): readonly RepairJob[] {
  return jobs.slice(jobs.findLastIndex(({ status }) => status === 'success') + 1);
}

/** Counts the failed jobs after the first that have tried no new node. */
function countRepeatedAttempts(failures: readonly RepairJob[], nodes: RepairRetryFacts['nodes']): number {
  const targets = failures.map((job) => listFailedNodes(job, nodes));
  const repeated = targets.filter((own, index) => {
    const earlier = targets.slice(0, index).flat();
    return index > 0 && own.every((node) => earlier.includes(node));
  });
  return repeated.length;
}

/**
 * Decides whether a repair continues, waits or has failed.
 *
 * A start or a failover is never given up: the instance is down, the cause may pass, and a retry harms no
 * data.
 * Scenarios: `storage-that-is-away-for-two-minutes-leaves-nothing-behind`, `a-failover-that-fails-is-never-given-up`.
 *
 * @param jobs All jobs of this repair, oldest first. All must have ended.
 */
export function decideNextRepairAttempt(
  jobs: readonly RepairJob[],
  { type }: PendingRepair,
  diagnosis: RepairableDiagnosis,
  facts: RepairRetryFacts,
): RetryDecision {
  const { step } = diagnosis;
  const last = jobs.at(-1);
  if (last === undefined) return { kind: 'go' };

  const hasIntactDisks = last.noResources || !mayJobHaveLeftEmptyDisks(last, type);
  if ((step === 'start' || step === 'failover') && hasIntactDisks) {
    const mayHaveDoneStep = step === 'start' || (last.step !== undefined && isSameStep(last, step));
    if (last.status === 'success' && mayHaveDoneStep && isResultFresh(last, facts.nowMs)) {
      return waitForResult(last);
    }
    return decideNextStartAttempt(
      listFailedStartAttempts(jobs, step, facts),
      { type, jobs },
      diagnosis,
      facts,
    );
  }

  // Consider only the jobs after the last start, so that failed starts do not use up the retries of a
  // different repair step.
  const counted = jobs.slice(jobs.findLastIndex((job) => job.step === 'start') + 1);
  const next = decideRetry(counted, type, step, facts);
  return chooseNextTarget(next, listLatestFailures(counted), step, facts);
}

/**
 * Adds the failed nodes to a retry, and limits its backoff to those nodes.
 * Scenarios: `a-new-mirror-that-has-failed-on-one-node-tries-another`, `a-drain-tries-each-node-before-it-waits`.
 */
function chooseNextTarget(
  next: RetryDecision,
  failures: readonly RepairJob[],
  step: RepairStepKind,
  { nodes }: RepairRetryFacts,
): RetryDecision {
  const failedNodes = failures.map((job) => listFailedNodes(job, nodes));
  const retry = orderFailedTargets(
    failedNodes.flat().map((node) => ({ node, isResting: next.kind === 'wait' })),
  );
  if (next.kind === 'failure' || retry.tried.length === 0) return next;
  if (next.kind === 'go') return { ...next, retry };

  // A failure that cannot be blamed on one node delays the attempts on all nodes. A reinstallation is never
  // hurried, because the node with the data may still return.
  const isGeneralFailure = failedNodes.at(-1)?.length === 0;
  if (isGeneralFailure || step === 'reinstall') return next;

  return { kind: 'go', retry: { ...retry, otherwise: { wait: next.wait, because: next.because } } };
}

/** Returns the nodes that may have caused the failure of a job. */
function listFailedNodes(job: RepairJob, nodes: RepairRetryFacts['nodes']): readonly string[] {
  const { node, error = '', noResources } = job;
  if (!hasReachedNode(job)) return [];
  if (node !== undefined) return [node];

  // If Ganeti's allocator has chosen the node, only the error message names it.
  return noResources ? [] : error.split(/[^\w.-]+/).filter((word) => nodes.has(word));
}

/**
 * Whether a job may be a reinstallation. If its opcodes are unknown, it is assumed to be one whenever the
 * type of its repair is `reinstall`.
 */
export function mayBeReinstallJob({ reinstalls }: RepairJob, type: RepairType): boolean {
  return reinstalls ?? type === 'reinstall';
}

/**
 * Whether a job may have left the instance with empty disks, because it may be a reinstallation that began
 * but did not succeed.
 */
export function mayJobHaveLeftEmptyDisks(job: RepairJob, type: RepairType): boolean {
  return job.status !== 'success' && mayBeReinstallJob(job, type) && job.untouched !== true;
}

function giveUp(because: string): RetryDecision {
  return { kind: 'failure', because };
}
