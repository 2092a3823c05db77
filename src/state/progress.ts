// Whether the maintenance daemon makes progress, and how often it had to be replaced.

import type { Env } from '../env/env.ts';
import { MAINTD_PID_FILE, MAINTD_PROGRESS, MAINTD_RESTARTS } from '../env/paths.ts';
import { isOwnerRunning, uptimeMs } from '../env/process.ts';
import { isSuspended } from '../ganeti/daemons.ts';
import { Reason } from '../problems/codes.ts';
import type { Problem } from '../problems/problem.ts';
import { isNumber, isText, readStateFile } from './state-file.ts';

/** `none`: no daemon is wanted here, or none was started yet. `died`: it has ended by itself. */
export type DaemonProgress =
  | { readonly kind: 'works' | 'none' | 'died' }
  | { readonly kind: 'stuck'; readonly pid: number; readonly because: string };

interface Promised {
  /** See `ownerLine`. */
  readonly owner: string;
  /** As uptime, in milliseconds. */
  readonly dueMs: number;
}

/** The daemon promises to complete its pass, or to look for work again, within this time. */
export function promiseProgress(env: Env, owner: string, withinMs: number): void {
  const nowMs = uptimeMs(env);
  if (nowMs !== undefined) {
    env.files.write(MAINTD_PROGRESS, JSON.stringify({ owner, dueMs: nowMs + withinMs }));
  }
}

/** Reads only small files, because each monitor of a master calls this. */
export function readDaemonProgress(env: Env): DaemonProgress {
  const owner = env.files.read(MAINTD_PID_FILE);
  if (owner.kind !== 'text') return { kind: 'none' };
  if (!isOwnerRunning(env, owner.text)) return { kind: 'died' };
  const pid = Number.parseInt(owner.text, 10);
  if (isSuspended(env, pid)) return { kind: 'stuck', pid, because: 'a signal has stopped it' };
  const promised = readStateFile<Promised>(env, MAINTD_PROGRESS, { owner: isText, dueMs: isNumber });
  const nowMs = uptimeMs(env) ?? Number.NEGATIVE_INFINITY;
  if (promised?.owner !== owner.text) return { kind: 'stuck', pid, because: 'it reports no progress' };
  if (nowMs <= promised.dueMs) return { kind: 'works' };
  return {
    kind: 'stuck',
    pid,
    because: `its next pass is ${Math.ceil((nowMs - promised.dueMs) / 1_000)} s late`,
  };
}

const RESTART_WINDOW_MS = 600_000;

/** One or two are accidents. */
const TOO_MANY_RESTARTS = 3;

function readRestarts(env: Env): readonly number[] {
  const { atMs = [] } =
    readStateFile<{ atMs: number[] }>(env, MAINTD_RESTARTS, { atMs: Array.isArray }) ?? {};
  return atMs.filter((ms) => (uptimeMs(env) ?? 0) - ms < RESTART_WINDOW_MS);
}

export function noteRestart(env: Env): void {
  env.files.write(MAINTD_RESTARTS, JSON.stringify({ atMs: [...readRestarts(env), uptimeMs(env) ?? 0] }));
}

export function findRepeatedRestarts(env: Env): Problem | undefined {
  const { length } = readRestarts(env);
  if (length < TOO_MANY_RESTARTS) return undefined;
  const minutes = RESTART_WINDOW_MS / 60_000;
  const text = `ganeti-maintd was restarted ${length} times in ${minutes} minutes.`;
  return { code: Reason.maintdStuck, text };
}

/** What is wrong with the daemon of this master, which should run. Status, check and the metrics show this. */
export function findDaemonProblem(env: Env): Problem | undefined {
  const progress = readDaemonProgress(env);
  if (progress.kind === 'works') return findRepeatedRestarts(env);
  return progress.kind === 'stuck'
    ? { code: Reason.maintdStuck, text: `ganeti-maintd repairs no instance: ${progress.because}.` }
    : { code: Reason.maintdNotRunning, text: 'ganeti-maintd does not run, so no instance is repaired.' };
}
