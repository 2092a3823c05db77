// What the ended jobs of a repair mean for its next step: it goes on, waits, or has failed.

import type {
  BrokenDiagnosis,
  Escape,
  PendingRepair,
  Policy,
  RepairJob,
  RepairType,
  StepKind,
  Wait,
} from '../facts.ts';
import { isUrgent } from './jobs.ts';
import { permits } from './policy.ts';
import { decideRestart } from './restart.ts';

/** What the earlier jobs of a repair mean for its next step. */
type RetryDecision =
  /** No job was tried yet, the last one succeeded, or it is time to try again. */
  | { readonly kind: 'go'; readonly instead?: { readonly step: StepKind; readonly because: string } }
  | ({ readonly kind: 'wait' } & Wait)
  /** The usual attempts have failed. The step is tried again all the same, but seldom. */
  | { readonly kind: 'slow'; readonly isDue: boolean; readonly because: string }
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

/**
 * Decides whether a repair continues, waits or has failed. `jobs`: all jobs of this repair, oldest first. All ended.
 */
export function decideRetry(
  jobs: readonly RepairJob[],
  type: RepairType,
  step: StepKind,
  nowMs: number,
): RetryDecision {
  const last = jobs.at(-1);
  if (last === undefined) return { kind: 'go' };
  // An administrator who cancels a reinstallation wants to keep the data.
  if (last.status === 'canceled' && step === 'reinstall') return giveUp(describeJobOutcome(last));
  // It was cancelled before it began, for example to choose a node that is not locked.
  const cancels = countTrailing(jobs, ({ status }) => status === 'canceled');
  const isWithdrawn = last.untouched === true && cancels > 0 && cancels <= MAX_SOON_RETRIES;
  // It died with its master before it had moved the instance. That says nothing about the next attempt.
  // Scenario: `failovers-side-by-side-survive-the-death-of-the-master`.
  const isInterrupted =
    last.step === 'failover' && countTrailing(jobs, ({ hasDied }) => hasDied === true) === 1;
  if ((isWithdrawn || isInterrupted) && step === 'failover') return { kind: 'go' };
  if (last.status !== 'success') return afterFailure(jobs, last, type, nowMs);
  const same = countTrailing(jobs, (job) => job.status === 'success' && isSameStep(job, step));
  if (same >= MAX_SAME_STEPS)
    return giveUp(`its last ${MAX_SAME_STEPS} jobs succeeded, but it is still not healthy`);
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

function afterFailure(
  jobs: readonly RepairJob[],
  last: RepairJob,
  type: RepairType,
  nowMs: number,
): RetryDecision {
  const outcomeText = describeJobOutcome(last);
  if (last.noResources) {
    const refusals = countTrailing(jobs, ({ noResources }) => noResources);
    const { soon, later } = RESOURCES_RETRY_MS;
    return retryAfter(last, refusals <= MAX_SOON_RETRIES ? soon : later, nowMs, 'no-resources');
  }
  if (mayHaveEmptyDisks(last, type)) return giveUp(`${outcomeText}, and its disks may be empty`);
  // A lack of free resources does not show whether the step itself works.
  const tried = jobs.filter(({ noResources }) => !noResources);
  const failures = countTrailing(tried, ({ status }) => status !== 'success');
  const retryMs = RETRY_AFTER_MS[failures - 1];
  if (retryMs === undefined) return giveUp(`${outcomeText}, after ${failures - 1} other failures`);
  return retryAfter(last, retryMs, nowMs, 'retry-later');
}

function retryAfter(last: RepairJob, delayMs: number, nowMs: number, wait: Wait['wait']): RetryDecision {
  if (delayMs === 0 || !hasEndedWithin(last, delayMs, nowMs)) return { kind: 'go' };
  const because = `${describeJobOutcome(last)}; the next attempt starts ${delayMs / 1_000} s after that`;
  return { kind: 'wait', wait, because };
}

interface AttemptFacts {
  readonly instance: { readonly primary: string };
  readonly policy: Policy;
  readonly nowMs: number;
}

/** The pause before a slow retry is half of the time for which the attempts have failed, within these limits. */
const SLOW_RETRY_MS = { min: 60_000, max: 300_000 } as const;

/**
 * Like `decideRetry`, for any diagnosis. A start or a failover is never given up: the instance is down, the cause may
 * pass, and another attempt harms no data.
 * Scenarios: `storage-that-is-away-for-two-minutes-leaves-nothing-behind`, `a-failover-that-fails-is-never-given-up`.
 */
export function decideNextAttempt(
  jobs: readonly RepairJob[],
  pending: PendingRepair,
  diagnosis: BrokenDiagnosis,
  facts: AttemptFacts,
): RetryDecision {
  const { step, escape: move } = diagnosis;
  const next =
    move === undefined
      ? decideRetry(listJobsThatCount(jobs, step, facts.instance.primary), pending.type, step, facts.nowMs)
      : decideStartOrMove(jobs, pending.type, { ...diagnosis, escape: move }, facts);
  const last = jobs.at(-1);
  if (next.kind !== 'failure' || !isUrgent(step) || last === undefined) return next;
  if (mayHaveEmptyDisks(last, pending.type)) return next;
  const { min, max } = SLOW_RETRY_MS;
  const failingMs = (last.endedMs ?? facts.nowMs) - (jobs[0]?.endedMs ?? 0);
  const delayMs = Math.min(max, Math.max(min, failingMs / 2));
  const because = `${next.because}. ganeti-ha tries again within ${max / 60_000} minutes`;
  return { kind: 'slow', isDue: !hasEndedWithin(last, delayMs, facts.nowMs), because };
}

/**
 * Returns the jobs whose failures count against `step`. Starts and new mirrors may have failed because their node was
 * dying, and so may a failover to that node. They must not delay or end the failover away from it.
 * Scenario: `a-guest-whose-target-dies-before-its-start-moves-on-at-once`.
 */
function listJobsThatCount(
  jobs: readonly RepairJob[],
  step: StepKind,
  primary: string,
): readonly RepairJob[] {
  const hasMovedHere = (job: RepairJob): boolean =>
    job.step === 'failover' && job.status !== 'success' && job.target === primary;
  const resetsCount = (job: RepairJob): boolean =>
    job.step === 'start' || (step === 'failover' && (job.step === 'replace-secondary' || hasMovedHere(job)));
  return jobs.slice(jobs.findLastIndex(resetsCount) + 1);
}

/** For an instance that is down on a node that runs: it is started up to three times, and then moved if it may be. */
function decideStartOrMove(
  jobs: readonly RepairJob[],
  type: RepairType,
  { escape: move, because }: Required<BrokenDiagnosis>,
  { policy, nowMs }: AttemptFacts,
): RetryDecision {
  const last = jobs.at(-1);
  if (last === undefined) return { kind: 'go' };
  if (!last.noResources && mayHaveEmptyDisks(last, type)) return afterFailure(jobs, last, type, nowMs);
  const whyNoMove = explainNoMove(move, type, policy);
  const restart = decideRestart(jobs, whyNoMove, nowMs);
  if (restart.kind === 'failure') {
    const outcome =
      last.status === 'success' ? `it went down after job ${last.id}` : describeJobOutcome(last);
    return giveUp(`${restart.because}; ${outcome}`);
  }
  // A start that lacked memory needs no wait for free resources if the instance may move instead.
  const isWaitingForRoom = last.noResources && (last.step !== 'start' || whyNoMove !== undefined);
  const timing = isWaitingForRoom
    ? afterFailure(jobs, last, type, nowMs)
    : afterRestart(last, restart.delayMs, nowMs);
  if (timing.kind !== 'go' || restart.kind === 'start' || move.kind === 'impossible') return timing;
  const moves = `${because}; three starts did not keep it running, so it moves to another node`;
  return { kind: 'go', instead: { step: move.step, because: moves } };
}

/** Undefined if the instance may move to another node. */
function explainNoMove(move: Escape, type: RepairType, policy: Policy): string | undefined {
  const isAllowed =
    permits(type, 'failover') || (policy.kind === 'allowed' && permits(policy.type, 'failover'));
  if (!isAllowed) return 'no tag allows a failover';
  return move.kind === 'impossible' ? move.because : undefined;
}

function afterRestart(last: RepairJob, delayMs: number, nowMs: number): RetryDecision {
  return last.status === 'success'
    ? afterSuccess(last, nowMs)
    : retryAfter(last, delayMs, nowMs, 'retry-later');
}

/** If it is not known what a job did, assume the worst that its repair allows. */
export function mayReinstall({ reinstalls }: RepairJob, type: RepairType): boolean {
  return reinstalls ?? type === 'reinstall';
}

/** Whether a job may have left empty disks, because it did not succeed. */
export function mayHaveEmptyDisks(job: RepairJob, type: RepairType): boolean {
  return job.status !== 'success' && mayReinstall(job, type) && job.untouched !== true;
}

export function describeJobOutcome({ id, status, error, noResources }: RepairJob): string {
  if (status === 'gone') return `job ${id} is no longer in Ganeti's queue`;
  if (status === 'canceled') return `job ${id} was cancelled`;
  return `job ${id} ${noResources ? 'found no node with enough free resources' : 'failed'}${error === undefined ? '' : ` (${error})`}`;
}

/** Also true if the job ended slightly in the future. The clock was set, or another node's clock is ahead. */
function hasEndedWithin({ endedMs }: RepairJob, durationMs: number, nowMs: number): boolean {
  return endedMs !== undefined && Math.abs(nowMs - endedMs) < durationMs;
}

export function countTrailing(jobs: readonly RepairJob[], matches: (job: RepairJob) => boolean): number {
  const lastMismatch = jobs.findLastIndex((job) => !matches(job));
  return jobs.length - 1 - lastMismatch;
}

function giveUp(because: string): RetryDecision {
  return { kind: 'failure', because };
}
