// What follows when an instance does not start, or does not stay up: another start, a move, or slow retries.

import type { RepairJob } from '../facts.ts';
import type { RepairTagState } from '../tags.ts';

/** After this many starts the instance moves to another node. */
export const MAX_STARTS = 3;

/** A move that did not get as far as the start says nothing about the other node. It may have lost its master. */
const MAX_MOVES = 3;

/** A start has failed, too, if the instance is down again within this time. */
const MIN_UPTIME_MS = 60_000;

/**
 * Returns the ID of the repair that has just started this instance. If it is down again, that repair goes on. With a
 * new one each time, a guest that crashes at its boot would be started every few seconds, and never move.
 * Scenario: `a-guest-that-crashes-after-each-start-moves-once-and-then-has-failed`.
 */
export function findRecentStart({ success }: RepairTagState, nowMs: number): string | undefined {
  const isRecent = success?.type === 'fix-storage' && Math.abs(nowMs - success.at * 1_000) < MIN_UPTIME_MS;
  return isRecent ? success.id : undefined;
}

interface RestartJobs {
  readonly starts: readonly RepairJob[];
  /** The jobs that were to move it after these starts. */
  readonly moves: readonly RepairJob[];
}

/** `jobs`: those of one repair, oldest first. They are in Ganeti's queue, so each master counts the same. */
export function listAttempts(jobs: readonly RepairJob[]): RestartJobs {
  // It has run long enough to get new disks.
  const renewed = jobs.findLastIndex(
    ({ status, step }) => status === 'success' && (step === 'replace-secondary' || step === 'reinstall'),
  );
  const later = jobs.slice(renewed + 1);
  // Nobody knows what a job did that is gone.
  const starts = later.filter(({ step }) => step === 'start' || step === undefined);
  const lastAllowed = starts[MAX_STARTS - 1]?.id ?? Number.POSITIVE_INFINITY;
  const moves = later.filter(({ id, step }) => id > lastAllowed && (step === 'failover' || step === 'move'));
  return { starts, moves };
}

/** `delayMs`: how long the step waits after a job that failed. `failure`: only slow retries are left. */
export type Restart =
  | { readonly kind: 'start' | 'move'; readonly delayMs: number }
  | { readonly kind: 'failure'; readonly because: string };

/**
 * Delays after the first and the second failure. If no move can follow, the third failure is reported. So the node
 * gets more time, for example to mount its storage after a boot.
 */
const DELAYS_MS = { beforeMove: [10_000, 20_000], beforeEnd: [60_000, 300_000] } as const;

/**
 * Decides the next step for an instance that is down on a node that runs. So each of `jobs` has failed to keep it up,
 * whatever its status. `whyNoMove`: undefined if it may move to another node.
 */
export function decideRestart(
  jobs: readonly RepairJob[],
  whyNoMove: string | undefined,
  nowMs: number,
): Restart {
  // If it cannot move, it waits for free memory. That is no failure.
  const counted = sinceLastRun(jobs, nowMs).filter(
    ({ noResources, step }) => !noResources || (step === 'start' && !whyNoMove),
  );
  const { starts, moves } = listAttempts(counted);
  const delays = DELAYS_MS[whyNoMove === undefined ? 'beforeMove' : 'beforeEnd'];
  if (starts.length < MAX_STARTS) return { kind: 'start', delayMs: delays[starts.length < 2 ? 0 : 1] };
  const failed = `${starts.length} starts did not keep it running`;
  if (moves.some(hasTriedStart) || moves.length >= MAX_MOVES)
    return { kind: 'failure', because: `${failed}, and a move to another node did not help` };
  if (whyNoMove !== undefined) return { kind: 'failure', because: `${failed}, and ${whyNoMove}` };
  return { kind: 'move', delayMs: moves.length === 0 ? 0 : DELAYS_MS.beforeEnd[0] };
}

/** If no job was needed for this long after a success, the instance has run. */
const QUIET_MS = 3_600_000;

/** A repair may stay open for days, for example without a node for a new mirror. Its crashes must not add up. */
function sinceLastRun(jobs: readonly RepairJob[], nowMs: number): readonly RepairJob[] {
  const ran = jobs.findLastIndex(
    ({ status, endedMs = nowMs }, index) =>
      status === 'success' && (jobs[index + 1]?.endedMs ?? nowMs) - endedMs > QUIET_MS,
  );
  return jobs.slice(ran + 1);
}

/** Ganeti gives these errors after it has changed the primary node (instance_migration.py, instance.py). */
function hasTriedStart({ status, error = '' }: RepairJob): boolean {
  return status === 'success' || /Could not start instance|Can't activate the instance's disks/.test(error);
}
