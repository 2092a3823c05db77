// Tracks whether the maintenance daemon makes progress, and how often it had to be restarted.

import type { Env } from '../env/env.ts';
import { MAINTD_HEARTBEAT_DEADLINE_FILE, MAINTD_PID_FILE, MAINTD_RESTARTS_FILE } from '../env/paths.ts';
import { isSameProcessRunning, readUptimeMs } from '../env/process.ts';
import { isProcessSuspended } from '../ganeti/daemons.ts';
import { Reason } from '../problems/codes.ts';
import type { Problem } from '../problems/problem.ts';
import { isNumber, isText, readStateFile } from './state-file.ts';

/**
 * The maintenance daemon's liveness. `none` means that it was not started, and `died` that it exited itself.
 */
export type MaintdLiveness =
  | { readonly kind: 'works' | 'none' | 'died' }
  | { readonly kind: 'stuck'; readonly pid: number; readonly because: string };

interface DaemonHeartbeat {
  /** The daemon's process, in the format of `formatProcessIdentity`. */
  readonly owner: string;
  /** The host's uptime by which the daemon must write its next heartbeat. */
  readonly dueMs: number;
}

/**
 * Writes the maintenance daemon's heartbeat file. The daemon is considered stuck unless it writes the next
 * heartbeat within `withinMs`.
 */
export function writeDaemonHeartbeat(env: Env, owner: string, withinMs: number): void {
  const nowMs = readUptimeMs(env);
  if (nowMs !== undefined) {
    env.files.write(MAINTD_HEARTBEAT_DEADLINE_FILE, JSON.stringify({ owner, dueMs: nowMs + withinMs }));
  }
}

/**
 * Returns whether the maintenance daemon runs and makes progress. Reads only small files, because each
 * monitor operation of the master role calls this function.
 */
export function readMaintdLiveness(env: Env): MaintdLiveness {
  const owner = env.files.read(MAINTD_PID_FILE);
  if (owner.kind !== 'ok') return { kind: 'none' };
  if (!isSameProcessRunning(env, owner.value)) return { kind: 'died' };

  const pid = Number.parseInt(owner.value, 10);
  if (isProcessSuspended(env, pid)) return { kind: 'stuck', pid, because: 'a signal has stopped it' };

  const heartbeat = readStateFile<DaemonHeartbeat>(env, MAINTD_HEARTBEAT_DEADLINE_FILE, {
    owner: isText,
    dueMs: isNumber,
  });
  const nowMs = readUptimeMs(env) ?? Number.NEGATIVE_INFINITY;
  if (heartbeat?.owner !== owner.value) return { kind: 'stuck', pid, because: 'it reports no progress' };
  if (nowMs <= heartbeat.dueMs) return { kind: 'works' };

  const lateSeconds = Math.ceil((nowMs - heartbeat.dueMs) / 1_000);
  return { kind: 'stuck', pid, because: `its next pass is ${lateSeconds} s late` };
}

const RESTART_WINDOW_MS = 600_000;

/** A problem is reported if the daemon is restarted this many times within `RESTART_WINDOW_MS`. */
const TOO_MANY_RESTARTS = 3;

/** Returns the times of the maintenance daemon's recent restarts, as the host's uptime in milliseconds. */
function readRestarts(env: Env): readonly number[] {
  const stored = readStateFile<{ atMs: number[] }>(env, MAINTD_RESTARTS_FILE, { atMs: Array.isArray });
  return stored?.atMs.filter((ms) => (readUptimeMs(env) ?? 0) - ms < RESTART_WINDOW_MS) ?? [];
}

/** Records that the maintenance daemon had to be restarted. */
export function recordDaemonRestart(env: Env): void {
  const atMs = [...readRestarts(env), readUptimeMs(env) ?? 0];
  env.files.write(MAINTD_RESTARTS_FILE, JSON.stringify({ atMs }));
}

/** Returns a problem if the maintenance daemon has been restarted too often lately. */
export function findMaintdRestartLoop(env: Env): Problem | undefined {
  const count = readRestarts(env).length;
  if (count < TOO_MANY_RESTARTS) return undefined;

  const minutes = RESTART_WINDOW_MS / 60_000;
  const text = `ganeti-maintd was restarted ${count} times in ${minutes} minutes.`;
  return { code: Reason.maintdStuck, text };
}

/**
 * Returns a problem if this master's maintenance daemon is not running, is stuck, or keeps being restarted.
 */
export function findMaintdLivenessProblem(env: Env): Problem | undefined {
  const progress = readMaintdLiveness(env);
  if (progress.kind === 'works') return findMaintdRestartLoop(env);

  return progress.kind === 'stuck'
    ? { code: Reason.maintdStuck, text: `ganeti-maintd repairs no instance: ${progress.because}.` }
    : { code: Reason.maintdNotRunning, text: 'ganeti-maintd does not run, so no instance is repaired.' };
}
