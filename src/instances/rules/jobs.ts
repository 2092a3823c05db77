// What the jobs of an instance say about its guest.

import { JOB_MARK } from '../../ganeti/conditions.ts';
import type { InstanceJob } from '../../ganeti/instances.ts';
import { isOwnSource } from '../../ganeti/jobs.ts';
import { RESYNC_OPCODES } from '../../ganeti/resync-jobs.ts';
import type { Guest } from '../facts.ts';
import { formatReconcileSource } from './reconnect.ts';
import type { Sighting, UnfinishedWork } from './state.ts';

/** A guest was seen running at home after this job was submitted, and after this time of the wall clock. */
export interface LastSeen {
  readonly job: number;
  readonly atMs: number;
}

/**
 * Whether the guest runs on its primary node, has no other process, and is not being transferred. A hypervisor that only
 * lists its guests does not show a transfer, so then each possible target must have answered.
 */
export function isRunningAtHome(
  guests: readonly Guest[],
  primary: string,
  haveAllAnswered: boolean,
): boolean {
  const [only] = guests;
  if (guests.length !== 1 || only?.node !== primary) return false;
  return only.activity === 'running' || (only.activity === 'listed' && haveAllAnswered);
}

/** noded goes on with a shutdown whose job has died. By default it gives the guest two minutes. */
const SHUTDOWN_MS = 180_000;

/**
 * Leaves out the jobs that had ended when the guest was last seen running at home, because they have neither moved nor
 * stopped it. Both the id and the time must say so: a clock may be set back, and a new master may reuse the last ids.
 * Scenario: `a-failed-migration-is-forgotten-once-the-guest-was-seen-at-home`.
 */
export function listJobsSince(
  seen: LastSeen | undefined,
  jobs: readonly InstanceJob[],
): readonly InstanceJob[] {
  if (seen === undefined) return jobs;
  return jobs.filter(({ id, status, isForgottenStop, endedMs = Number.POSITIVE_INFINITY }) => {
    const lingerMs = isForgottenStop === true && status === 'failed' ? SHUTDOWN_MS : 0;
    return !(id <= seen.job && endedMs + lingerMs <= seen.atMs);
  });
}

/**
 * Ganeti gives these errors only before an opcode begins, so the job has not touched the guest.
 * Scenario: `a-migration-that-ganeti-refused-keeps-no-crashed-guest-down`.
 */
function wasRefused({ error = '' }: InstanceJob): boolean {
  return /^(OpPrereqError|HooksAbort)/.test(error);
}

const MOVE_OPCODES = ['OP_INSTANCE_MIGRATE', 'OP_INSTANCE_FAILOVER', 'OP_INSTANCE_MOVE'];

/**
 * Only a move that succeeded says where the guest is. A job that Ganeti refused must not hide the migration before it.
 * Scenario: `a-refused-migration-does-not-hide-the-target-of-the-one-before`.
 */
export function findFailedMigration(oldestFirst: readonly InstanceJob[]): Sighting['failedMigration'] {
  const lastMove = oldestFirst.findLastIndex(
    ({ status, opcodes }) => status === 'success' && opcodes.some((id) => MOVE_OPCODES.includes(id)),
  );
  const [first, ...later] = oldestFirst.slice(lastMove + 1).filter(isFailedMigration);
  if (first === undefined) return undefined;
  return {
    job: first.id,
    target: later.every(({ target }) => target === first.target) ? first.target : undefined,
  };
}

function isFailedMigration(job: InstanceJob): boolean {
  const { status, opcodes, untouched } = job;
  return status === 'failed' && !untouched && !wasRefused(job) && opcodes.includes('OP_INSTANCE_MIGRATE');
}

const START_OPCODES = ['OP_INSTANCE_STARTUP', 'OP_INSTANCE_REBOOT'];

/** With these a person decides whether the guest runs. */
const POWER_OPCODES = [...START_OPCODES, 'OP_INSTANCE_SHUTDOWN', 'OP_INSTANCE_REMOVE'];

/**
 * Whether somebody else's job has not begun, and will neither start nor stop the guest for good. Such a job does not
 * explain why a guest is down.
 * Scenarios: `a-backup-that-waits-keeps-no-crashed-guest-down`, `a-failover-by-hand-that-waits-keeps-no-crashed-guest-down`.
 */
export function isStandingBy({ isWaiting, source, opcodes, tagsOnly }: InstanceJob): boolean {
  const decides = opcodes.some((id) => POWER_OPCODES.includes(id));
  return isWaiting === true && !tagsOnly && !decides && !isOwnSource(source);
}

/**
 * Returns the job with which a person has stopped the guest, although its admin state is `up`, as `gnt-cluster epo` does.
 * Each master candidate has a copy of the jobs. Scenario: `a-shutdown-without-remembering-is-kept-by-the-next-master`.
 */
export function findForgottenStop(oldestFirst: readonly InstanceJob[]): number | undefined {
  const last = oldestFirst.findLast(mayHaveSwitched);
  if (last?.isForgottenStop !== true) return undefined;
  // A job that has failed may have done its work. Scenario: `a-shutdown-whose-job-is-interrupted-is-kept`.
  return last.status === 'unfinished' ? undefined : last.id;
}

/**
 * Whether the job may have started or stopped the guest. Ganeti also starts an instance that is `up` after a move, after
 * an export that shuts it down, and after a migration that became a failover.
 * Scenario: `a-stopped-guest-that-a-backup-has-started-is-started-after-a-crash`.
 */
function mayHaveSwitched(job: InstanceJob): boolean {
  const { opcodes, status, isWaiting, restartsForExport } = job;
  // A start that was refused still says that the guest is wanted again.
  if (status === 'canceled' || (wasRefused(job) && !opcodes.some((id) => START_OPCODES.includes(id)))) {
    return false;
  }
  if (opcodes.some((id) => POWER_OPCODES.includes(id))) return true;
  // Scenario: `a-failover-that-waits-does-not-undo-a-shutdown`.
  if (opcodes.includes('OP_INSTANCE_FAILOVER')) return isWaiting !== true;
  // An export that has failed may never have begun. Then the earlier stop still counts.
  if (restartsForExport === true) return isWaiting !== true && status !== 'failed';
  return status === 'success' && opcodes.some((id) => MOVE_OPCODES.includes(id));
}

/** A new master does not know what the last one has seen. After this time, a pause is more likely a person's. */
const WAKE_WITHIN_MS = 600_000;

/**
 * Returns the job of ganeti-ha that explains why QEMU does not run the guest. `oldestFirst`: the jobs since the guest
 * was last seen running. `nowMs`: milliseconds since the epoch.
 * Scenarios: `a-guest-that-a-person-has-paused-stays-paused`, `a-guest-that-a-person-starts-paused-is-left-alone`.
 */
export function findUnfinishedWork(
  oldestFirst: readonly InstanceJob[],
  nowMs: number,
): UnfinishedWork | undefined {
  const last = oldestFirst.findLast(mayHaveReplacedProcess);
  if (last === undefined || !isOwnJob(last) || last.wantsPause === true) return undefined;
  const { id: job, opcodes, status, error = '', endedMs = nowMs } = last;
  // A migration may have become a failover.
  const isMigration = opcodes.includes('OP_INSTANCE_MIGRATE') && !error.includes('Could not start instance');
  if (!isMigration) return status === 'failed' ? { kind: 'failed-start', job } : undefined;
  return status !== 'unfinished' && Math.abs(nowMs - endedMs) < WAKE_WITHIN_MS
    ? { kind: 'migration', job }
    : undefined;
}

const REPLACING_OPCODES = [...MOVE_OPCODES, 'OP_INSTANCE_REBOOT', 'OP_INSTANCE_SHUTDOWN'];

/** Ganeti's start succeeds if it finds any process, so a plain start that has succeeded says nothing. */
function mayHaveReplacedProcess(job: InstanceJob): boolean {
  const { opcodes, status, source, untouched, wantsPause } = job;
  if (status === 'canceled' || untouched || wasRefused(job) || source === formatReconcileSource('cleanup')) {
    return false;
  }
  if (opcodes.includes('OP_INSTANCE_STARTUP') && status === 'failed' && isOwnJob(job)) return true;
  return wantsPause === true || opcodes.some((id) => REPLACING_OPCODES.includes(id));
}

/** hbal submits the moves of our balancing itself. */
function isOwnJob({ source, reasons = [] }: InstanceJob): boolean {
  return isOwnSource(source) || (source === 'hbal' && reasons.includes(JOB_MARK));
}

/** These also wait for the resync of a new mirror. But they have work left after it, so they are never ended. */
const MIRRORING_OPCODES = ['OP_INSTANCE_CREATE', 'OP_INSTANCE_SET_PARAMS'];

/** Whether the job has begun, and may keep the lock of its instance until a resync has ended. */
export function isCopying({ opcodes, isWaiting }: InstanceJob): boolean {
  return isWaiting !== true && opcodes.some((id) => [...RESYNC_OPCODES, ...MIRRORING_OPCODES].includes(id));
}

/** Key: name of the instance. Its jobs are sorted, the oldest first. */
export function groupByInstance<T extends Pick<InstanceJob, 'id' | 'instances'>>(
  jobs: readonly T[],
): ReadonlyMap<string, readonly T[]> {
  const oldestFirst = jobs.toSorted((left, right) => left.id - right.id);
  const pairs = oldestFirst.flatMap((job) => job.instances.map((name) => ({ name, job })));
  const groups = Map.groupBy(pairs, ({ name }) => name);
  return new Map([...groups].map(([name, group]) => [name, group.map(({ job }) => job)]));
}
