// Starts and stops the maintenance daemon, which runs only on the master.

import { type Attempt, DONE, failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { MAINTD_PID_FILE } from '../env/paths.ts';
import { describeCommandFailure } from '../env/tools.ts';
import type { ActionContext } from '../ocf/run-agent.ts';
import { Reason } from '../problems/codes.ts';
import type { Problem } from '../problems/problem.ts';
import { type MaintdLiveness, recordDaemonRestart } from '../state/daemon-progress.ts';
import { isMaintenanceDaemonRunning } from '../state/run-state.ts';

/**
 * How long `ganeti-maintd` may take to go into the background. The value is generous, because the daemon is
 * killed when the timeout expires, and so might never start on an overloaded node.
 */
const START_TIMEOUT_MS = 20_000;

/** The arguments that skip the daemon's vote. The agent has already verified that this node is the master. */
const SKIP_VOTE_ARGS = ['--no-voting', '--yes-do-it'];

/** Starts the maintenance daemon if it does not run. */
export async function startMaintenanceDaemon({ env, call }: ActionContext): Promise<Attempt> {
  if (isMaintenanceDaemonRunning(env)) return DONE;

  // Use at most a quarter of the action's timeout, because the monitor may still have to check Ganeti's
  // daemons.
  const timeoutMs = Math.min(START_TIMEOUT_MS, call.timeoutMs / 4);
  const outcome = await env.run({ program: 'ganeti-maintd', args: SKIP_VOTE_ARGS, timeoutMs });

  // Exit code 11, "not the master", is no error: the master role has just moved, so the daemon is not needed.
  const isFine = outcome.kind === 'exited' && (outcome.code === 0 || outcome.code === 11);
  return isFine ? DONE : failure(describeCommandFailure(outcome));
}

/** Replaces a dead or stuck maintenance daemon. Returns the problem that the monitor must report, if any. */
export async function replaceMaintenanceDaemon(
  context: ActionContext,
  progress: MaintdLiveness,
): Promise<Problem | undefined> {
  const { env } = context;

  // The daemon may be killed at any time, because it keeps all lasting state in Ganeti.
  if (progress.kind === 'stuck') env.host.signal(progress.pid, 'SIGKILL');
  stopMaintenanceDaemon(env);
  const started = await startMaintenanceDaemon(context);

  // Count restarts, to detect a daemon that keeps crashing. A missing pid file suggests a deliberate stop,
  // which is not counted. But if the daemon is still not running, it may be crashing before it writes that
  // file.
  const isRegularStart = progress.kind === 'none' && isMaintenanceDaemonRunning(env);
  if (!isRegularStart) recordDaemonRestart(env);

  if (started.kind === 'failed') {
    const text = `ganeti-maintd does not start (${started.message}); no instance is repaired.`;
    return { code: Reason.maintdNotRunning, text };
  }
  if (progress.kind !== 'stuck') return undefined;
  return { code: Reason.maintdStuck, text: `ganeti-maintd was restarted: ${progress.because}.` };
}

/**
 * Tells the maintenance daemon to exit by removing its pid file. Does not wait for the exit, because it is
 * harmless if the daemon finishes its current round of repairs while the master role moves.
 */
export function stopMaintenanceDaemon({ files }: Env): void {
  files.remove(MAINTD_PID_FILE);
}
