// Publishes what an action has found. Pacemaker keeps only one short line of it, and shows that long after its end.

import type { Env } from '../env/env.ts';
import type { OcfCall } from '../ocf/call.ts';
import { type ActionResult, ExitCode, isFailure } from '../ocf/result.ts';
import { Reason } from '../problems/codes.ts';
import { noteProblem, publishProblems, withdrawProblems } from '../state/problems.ts';

const PUBLISHED_ACTIONS = ['start', 'stop', 'monitor', 'promote', 'demote'];

/** Setup's `failure-timeout`: then Pacemaker tries the action again. */
const FAILURE_MS = 600_000;

/** The next monitor is due long before, also on a starved node. */
const MIN_VALID_MS = 90_000;

/** Returns `Agent.publish` for this resource. A probe only asks what runs, so nothing of it is published. */
export function publishAs(resource: 'ganeti-node' | 'ganeti-master') {
  return (env: Env, call: OcfCall, result: ActionResult): void => {
    const { action, probe, intervalMs, timeoutMs } = call;
    if (!PUBLISHED_ACTIONS.includes(action) || (action === 'monitor' && probe)) return;
    const [source, failures] = [`own-${resource}`, `own-${resource}-failed`] as const;
    if (isFailure(result)) {
      publishProblems(env, failures, [result.reason], FAILURE_MS);
    }
    // Pacemaker stops a resource after each failure, so a stop says nothing about that failure.
    else if (action === 'stop' || action === 'demote' || result.code === ExitCode.notRunning) {
      withdrawProblems(env, source);
    } else {
      const found = result.found ?? (result.reason ? [result.reason] : []);
      withdrawProblems(env, failures);
      publishProblems(env, source, found, Math.max(MIN_VALID_MS, 2 * intervalMs + timeoutMs));
    }
  };
}

export function noteUnrecordedStop(env: Env, message: string): void {
  noteProblem(env, { code: Reason.runStateUnwritable, text: `stopped, but not recorded: ${message}.` });
}
