// Remembers when each guest was last seen running at home. The gate and the commands read what the daemon has seen.

import type { Env } from '../env/env.ts';
import { LAST_SEEN_FILE } from '../env/paths.ts';
import { isObject, readStateFile } from '../state/state-file.ts';
import type { AskedCluster } from './ask-nodes.ts';
import type { Guest } from './facts.ts';
import { isRunningAtHome, type LastSeen } from './rules/jobs.ts';

/** Key: name of the instance. It is empty on a new master until the first pass, so all old jobs count there. */
function readLastSeen(env: Env): ReadonlyMap<string, LastSeen> {
  const stored = readStateFile<{ guests: Record<string, LastSeen> }>(env, LAST_SEEN_FILE, {
    guests: isObject,
  });
  return new Map(Object.entries(stored?.guests ?? {}));
}

/** Adds what an observation has seen to what is stored, and stores nothing. `lastJob`: the newest job when it began. */
export function updateLastSeen(
  env: Env,
  { cluster, answers, askedMs }: AskedCluster,
  guestsOf: ReadonlyMap<string, readonly Guest[]>,
  lastJob: number | undefined,
): ReadonlyMap<string, LastSeen> {
  const before = readLastSeen(env);
  const now = lastJob === undefined ? undefined : { job: lastJob, atMs: askedMs };
  const haveAllAnswered = [...answers.values()].every(({ kind }) => kind !== 'no-reply');
  return new Map(
    cluster.instances.flatMap(({ name, primary }) => {
      const guests = guestsOf.get(name) ?? [];
      const seen = isRunningAtHome(guests, primary, haveAllAnswered) ? now : before.get(name);
      // A transfer can begin just after its job has died. Then that job must count again.
      const isMoving = guests.some(({ activity }) => ['sending', 'sent', 'postcopy'].includes(activity));
      return seen === undefined || isMoving ? [] : [[name, seen] as const];
    }),
  );
}

/** If the file cannot be written, the older one stays. That is safe: it only lets more jobs count. */
export function writeLastSeen({ files }: Env, lastSeen: ReadonlyMap<string, LastSeen>): void {
  files.write(LAST_SEEN_FILE, JSON.stringify({ guests: Object.fromEntries(lastSeen) }));
}
