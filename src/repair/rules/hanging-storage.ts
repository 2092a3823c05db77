// Finds the storage on which starts hang, and lets the guests on other storage bypass those starts.
//
// A hanging start locks only its own instance. But it keeps its place in Ganeti's rate limits, and jobs of
// lower priority depend on it. Ganeti cannot change a queued job, so such jobs are canceled and submitted
// again. The hanging job is never killed, because its start would continue without the instance's lock.

import { hasSilentFile } from '../../ganeti/node-requirements.ts';
import { isAbandonedCallError, isStorageTimeoutError } from '../../ganeti/start-errors.ts';
import type { HangingStorage, RepairFacts, RepairInstance, RepairJob, StorageWithStarts } from '../facts.ts';
import { isOwnStartOrFailoverJob, isUnfinishedRepairJob } from './jobs.ts';

/**
 * How long the starts on one storage may make no progress before other guests stop waiting for them. A start
 * normally takes a few seconds, but Ganeti allows 15 minutes for each call to the node (lib/rpc_defs.py).
 *
 * This is no proof of a fault, so it raises no alarm: a healthy `rbd map` waits 30 s for a dead client.
 */
export const HANG_MS = 10_000;

/** Returns the name of the storage that an instance uses when it starts on `node`. */
export function nameStorage({ sharedStorage, primary }: RepairInstance, node = primary): string {
  return sharedStorage ?? `the disks of ${node}`;
}

/** Finds each storage on which one of our starts has run for `HANG_MS`, while no other has succeeded. */
export function findHangingStorage(facts: RepairFacts): HangingStorage {
  const hanging = listStorageWithStarts(facts).filter(({ stalledMs }) => stalledMs >= HANG_MS);
  return new Map(hanging.map((storage) => [storage.name, storage]));
}

function listStorageWithStarts({ jobs, instances, nowMs }: RepairFacts): readonly StorageWithStarts[] {
  if (!jobs.some(isUnfinishedRepairJob)) return [];

  const byName = new Map(instances.map((instance) => [instance.name, instance]));
  const jobsByStorage = Map.groupBy(jobs.filter(isOwnStartOrFailoverJob), (job) => {
    const instance = byName.get(job.instances[0] ?? '');
    return instance && nameStorage(instance, job.node);
  });
  const measureAgeMs = (timeMs = 0): number => Math.abs(nowMs - timeMs);

  const found: StorageWithStarts[] = [];
  for (const [name, starts] of jobsByStorage) {
    const unfinished = starts.filter(isUnfinishedRepairJob);
    const [oldest] = unfinished
      .filter(({ runningSinceMs }) => runningSinceMs !== undefined)
      .sort((left, right) => measureAgeMs(right.runningSinceMs) - measureAgeMs(left.runningSinceMs));
    if (name === undefined || oldest === undefined) continue;

    const successesMs = starts.filter(({ status }) => status === 'success').map(({ endedMs }) => endedMs);
    const stalledMs = Math.min(...[oldest.runningSinceMs, ...successesMs].map(measureAgeMs));
    found.push({
      name,
      jobs: unfinished.map(({ id }) => id),
      oldestJob: oldest.id,
      node: oldest.node,
      stalledMs,
    });
  }
  return found;
}

/** Returns how long after `facts.nowMs` a queued job may next have to bypass a storage, or else infinity. */
export function computeTimeUntilBypassMs(facts: RepairFacts): number {
  const queued = facts.jobs.filter((job) => job.isQueued === true && isOwnStartOrFailoverJob(job));
  if (queued.length === 0) return Number.POSITIVE_INFINITY;

  const remainingMs = listStorageWithStarts(facts)
    .filter(({ jobs }) => queued.some(({ id }) => !jobs.includes(id)))
    .map(({ stalledMs }) => HANG_MS - stalledMs);
  return Math.min(...remainingMs.filter((ms) => ms > 0));
}

/** How long a start that has timed out speaks against its storage. This bridges the time until its retry. */
const TIMEOUT_MEMORY_MS = 300_000;

/** Tells whether a job that opens the disks of an instance on a node is likely to hang. */
export type HangPredictor = (instance: RepairInstance, node?: string) => boolean;

/**
 * Returns a function that predicts whether a job would hang: a start hangs on the same storage, or has just
 * timed out there, or the node has found that one of the instance's files does not answer.
 */
export function createHangPredictor(
  { instances, survey, nowMs }: RepairFacts,
  hanging: HangingStorage,
): HangPredictor {
  const suspects = new Set(hanging.keys());
  for (const instance of instances) {
    if (instance.failedStart === undefined) continue;

    const { error = '', endedMs = 0, node } = instance.failedStart;
    const hasTimedOut = isAbandonedCallError(error) || isStorageTimeoutError(error);
    const isRecent = Math.abs(nowMs - endedMs) < TIMEOUT_MEMORY_MS;
    if (hasTimedOut && isRecent) suspects.add(nameStorage(instance, node));
  }

  return (instance, node = instance.secondary ?? instance.primary) => {
    const isSilent = survey !== undefined && hasSilentFile(survey, instance.name, node);
    return isSilent || suspects.has(nameStorage(instance, node));
  };
}

/** Returns the hanging storage that a new job on `storage` bypasses. If `storage` hangs too, that is none. */
export function listBypassedStorage(storage: string, hanging: HangingStorage): readonly string[] {
  return hanging.has(storage) ? [] : [...hanging.keys()].sort();
}

/** Returns the reason trail entry which says that a job waits for no start on this storage. */
export function formatBypassReason(storage: string): string {
  return `bypasses:${storage}`;
}

/**
 * Returns why a queued start or failover has to be submitted again, or undefined if it does not.
 * Scenario: `starts-that-hang-on-two-pools-hold-up-no-guest-on-other-storage`.
 */
export function explainJobBehindHangingStorage(
  job: RepairJob,
  instance: RepairInstance,
  hanging: HangingStorage,
): string | undefined {
  // The tags of a start may have a job of their own, which has the same dependencies (`splitIfContended`).
  const isSplitFromStart = job.tagsOnly === true && job.node !== undefined;
  if (job.isQueued !== true || !(isOwnStartOrFailoverJob(job) || isSplitFromStart)) return undefined;

  const awaited = listBypassedStorage(nameStorage(instance, job.node), hanging).find(
    (storage) => !job.reasons?.includes(formatBypassReason(storage)),
  );
  return awaited && `a start is slow on ${awaited}, so it gets a new job that does not wait for that storage`;
}
