// Finds the storage on which starts hang, and lets the guests on other storage bypass those starts.
//
// A hanging start locks only its own instance. But it keeps its place in Ganeti's rate limits, and jobs of
// lower priority depend on it. Ganeti cannot change a queued job, so such jobs are canceled and submitted
// again. The hanging job is never killed, because its start would continue without the instance's lock.

import type { RepairFacts, RepairInstance, RepairJob } from '../facts.ts';
import { isOwnStartOrFailoverJob, isUnfinishedRepairJob } from './jobs.ts';

/**
 * How long the starts on one storage may make no progress before other guests stop waiting for them. A start
 * normally takes a few seconds, but Ganeti allows 15 minutes for each call to the node (lib/rpc_defs.py).
 */
export const HANG_MS = 10_000;

/** The unfinished starts and failovers on each hanging storage, as job IDs by the name of the storage. */
export type HangingStorage = ReadonlyMap<string, readonly number[]>;

/** Returns the name of the storage that an instance uses when it starts on `node`. */
export function nameStorage({ sharedStorage, primary }: RepairInstance, node = primary): string {
  return sharedStorage ?? `the disks of ${node}`;
}

/** Finds each storage on which one of our starts has run for `limitMs`, while no other has succeeded. */
export function findHangingStorage(
  { jobs, instances, nowMs }: RepairFacts,
  limitMs = HANG_MS,
): HangingStorage {
  const byName = new Map(instances.map((instance) => [instance.name, instance]));
  const jobsByStorage = Map.groupBy(jobs.filter(isOwnStartOrFailoverJob), (job) => {
    const instance = byName.get(job.instances[0] ?? '');
    return instance && nameStorage(instance, job.node);
  });
  const isLongAgo = (timeMs: number): boolean => Math.abs(nowMs - timeMs) >= limitMs;

  const hanging = new Map<string, readonly number[]>();
  for (const [storage, starts] of jobsByStorage) {
    const unfinished = starts.filter(isUnfinishedRepairJob);
    const hasSlowStart = unfinished.some(({ runningSinceMs = nowMs }) => isLongAgo(runningSinceMs));
    const hasProgress = starts.some(({ status, endedMs = 0 }) => status === 'success' && !isLongAgo(endedMs));
    if (storage === undefined || !hasSlowStart || hasProgress) continue;

    const ids = unfinished.map(({ id }) => id);
    hanging.set(storage, ids);
  }
  return hanging;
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
  return awaited && `a start hangs on ${awaited}, so it gets a new job that does not wait for that storage`;
}
