// Infers from an instance's jobs whether its guest was moved, stopped or left paused.

import type { InstanceJob } from '../../ganeti/instances.ts';
import { MAINTD_REASON_TRAIL_TEXT } from '../../ganeti/job-preconditions.ts';
import { isGanetiHaJobSource } from '../../ganeti/jobs.ts';
import { OPCODES_ENDING_WITH_RESYNC } from '../../ganeti/resync-jobs.ts';
import type { Guest } from '../facts.ts';
import { formatReconcileReasonSource } from './reconnect.ts';
import type { InstanceStateFacts, JobThatLeftGuestPaused } from './state.ts';

/** The last moment at which a guest was seen running on its primary node. */
export interface GuestLastSeenRunning {
  /** The id of Ganeti's newest job just before the query that found the guest running. */
  readonly job: number;
  /** The time just before the query that found the guest running, in milliseconds since the epoch. */
  readonly atMs: number;
}

/**
 * Whether the guest runs on its primary node, has no other process, and is not being migrated. Hypervisors
 * other than KVM do not report an outgoing migration, so with them all nodes must have answered to rule out a
 * second process.
 */
export function isRunningOnlyOnPrimary(
  guests: readonly Guest[],
  primary: string,
  haveAllAnswered: boolean,
): boolean {
  const [only] = guests;
  if (guests.length !== 1 || only?.node !== primary) return false;

  return only.activity === 'running' || (only.activity === 'listed' && haveAllAnswered);
}

/** How long noded may continue a shutdown whose job has died. By default it gives the guest two minutes. */
const SHUTDOWN_MS = 180_000;

/**
 * Returns the jobs that may have moved or stopped the guest since it was last seen running. A job is left out
 * only if both its id and its end time are from before that moment. Neither is reliable alone: the clock may
 * be set back, and a new master may reuse the last ids.
 * Scenario: `a-failed-migration-is-forgotten-once-the-guest-was-seen-at-home`.
 */
export function listJobsSinceGuestLastSeen(
  seen: GuestLastSeenRunning | undefined,
  jobs: readonly InstanceJob[],
): readonly InstanceJob[] {
  if (seen === undefined) return jobs;

  return jobs.filter(({ id, status, isForgottenStop, endedMs = Number.POSITIVE_INFINITY }) => {
    const lingerMs = isForgottenStop === true && status === 'failed' ? SHUTDOWN_MS : 0;
    const hadEndedBefore = id <= seen.job && endedMs + lingerMs <= seen.atMs;
    return !hadEndedBefore;
  });
}

/**
 * Whether Ganeti refused the job before its opcode began, so that the job has not touched the guest.
 * Scenario: `a-migration-that-ganeti-refused-keeps-no-crashed-guest-down`.
 */
function wasRefused({ error = '' }: InstanceJob): boolean {
  return /^(OpPrereqError|HooksAbort)/.test(error);
}

const MOVE_OPCODES = ['OP_INSTANCE_MIGRATE', 'OP_INSTANCE_FAILOVER', 'OP_INSTANCE_MOVE'];

/**
 * Returns the first migration that has failed since the instance last moved successfully. `target` is
 * undefined if the failed migrations had different targets. Jobs that Ganeti refused before they began are
 * ignored.
 * Scenario: `a-refused-migration-does-not-hide-the-target-of-the-one-before`.
 */
export function findFailedMigration(
  oldestFirst: readonly InstanceJob[],
): InstanceStateFacts['failedMigration'] {
  const lastMove = oldestFirst.findLastIndex(
    ({ status, opcodes }) => status === 'success' && opcodes.some((id) => MOVE_OPCODES.includes(id)),
  );
  const [first, ...later] = oldestFirst.slice(lastMove + 1).filter(isFailedMigration);
  if (first === undefined) return undefined;

  const hasOneTarget = later.every(({ target }) => target === first.target);
  return { job: first.id, target: hasOneTarget ? first.target : undefined };
}

function isFailedMigration(job: InstanceJob): boolean {
  const { status, opcodes, untouched } = job;
  return status === 'failed' && !untouched && !wasRefused(job) && opcodes.includes('OP_INSTANCE_MIGRATE');
}

const START_OPCODES = ['OP_INSTANCE_STARTUP', 'OP_INSTANCE_REBOOT'];

/** The opcodes with which an administrator decides whether the guest runs. */
const POWER_OPCODES = [...START_OPCODES, 'OP_INSTANCE_SHUTDOWN', 'OP_INSTANCE_REMOVE'];

/**
 * Whether a job is somebody else's, has not begun, and will not start or permanently stop the guest.
 * Such a job does not explain why a guest is down.
 * Scenarios: `a-backup-that-waits-keeps-no-crashed-guest-down`,
 * `a-failover-by-hand-that-waits-keeps-no-crashed-guest-down`.
 */
export function isUnrelatedWaitingJob({ isWaiting, source, opcodes, tagsOnly }: InstanceJob): boolean {
  const startsOrStops = opcodes.some((id) => POWER_OPCODES.includes(id));
  return isWaiting === true && !tagsOnly && !startsOrStops && !isGanetiHaJobSource(source);
}

/**
 * Returns the id of the job that stopped the guest with `--no-remember`, as `gnt-cluster epo` does. Such a
 * shutdown leaves the admin state `up`, so only the job distinguishes it from a crash. This also works after
 * a master failover, because each master candidate has a copy of the job queue.
 * Scenario: `a-shutdown-without-remembering-is-kept-by-the-next-master`.
 */
export function findNoRememberShutdown(oldestFirst: readonly InstanceJob[]): number | undefined {
  const last = oldestFirst.findLast(mayHaveStartedOrStopped);
  if (last?.isForgottenStop !== true) return undefined;

  // A failed shutdown may still have stopped the guest.
  // Scenario: `a-shutdown-whose-job-is-interrupted-is-kept`.
  return last.status === 'unfinished' ? undefined : last.id;
}

/**
 * Whether the job may have started or stopped the guest. Ganeti also starts an instance that is `up` after a
 * move, after an export that shuts it down, and after a migration that became a failover.
 * Scenario: `a-stopped-guest-that-a-backup-has-started-is-started-after-a-crash`.
 */
function mayHaveStartedOrStopped(job: InstanceJob): boolean {
  const { opcodes, status, isWaiting, restartsForExport } = job;

  // Even a refused start shows that the administrator wants the guest to run again.
  const isStart = opcodes.some((id) => START_OPCODES.includes(id));
  if (status === 'canceled' || (wasRefused(job) && !isStart)) return false;
  if (opcodes.some((id) => POWER_OPCODES.includes(id))) return true;

  // Scenario: `a-failover-that-waits-does-not-undo-a-shutdown`.
  if (opcodes.includes('OP_INSTANCE_FAILOVER')) return isWaiting !== true;

  // An export with a shutdown starts the guest afterwards. Ignore a waiting or failed export, which may never
  // have begun, so that a guest which was stopped earlier stays stopped.
  if (restartsForExport === true) return isWaiting !== true && status !== 'failed';

  return status === 'success' && opcodes.some((id) => MOVE_OPCODES.includes(id));
}

/**
 * How long after a migration by ganeti-ha a paused guest is assumed to have been left paused by that
 * migration, and is resumed. After this time an administrator has more likely paused the guest. A time limit
 * is needed because a new master does not know whether the guest has run since the migration.
 */
const WAKE_WITHIN_MS = 600_000;

/**
 * Returns the ganeti-ha job, a migration or a failed start, that explains why the guest is paused.
 * Scenarios: `a-guest-that-a-person-has-paused-stays-paused`,
 * `a-guest-that-a-person-starts-paused-is-left-alone`.
 *
 * @param oldestFirst The instance's jobs since the guest was last seen running.
 * @param nowMs The current time in milliseconds since the epoch.
 */
export function findJobThatLeftGuestPaused(
  oldestFirst: readonly InstanceJob[],
  nowMs: number,
): JobThatLeftGuestPaused | undefined {
  const last = oldestFirst.findLast(mayHaveReplacedProcess);
  if (last === undefined || !isOwnJob(last) || last.wantsPause === true) return undefined;
  const { id: job, opcodes, status, error = '', endedMs = nowMs } = last;

  // The error "Could not start instance" shows that a migration job fell back to a failover, so such a job is
  // treated as a failed start.
  const isMigration = opcodes.includes('OP_INSTANCE_MIGRATE') && !error.includes('Could not start instance');
  if (!isMigration) return status === 'failed' ? { kind: 'failed-start', job } : undefined;

  const hasEndedRecently = status !== 'unfinished' && Math.abs(nowMs - endedMs) < WAKE_WITHIN_MS;
  return hasEndedRecently ? { kind: 'migration', job } : undefined;
}

const REPLACING_OPCODES = [...MOVE_OPCODES, 'OP_INSTANCE_REBOOT', 'OP_INSTANCE_SHUTDOWN'];

/** Whether the job may have ended the guest's process or created a new one. */
function mayHaveReplacedProcess(job: InstanceJob): boolean {
  const { opcodes, status, source, untouched, wantsPause } = job;
  const hasDoneNothing = status === 'canceled' || untouched || wasRefused(job);
  if (hasDoneNothing || source === formatReconcileReasonSource('cleanup')) return false;

  // Consider a start by ganeti-ha only if it has failed. A successful start need not have created a process,
  // because Ganeti also reports success if it finds an existing one.
  if (opcodes.includes('OP_INSTANCE_STARTUP') && status === 'failed' && isOwnJob(job)) return true;

  return wantsPause === true || opcodes.some((id) => REPLACING_OPCODES.includes(id));
}

/** Whether ganeti-ha submitted the job, either directly or through hbal while balancing. */
function isOwnJob({ source, reasons = [] }: InstanceJob): boolean {
  return isGanetiHaJobSource(source) || (source === 'hbal' && reasons.includes(MAINTD_REASON_TRAIL_TEXT));
}

/**
 * The opcodes that create a DRBD mirror and wait for its first resync. ganeti-ha never kills their jobs,
 * because they have more work to do after the resync.
 */
const MIRRORING_OPCODES = ['OP_INSTANCE_CREATE', 'OP_INSTANCE_SET_PARAMS'];

/** Whether the job has begun, and may keep the lock of its instance until a resync has ended. */
export function mayWaitForResync({ opcodes, isWaiting }: InstanceJob): boolean {
  return (
    isWaiting !== true &&
    opcodes.some((id) => [...OPCODES_ENDING_WITH_RESYNC, ...MIRRORING_OPCODES].includes(id))
  );
}

/** Groups jobs by instance name, with the oldest job first in each group. */
export function groupByInstance<T extends Pick<InstanceJob, 'id' | 'instances'>>(
  jobs: readonly T[],
): ReadonlyMap<string, readonly T[]> {
  const oldestFirst = jobs.toSorted((left, right) => left.id - right.id);
  const pairs = oldestFirst.flatMap((job) => job.instances.map((name) => ({ name, job })));

  const groups = Map.groupBy(pairs, ({ name }) => name);
  return new Map([...groups].map(([name, group]) => [name, group.map(({ job }) => job)]));
}
