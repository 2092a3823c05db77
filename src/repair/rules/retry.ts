// What the ended jobs of a repair mean for its next step: it goes on, waits, or has failed.

import type { BrokenDiagnosis, PendingRepair, RepairJob, RepairType, StepKind, Wait } from '../facts.ts';
import {
  type AttemptFacts,
  countTrailing,
  decideRestart,
  describeJobOutcome,
  hasEndedWithin,
  listFailures,
  type NextAttempt,
} from './restart.ts';

/** What the earlier jobs of a repair mean for its next step. */
type RetryDecision =
  | NextAttempt
  /** No safe step is left. */
  | { readonly kind: 'failure'; readonly because: string };

/** Delay after the first and after the second failure. After the third one the repair has failed. */
const RETRY_AFTER_MS = [60_000, 300_000] as const;

/**
 * Waiting for free resources never ends a repair. The first retries come soon. While a DRBD secondary is offline,
 * Ganeti's allocator finds no free resources for any instance (GlobalN1.hs). Other repairs solve that.
 */
const RESOURCES_RETRY_MS = { soon: 60_000, later: 300_000 } as const;

/** After more refusals in a row than this, the shortage is not temporary. Then retries become less frequent. */
const MAX_SOON_RETRIES = 3;

/**
 * A repair ends if the same step succeeded this often in a row without making the instance healthy. Otherwise jobs
 * that change nothing would repeat forever. A repair would need so many only if each new secondary failed at once.
 */
const MAX_SAME_STEPS = 4;

/** luxid shows a changed configuration after some tenths of a second. A large configuration takes longer. */
const CONFIG_VISIBLE_AFTER_MS = 5_000;

/** For the steps that bring back no guest. They are given up after a few failures. */
function decideRetry(
  jobs: readonly RepairJob[],
  type: RepairType,
  step: StepKind,
  nowMs: number,
): RetryDecision {
  const last = jobs.at(-1);
  if (last === undefined) return { kind: 'go' };
  // An administrator who cancels a reinstallation wants to keep the data.
  if (last.status === 'canceled' && step === 'reinstall') return giveUp(describeJobOutcome(last));
  if (last.status !== 'success') return afterFailure(jobs, last, type, nowMs);
  const same = countTrailing(jobs, (job) => job.status === 'success' && isSameStep(job, step));
  if (same >= MAX_SAME_STEPS) {
    return giveUp(`its last ${MAX_SAME_STEPS} jobs succeeded, but it is still not healthy`);
  }
  return last.step === undefined || same === 0 ? { kind: 'go' } : afterSuccess(last, nowMs);
}

function afterSuccess(last: RepairJob, nowMs: number): RetryDecision {
  if (!hasEndedWithin(last, CONFIG_VISIBLE_AFTER_MS, nowMs)) return { kind: 'go' };
  const because = `job ${last.id} has just done this, and Ganeti may not show the result yet`;
  return { kind: 'wait', wait: 'retry-later', because };
}

/** An instance that is down is migrated with the failover opcode, so both count as the same step. */
function isSameStep({ step: done }: RepairJob, step: StepKind): boolean {
  if (done === undefined || done === step) return true;
  return (done === 'failover' || done === 'migrate') && (step === 'failover' || step === 'migrate');
}

function afterFailure(jobs: readonly RepairJob[], last: RepairJob, type: RepairType, nowMs: number) {
  const outcomeText = describeJobOutcome(last);
  const retryAfter = (delayMs: number, wait: Wait['wait']): RetryDecision => {
    const because = `${outcomeText}; the next attempt starts ${delayMs / 1_000} s after that`;
    return hasEndedWithin(last, delayMs, nowMs) ? { kind: 'wait', wait, because } : { kind: 'go' };
  };
  if (last.noResources) {
    const refusals = countTrailing(jobs, ({ noResources }) => noResources);
    const { soon, later } = RESOURCES_RETRY_MS;
    return retryAfter(refusals <= MAX_SOON_RETRIES ? soon : later, 'no-resources');
  }
  if (mayHaveEmptyDisks(last, type)) return giveUp(`${outcomeText}, and its disks may be empty`);
  // A lack of free resources does not show whether the step itself works.
  const tried = jobs.filter(({ noResources }) => !noResources);
  const failures = countTrailing(tried, ({ status }) => status !== 'success');
  const retryMs = RETRY_AFTER_MS[failures - 1];
  if (retryMs === undefined) return giveUp(`${outcomeText}, after ${failures - 1} other failures`);
  return retryAfter(retryMs, 'retry-later');
}

/**
 * Decides whether a repair continues, waits or has failed. `jobs`: all jobs of this repair, oldest first. All ended.
 * A start or a failover is never given up: the instance is down, the cause may pass, and another attempt harms no data.
 * Scenarios: `storage-that-is-away-for-two-minutes-leaves-nothing-behind`, `a-failover-that-fails-is-never-given-up`.
 */
export function decideNextAttempt(
  jobs: readonly RepairJob[],
  { type }: PendingRepair,
  diagnosis: BrokenDiagnosis,
  facts: AttemptFacts,
): RetryDecision {
  const { step } = diagnosis;
  const last = jobs.at(-1);
  if (last === undefined) return { kind: 'go' };
  if ((step === 'start' || step === 'failover') && (last.noResources || !mayHaveEmptyDisks(last, type))) {
    const isDone = last.status === 'success' && (step === 'start' || (last.step && isSameStep(last, step)));
    const next = isDone ? afterSuccess(last, facts.nowMs) : undefined;
    return next?.kind === 'wait'
      ? next
      : decideRestart(listFailures(jobs, step, facts), type, diagnosis, facts);
  }
  // Failed starts say nothing about the next step.
  const counted = jobs.slice(jobs.findLastIndex((job) => job.step === 'start') + 1);
  const next = decideRetry(counted, type, step, facts.nowMs);
  const tried = listTriedNodes(counted, facts.nodes);
  return next.kind === 'go' && tried.length > 0 ? { ...next, retry: { tried } } : next;
}

/**
 * Returns the nodes on which the last jobs have failed, the latest last. If Ganeti's allocator has chosen a node, only
 * the error names it. Scenario: `a-new-mirror-that-has-failed-on-one-node-tries-another`.
 */
function listTriedNodes(jobs: readonly RepairJob[], nodes: AttemptFacts['nodes']): readonly string[] {
  const failed = jobs.slice(jobs.findLastIndex(({ status }) => status === 'success') + 1);
  const named = failed.flatMap(
    ({ node, error = '', noResources }) =>
      node ?? (noResources ? [] : error.split(/[^\w.-]+/).filter((word) => nodes.has(word))),
  );
  return named.filter((node, index) => named.lastIndexOf(node) === index);
}

/** If it is not known what a job did, assume the worst that its repair allows. */
export function mayReinstall({ reinstalls }: RepairJob, type: RepairType): boolean {
  return reinstalls ?? type === 'reinstall';
}

/** Whether a job may have left empty disks, because it did not succeed. */
export function mayHaveEmptyDisks(job: RepairJob, type: RepairType): boolean {
  return job.status !== 'success' && mayReinstall(job, type) && job.untouched !== true;
}

function giveUp(because: string): RetryDecision {
  return { kind: 'failure', because };
}
