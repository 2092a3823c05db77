// Stores the problems that an OCF action has found, for `gnt-ha` to show. Pacemaker's exit reason is not
// enough: it holds only one short line, and stays visible long after the problem has ended.

import type { Env } from '../env/env.ts';
import type { OcfCall } from '../ocf/call.ts';
import { type ActionResult, ExitCode, isFailure } from '../ocf/result.ts';
import { Reason } from '../problems/codes.ts';
import { deleteProblemFile, logAndStoreOneTimeProblem, writeProblemFile } from '../state/problems.ts';

const PUBLISHED_ACTIONS = ['start', 'stop', 'monitor', 'promote', 'demote'];

/**
 * How long a failed action is reported. It equals the `failure-timeout` after which Pacemaker tries again.
 */
const FAILURE_MS = 600_000;

/**
 * The minimum time for which `gnt-ha` shows a stored problem. It is long enough for the next monitor to store
 * the problem again, even on a busy node.
 */
const MIN_VALID_MS = 90_000;

type ResultPublisher = (env: Env, call: OcfCall, result: ActionResult) => void;

/** Returns a function that stores the problems found by an OCF action, for `gnt-ha`. It ignores probes. */
export function createActionProblemFileWriter(resource: 'ganeti-node' | 'ganeti-master'): ResultPublisher {
  const problemSource = `own-${resource}` as const;
  const failureSource = `own-${resource}-failed` as const;

  return (env, call, result) => {
    const { action, probe, intervalMs, timeoutMs } = call;
    const isProbe = action === 'monitor' && probe;
    if (!PUBLISHED_ACTIONS.includes(action) || isProbe) return;

    if (isFailure(result)) {
      writeProblemFile(env, failureSource, [result.reason], FAILURE_MS);
      return;
    }

    // When the resource stops, delete its stored warnings but keep the record of a failed action. Pacemaker
    // stops a resource after every failure, so nobody would otherwise see that record.
    const isStopped = action === 'stop' || action === 'demote' || result.code === ExitCode.notRunning;
    if (isStopped) {
      deleteProblemFile(env, problemSource);
      return;
    }

    const problems = result.found ?? (result.reason ? [result.reason] : []);
    deleteProblemFile(env, failureSource);
    writeProblemFile(env, problemSource, problems, Math.max(MIN_VALID_MS, 2 * intervalMs + timeoutMs));
  };
}

/** Reports that a resource has stopped, but could not record that in its state file. */
export function reportStopStateWriteFailure(env: Env, message: string): void {
  logAndStoreOneTimeProblem(env, {
    code: Reason.runStateUnwritable,
    text: `stopped, but not recorded: ${message}.`,
  });
}
