// Starts and stops the maintenance daemon, which runs only on the master.

import { type Attempt, DONE, failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { MAINTD_PID_FILE } from '../env/paths.ts';
import type { ActionContext } from '../ocf/run-agent.ts';
import { describeOutcome } from '../pacemaker/tools.ts';
import { isMaintenanceDaemonRunning } from '../state/run-state.ts';

/**
 * The program returns as soon as the daemon runs in the background. A timeout kills the daemon, too. With a short one
 * it would never start on a starved node.
 */
const START_TIMEOUT_MS = 20_000;

/** The agent has made sure that this node is the master. The other nodes need not be asked again. */
const ARGS = ['--no-voting', '--yes-do-it'];

/** Starts the maintenance daemon if it is wanted and does not run. */
export async function startMaintenanceDaemon({
  env,
  parameters,
  call,
}: Pick<ActionContext, 'env' | 'parameters' | 'call'>): Promise<Attempt> {
  if (parameters.maintenanceDaemon === 'off' || isMaintenanceDaemonRunning(env)) return DONE;
  // A full monitor needs the rest of its time for Ganeti's daemons.
  const timeoutMs = Math.min(START_TIMEOUT_MS, call.timeoutMs / 4);
  const outcome = await env.run({ program: 'ganeti-maintd', args: ARGS, timeoutMs });
  // 11: the role has just moved.
  const isFine = outcome.kind === 'exited' && (outcome.code === 0 || outcome.code === 11);
  return isFine ? DONE : failure(describeOutcome(outcome));
}

/** The daemon ends when its file is gone. Nobody waits for that: a pass does no harm during a switchover. */
export function stopMaintenanceDaemon({ files }: Env): void {
  files.remove(MAINTD_PID_FILE);
}
