// Decides which node is tried next, and when, if a guest is still down after the jobs that were to start it.

import { hasSilentFile } from '../../ganeti/node-requirements.ts';
import { isAbandonedCallError } from '../../ganeti/start-errors.ts';
import { orderFailedTargets, type TargetFailure } from '../../placement/rules/next-target.ts';
import type {
  RepairableDiagnosis,
  RepairFacts,
  RepairInstance,
  RepairJob,
  RepairPolicy,
  RepairStepKind,
  RepairType,
  RepairWaitExplanation,
  RetryNodePreferences,
} from '../facts.ts';
import type { RepairTagState } from '../tags.ts';
import { describeDiskLock } from './disk-locks.ts';
import { permitsRepairType } from './policy.ts';

/**
 * How many starts may fail, or be followed by a crash, before the guest is treated as failing persistently.
 */
const MAX_STARTS = 3;

/** How long a guest must keep running for its start to count as a success. */
const MIN_UPTIME_MS = 60_000;

/**
 * Returns the ID of the repair that restarted this guest less than `MIN_UPTIME_MS` ago, if any.
 *
 * If the guest is down again, the caller reuses the ID, so that all attempts are counted together. A guest
 * that crashes at boot would otherwise be restarted every few seconds, and never move to another node.
 * Scenario: `a-guest-that-crashes-after-each-start-tries-each-node-once`.
 */
export function findRepairIdOfRecentRestart({ success }: RepairTagState, nowMs: number): string | undefined {
  const isRecent = success?.type === 'fix-storage' && Math.abs(nowMs - success.at * 1_000) < MIN_UPTIME_MS;
  return isRecent ? success.id : undefined;
}

/**
 * If a guest needs no further repair job for this long after a successful one, we assume that it has run
 * properly. Its earlier failed starts then no longer count.
 */
const QUIET_MS = 3_600_000;

/**
 * Returns the jobs that have failed to bring the guest up since it last ran. The jobs are in Ganeti's queue,
 * so every master counts the same failures.
 *
 * @param jobs The ended jobs of one repair, oldest first.
 * @param step The step that the guest needs now.
 */
export function listFailedStartAttempts(
  jobs: readonly RepairJob[],
  step: 'start' | 'failover',
  { nowMs, instance }: Pick<RepairRetryFacts, 'nowMs' | 'instance'>,
): readonly RepairJob[] {
  // Ignore the attempts from before the guest last ran, so that old crashes do not lengthen the backoff. One
  // repair can span days, for example while no node has room for a new mirror.
  const lastRunIndex = jobs.findLastIndex((job, index) => hasRunAfter(job, jobs[index + 1], nowMs));

  // Failures from before the death of the primary node must not delay the failover.
  // Scenario: `failed-starts-do-not-delay-a-failover`.
  const lastOnPrimaryIndex =
    step === 'failover' ? jobs.findLastIndex(({ node }) => node === instance.primary) : -1;

  // Select the jobs that tried to bring the guest up. A job that is gone from Ganeti's queue is included,
  // because nothing shows what it did.
  const countedSteps: readonly RepairStepKind[] =
    step === 'start' ? ['start', 'failover', 'move'] : ['failover'];
  const attempts = jobs
    .slice(Math.max(lastRunIndex, lastOnPrimaryIndex) + 1)
    .filter((job) => job.step === undefined || countedSteps.includes(job.step));

  // A successful job normally resets the list of failures. But a guest that is down after `MAX_STARTS`
  // successful jobs keeps crashing, so all its attempts count as failed.
  const futileSuccesses = attempts.filter((job) => job.status === 'success' && job.step === step);
  if (futileSuccesses.length >= MAX_STARTS) return attempts;
  return attempts.slice(attempts.findLastIndex(({ status }) => status === 'success') + 1);
}

/** Whether the guest has evidently run between a job and the next job of its repair. */
function hasRunAfter(job: RepairJob, next: RepairJob | undefined, nowMs: number): boolean {
  if (job.status !== 'success') return false;
  if (job.step === 'replace-secondary' || job.step === 'reinstall') return true;

  const quietMs = (next?.endedMs ?? nowMs) - (job.endedMs ?? nowMs);
  return quietMs > QUIET_MS;
}

/** What is needed, besides the earlier jobs, to decide when and where a repair is tried again. */
export interface RepairRetryFacts extends Pick<RepairFacts, 'nowMs' | 'nodes' | 'survey'> {
  readonly instance: Pick<RepairInstance, 'name' | 'primary' | 'failedStart'>;
  readonly policy: RepairPolicy;
  /** Why the instance must not leave its primary node, or undefined if it may. */
  readonly noMove?: string | undefined;
}

/** The type of a pending repair, and all its ended jobs, oldest first. */
interface RepairSoFar {
  readonly type: RepairType;
  readonly jobs: readonly RepairJob[];
}

/** Whether the next attempt of a repair begins now, or has to wait. */
export type NextRepairAttempt =
  | {
      readonly kind: 'go';
      /** The repair step to take in place of the diagnosed one, such as a failover after a failed start. */
      readonly instead?: { readonly step: RepairStepKind; readonly because: string };
      readonly retry?: RetryNodePreferences;
    }
  | ({ readonly kind: 'wait' } & RepairWaitExplanation);

/**
 * Decides where and when to try again to start a guest that is down.
 *
 * Untried nodes are tried at once. A node on which the guest has failed is retried only after a backoff.
 * Scenario: `a-guest-that-is-down-tries-each-node-before-it-waits`.
 *
 * @param failures The result of `listFailedStartAttempts`.
 */
export function decideNextStartAttempt(
  failures: readonly RepairJob[],
  repair: RepairSoFar,
  diagnosis: RepairableDiagnosis,
  facts: RepairRetryFacts,
): NextRepairAttempt {
  const { primary, failedStart } = facts.instance;
  const last = failures.at(-1);
  if (last === undefined) return { kind: 'go' };

  const backoffMs = computeBackoffMs(failures);
  const wait = describeBackoff(last, backoffMs);
  const isResting = hasJobEndedWithin(last, backoffMs, facts.nowMs);

  if (diagnosis.step === 'start' && mustRetryOnSameNode(failedStart)) {
    const isDue = last.hasLockEnded === true || isWithdrawn(failures) || !isResting;
    return isDue ? { kind: 'go' } : { kind: 'wait', ...wait };
  }

  // A failure that cannot be blamed on one node delays the attempts on all nodes.
  const isGeneralFailure = !isFaultOfNode(last, primary) && !isWithdrawn(failures);
  if (isGeneralFailure && isResting) return { kind: 'wait', ...wait };

  return chooseNodeForStart({ failures, last, backoffMs }, repair, diagnosis, facts);
}

/** Whether the cause of a failed start forbids trying another node. */
function mustRetryOnSameNode(failedStart: RepairJob | undefined): boolean {
  // A locked disk is no fault of the node. Another node would fail too, or would ignore the lock of a writer.
  // Scenario: `an-nfs3-lock-keeps-the-guest-on-one-node-until-the-dead-node-boots`.
  if (failedStart?.lock !== undefined) return true;

  // The node may still complete a start that has timed out. A failover would also hang with two nodes locked.
  // Scenario: `a-start-that-times-out-stays-on-its-node-and-holds-up-no-failover`.
  return isAbandonedCallError(failedStart?.error ?? '');
}

/**
 * Whether the guest may have run on its primary node, and its files do not answer there. The node's kernel may
 * then still hold its last writes. It would send them when the mount returns, and damage the disk of a guest
 * that runs elsewhere by then.
 */
function mayPrimaryWriteLate({ type, jobs }: RepairSoFar, { survey, instance }: RepairRetryFacts): boolean {
  const { name, primary, failedStart } = instance;
  if (survey === undefined || !hasSilentFile(survey, name, primary)) return false;

  const mayHaveWriter = failedStart?.lock?.kind === 'unknown' || jobs.some(mayStartOutliveJob);
  const hasOnlyFailedThere =
    type === 'failover' &&
    jobs.some(({ step, node }) => step === 'failover' && node === primary) &&
    !jobs.some(({ step, status }) => step !== undefined && status === 'success');
  return mayHaveWriter || !hasOnlyFailedThere;
}

/** Whether a job has ended without the answer of its node, which may therefore still start the guest. */
function mayStartOutliveJob({ status, hasDied, error = '' }: RepairJob): boolean {
  return status === 'gone' || hasDied === true || isAbandonedCallError(error);
}

/** Whether a failed job speaks against one node. Until QEMU's log is read, the cause may be a lock instead. */
function isFaultOfNode(job: RepairJob, primary: string): boolean {
  return findFailingNode(job, primary) !== undefined && job.readQemuLogSinceMs === undefined;
}

interface FailedAttempts {
  readonly failures: readonly RepairJob[];
  readonly last: RepairJob;
  readonly backoffMs: number;
}

/** Decides whether the guest tries its primary node or another one, or waits because all have just failed. */
function chooseNodeForStart(
  { failures, last, backoffMs }: FailedAttempts,
  repair: RepairSoFar,
  diagnosis: RepairableDiagnosis,
  facts: RepairRetryFacts,
): NextRepairAttempt {
  const { primary } = facts.instance;
  const wait = describeBackoff(last, backoffMs);

  // `diagnosis.escape` is set only for a start, so the branch below handles a failover. It tries another
  // target node, or waits if all targets have failed recently.
  const retry = planRetry(failures, diagnosis.step, backoffMs, facts);
  const move = diagnosis.escape;
  if (move === undefined) {
    const otherwise = retry.resting.length > 0 ? wait : undefined;
    return { kind: 'go', retry: { ...retry, otherwise } };
  }

  // A guest that needs a start leaves its primary node only after it has failed there.
  if (!retry.tried.includes(primary)) return { kind: 'go' };

  const isPrimaryResting = retry.resting.includes(primary);
  const mayMove =
    move.kind === 'possible' &&
    explainWhyInstanceCannotMove(diagnosis, repair, facts) === undefined &&
    (move.step !== 'move' || isWorthCopying(failures, primary));
  if (!mayMove) return isPrimaryResting ? { kind: 'wait', ...wait } : { kind: 'go' };

  const instead = { step: move.step, because: `${diagnosis.because}; ${describeLastAttempt(last)}` };
  return { kind: 'go', instead, retry: { ...retry, otherwise: isPrimaryResting ? wait : 'start' } };
}

function describeBackoff(last: RepairJob, backoffMs: number): RepairWaitExplanation {
  const seconds = Math.ceil(backoffMs / 1_000);
  return {
    wait: last.noResources ? 'no-resources' : 'retry-later',
    because: `${describeLastAttempt(last)}; the next attempt starts within ${seconds} s`,
  };
}

/**
 * The shortest and longest delay before a guest is tried on the same node again. Within these bounds, the
 * delay is the time from the first failure to the latest, so it roughly doubles with each attempt.
 */
const BACKOFF_MS = { min: 20_000, max: 240_000 } as const;

/**
 * Once a guest has failed to start for this long, its retries slow down so that they do not fill Ganeti's job
 * queue. The backoff is then multiplied by the number of nodes tried.
 */
const PATIENCE_MS = 3_600_000;

/**
 * The shortest delay after a start has met a lock on a shared file. It is longer than an NFSv4 lease, because
 * the daemon notices the end of such a lock without a job (`DiskLockTask`).
 */
const FILE_LOCK_BACKOFF_MS = 120_000;

/** Whether a start has failed because of a lock on a file. */
export function hasFileLock(job: RepairJob | undefined): boolean {
  return job?.lock !== undefined && job.lock.kind !== 'rbd';
}

function computeBackoffMs(failures: readonly RepairJob[]): number {
  const failingMs = measureFailingMs(failures);
  const factor = failingMs > PATIENCE_MS ? new Set(failures.map(({ node }) => node)).size : 1;
  const minMs = hasFileLock(failures.at(-1)) ? FILE_LOCK_BACKOFF_MS : BACKOFF_MS.min;
  return factor * Math.min(BACKOFF_MS.max, Math.max(minMs, failingMs));
}

/** Returns the time from the first failure to the last. */
function measureFailingMs(failures: readonly RepairJob[]): number {
  const times = failures.map(({ endedMs }) => endedMs).filter((endedMs) => endedMs !== undefined);
  return (times.at(-1) ?? 0) - (times[0] ?? 0);
}

/** Returns the node on which a job has failed, or undefined if the job never reached one or it is unknown. */
function findFailingNode(job: RepairJob, primary: string): string | undefined {
  if (!hasReachedNode(job)) return undefined;
  return isStuck(job) ? primary : job.node;
}

/** Whether an unsuccessful job got far enough for its failure to say something about a node. */
export function hasReachedNode({ untouched, hasDied }: RepairJob): boolean {
  return untouched !== true && hasDied !== true;
}

/**
 * The errors that a failover gives before it changes the primary node (instance_migration.py, _ExecFailover).
 */
const SOURCE_NODE_ERROR =
  /Cannot close instance disks|Can't shut down the instance's disks|Could not shutdown instance .*\[Errno /;

/** Whether a failover has failed because the primary node could not release the instance. */
function isStuck({ error = '' }: RepairJob): boolean {
  return SOURCE_NODE_ERROR.test(error);
}

/**
 * Whether the last job may be retried without a backoff. This applies in two cases:
 * - A failover was lost in a failure of the master.
 * - A start or failover was canceled before it began.
 *
 * If the same case keeps recurring, the result is false.
 * Scenario: `failovers-side-by-side-survive-the-death-of-the-master`.
 */
function isWithdrawn(failures: readonly RepairJob[]): boolean {
  const step = failures.at(-1)?.step;
  if (step !== 'failover' && step !== 'start') return false;

  const cancels = countTrailingMatchingJobs(
    failures,
    ({ status, untouched }) => status === 'canceled' && untouched === true,
  );
  const deaths = countTrailingMatchingJobs(failures, ({ hasDied }) => hasDied === true);
  return (cancels > 0 && cancels <= MAX_STARTS) || (step === 'failover' && deaths === 1);
}

/** Decides in which order to retry the nodes on which the guest has failed to start. */
function planRetry(
  failures: readonly RepairJob[],
  step: RepairStepKind,
  backoffMs: number,
  facts: RepairRetryFacts,
): RetryNodePreferences {
  const { nowMs, instance } = facts;
  const targets: TargetFailure[] = [];
  for (const job of failures) {
    const node = findFailingNode(job, instance.primary);
    if (node === undefined) continue;

    // Do not move the guest back to a node on which it has booted and then crashed. The fault then lies with
    // the guest, so another move would not help.
    const hasCrashedThere = job.status === 'success' && step === 'start' && node !== instance.primary;
    targets.push({ node, isResting: hasCrashedThere || hasJobEndedWithin(job, backoffMs, nowMs) });
  }

  const silent = listSilentTargets(facts).map((node) => ({ node, isResting: true }));
  return { ...orderFailedTargets([...targets, ...silent]), isStuck: failures.some(isStuck) };
}

/**
 * Returns the nodes that a retry avoids, because a start would hang there and keep the guest from all others.
 * If the files answer nowhere, no node is avoided, and the start waits for their server.
 */
function listSilentTargets({ survey, instance: { name, primary } }: RepairRetryFacts): readonly string[] {
  if (survey === undefined) return [];

  const nodes = [...survey.answers.keys()];
  const silent = nodes.filter((node) => hasSilentFile(survey, name, node));
  return silent.length === nodes.length ? [] : silent.filter((node) => node !== primary);
}

/**
 * How long after each failed attempt a guest that keeps failing leaves its memory to others. The time ends
 * before their first backoff does, so that they cannot try a node twice in one turn.
 */
const GIVE_WAY_MS = BACKOFF_MS.min;

/**
 * Whether a guest that keeps failing lets less important guests that are down use its memory now.
 *
 * A broken guest must not keep them down for good. But they get their turn only after its own, so that it
 * still comes first when a fault that affects them all has ended.
 * Scenarios: `a-guest-that-never-starts-gives-up-its-memory`, `the-priorities-outlast-a-long-fault-of-the-target`.
 */
export function isGivingWay(failures: readonly RepairJob[], nowMs: number): boolean {
  const last = failures.at(-1);
  if (last === undefined || !isFailingPersistently(failures)) return false;

  return hasJobEndedWithin(last, GIVE_WAY_MS, nowMs) || measureFailingMs(failures) > PATIENCE_MS;
}

/**
 * Whether to copy the local disks of a guest that does not start to another node. Copying may take hours, so
 * it is done only after several failed starts, and not repeated once it has succeeded.
 */
function isWorthCopying(failures: readonly RepairJob[], primary: string): boolean {
  const moves = failures.filter(({ step }) => step === 'move');
  const hasBeenCopied = moves.some(({ node }) => node === primary);
  return failures.length >= MAX_STARTS && moves.length < MAX_STARTS && !hasBeenCopied;
}

/**
 * Returns why an instance that fails to start cannot be tried on another node, or undefined if it can. The
 * result is also undefined if the diagnosed step is not `start`.
 */
export function explainWhyInstanceCannotMove(
  { escape: move }: RepairableDiagnosis,
  repair: RepairSoFar,
  facts: RepairRetryFacts,
): string | undefined {
  if (move === undefined) return undefined;

  const { policy, noMove, instance } = facts;
  const mayFailOver =
    permitsRepairType(repair.type, 'failover') ||
    (policy.kind === 'allowed' && permitsRepairType(policy.type, 'failover'));
  if (!mayFailOver) return 'its repair policy allows no failover';

  if (move.kind === 'impossible') return move.because;
  if (mayPrimaryWriteLate(repair, facts)) {
    return `its files do not answer on ${instance.primary}, which may still send its last writes`;
  }
  return noMove;
}

/**
 * How long starts must keep failing before they are reported. Shorter failures may be harmless, because a
 * node can need this long to mount its storage.
 */
const REPORT_AFTER_MS = 120_000;

function isFailingPersistently(failures: readonly RepairJob[]): boolean {
  const hasTriedEnough = failures.length >= MAX_STARTS || hasFileLock(failures.at(-1));
  return hasTriedEnough && measureFailingMs(failures) >= REPORT_AFTER_MS;
}

/**
 * Describes the failed attempts to start a guest, or returns undefined while they are too few or too recent
 * to report. Failures for lack of resources are left out, because they are reported as a separate problem.
 */
export function describeFailedAttempts(
  failures: readonly RepairJob[],
  whyNoMove: string | undefined,
): string | undefined {
  const counted = failures.filter(({ noResources }) => !noResources);
  const last = counted.at(-1);
  if (last === undefined || !isFailingPersistently(counted)) return undefined;

  if (last.lock !== undefined) return describeJobOutcome(last);

  const noMoveText = whyNoMove === undefined ? '' : `, and ${whyNoMove}`;
  return `${counted.length} attempts did not keep it running${noMoveText}; ${describeLastAttempt(last)}`;
}

function describeLastAttempt(job: RepairJob): string {
  return job.status === 'success' ? `it went down after job ${job.id}` : describeJobOutcome(job);
}

/** Returns a clause that says how an unsuccessful job has ended. */
export function describeJobOutcome({
  id,
  status,
  error,
  noResources,
  lock,
  hasLockEnded,
}: RepairJob): string {
  if (status === 'gone') return `job ${id} is no longer in Ganeti's queue`;
  if (status === 'canceled') return `job ${id} was cancelled`;

  const outcome = noResources ? 'found no node with enough free resources' : 'failed';
  const detail = error === undefined ? '' : formatJobError(error);
  const lockText = lock === undefined || hasLockEnded ? '' : `${describeDiskLock(lock)}, so `;
  return `${lockText}job ${id} ${outcome}${detail}`;
}

/** Returns an error as the end of a clause: in parentheses, unless it has some of its own. */
function formatJobError(error: string): string {
  return error.includes('(') ? `: ${error}` : ` (${error})`;
}

/**
 * Whether the end time of a job is less than `durationMs` away from now, in either direction. The end time
 * can lie in the future if the nodes' clocks differ or a clock was set back.
 */
export function hasJobEndedWithin({ endedMs }: RepairJob, durationMs: number, nowMs: number): boolean {
  return endedMs !== undefined && Math.abs(nowMs - endedMs) < durationMs;
}

/** Counts the consecutive jobs at the end of the list that match. */
export function countTrailingMatchingJobs(
  jobs: readonly RepairJob[],
  matches: (job: RepairJob) => unknown,
): number {
  const lastMismatch = jobs.findLastIndex((job) => !matches(job));
  return jobs.length - 1 - lastMismatch;
}
