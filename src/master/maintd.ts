// Starts and stops the maintenance daemon, which runs only on the master.

import { type Attempt, DONE, failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { MAINTD_PID_FILE } from '../env/paths.ts';
import { describeOutcome } from '../env/tools.ts';
import type { ActionContext } from '../ocf/run-agent.ts';
import { Reason } from '../problems/codes.ts';
import type { Problem } from '../problems/problem.ts';
import { type DaemonProgress, noteRestart } from '../state/progress.ts';
import { isMaintenanceDaemonRunning } from '../state/run-state.ts';

/**
 * The program returns as soon as the daemon runs in the background. A timeout kills the daemon, too. With a short one
 * it would never start on a starved node.
 */
const START_TIMEOUT_MS = 20_000;

/** The agent has made sure that this node is the master. The other nodes need not be asked again. */
const NO_VOTING = ['--no-voting', '--yes-do-it'];

/** Starts the maintenance daemon if it does not run. */
export async function startMaintenanceDaemon({ env, call }: ActionContext): Promise<Attempt> {
  if (isMaintenanceDaemonRunning(env)) return DONE;
  // A full monitor needs the rest of its time for Ganeti's daemons.
  const timeoutMs = Math.min(START_TIMEOUT_MS, call.timeoutMs / 4);
  const outcome = await env.run({ program: 'ganeti-maintd', args: NO_VOTING, timeoutMs });
  // The daemon exits with 11 if this node is not the master, which means here that the role has just moved.
  const isFine = outcome.kind === 'exited' && (outcome.code === 0 || outcome.code === 11);
  return isFine ? DONE : failure(describeOutcome(outcome));
}

/** Starts a daemon in place of one that does not work. Returns what the monitor must report. */
export async function replaceMaintenanceDaemon(
  context: ActionContext,
  progress: DaemonProgress,
): Promise<Problem | undefined> {
  const { env } = context;
  // The daemon may be killed at any time, because it keeps all lasting state in Ganeti.
  if (progress.kind === 'stuck') env.host.signal(progress.pid, 'SIGKILL');
  stopMaintenanceDaemon(env);
  const started = await startMaintenanceDaemon(context);
  // Without a pid file the last daemon was stopped on purpose, or has crashed before it wrote that file.
  if (progress.kind !== 'none' || !isMaintenanceDaemonRunning(env)) noteRestart(env);
  if (started.kind === 'failed') {
    const text = `ganeti-maintd does not start (${started.message}); no instance is repaired.`;
    return { code: Reason.maintdNotRunning, text };
  }
  if (progress.kind !== 'stuck') return undefined;
  return { code: Reason.maintdStuck, text: `ganeti-maintd was restarted: ${progress.because}.` };
}

/**
 * The daemon ends when its pid file is gone. Nobody waits for its end, because a pass does no harm during a switchover.
 */
export function stopMaintenanceDaemon({ files }: Env): void {
  files.remove(MAINTD_PID_FILE);
}
