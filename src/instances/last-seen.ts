// Stores when each guest was last seen running on its primary node. The maintenance daemon writes the file,
// and our Ganeti pre-hook and the `gnt-ha` commands read it.

import type { Env } from '../env/env.ts';
import { GUESTS_LAST_SEEN_FILE } from '../env/paths.ts';
import { isObject, readStateFile } from '../state/state-file.ts';
import type { InstanceQueryResults } from './ask-nodes.ts';
import type { Guest } from './facts.ts';
import { type GuestLastSeenRunning, isRunningOnlyOnPrimary } from './rules/jobs.ts';

/**
 * Reads when each guest was last seen running, by instance name.
 *
 * On a new master the map is empty until the first repair pass.
 */
function readLastSeen(env: Env): ReadonlyMap<string, GuestLastSeenRunning> {
  const stored = readStateFile<{ guests: Record<string, GuestLastSeenRunning> }>(env, GUESTS_LAST_SEEN_FILE, {
    guests: isObject,
  });
  return new Map(Object.entries(stored?.guests ?? {}));
}

/**
 * Returns when each guest was last seen running, from the stored file and the nodes' latest answers. The file
 * is not written.
 *
 * @param lastJob The id of the newest job at the time before the nodes were asked.
 */
export function computeGuestLastSeenTimes(
  env: Env,
  { cluster, answers, askedMs }: InstanceQueryResults,
  guestsOf: ReadonlyMap<string, readonly Guest[]>,
  lastJob: number | undefined,
): ReadonlyMap<string, GuestLastSeenRunning> {
  const before = readLastSeen(env);
  const now = lastJob === undefined ? undefined : { job: lastJob, atMs: askedMs };
  const haveAllAnswered = [...answers.values()].every(({ kind }) => kind !== 'no-reply');

  const updated = new Map<string, GuestLastSeenRunning>();
  for (const { name, primary } of cluster.instances) {
    const guests = guestsOf.get(name) ?? [];
    const lastSeen = isRunningOnlyOnPrimary(guests, primary, haveAllAnswered) ? now : before.get(name);

    // Forget when a migrating guest was last seen running. QEMU can begin its transfer just after the
    // migration job has died. If the guest was seen in that gap, the job would wrongly count as harmless.
    const isMoving = guests.some(({ activity }) => ['sending', 'sent', 'postcopy'].includes(activity));
    if (lastSeen !== undefined && !isMoving) updated.set(name, lastSeen);
  }
  return updated;
}

/**
 * Stores when each guest was last seen running. A failed write is safe: with older times, more jobs are
 * suspected of having moved or stopped a guest.
 */
export function writeGuestLastSeenTimes(
  { files }: Env,
  lastSeen: ReadonlyMap<string, GuestLastSeenRunning>,
): void {
  files.write(GUESTS_LAST_SEEN_FILE, JSON.stringify({ guests: Object.fromEntries(lastSeen) }));
}
