import type { Env } from '../env/env.ts';
import { MAINTENANCE_DAEMON } from '../env/paths.ts';
import type { ActionContext } from '../ocf/run-agent.ts';
import { describeOutcome } from '../pacemaker/tools.ts';
import { isMaintenanceDaemonAlive } from '../state/run-state.ts';

/**
 * The program returns as soon as the daemon runs in the background. A timeout kills the daemon, too. With a short one
 * it would never start on a starved node.
 */
const START_TIMEOUT_MS = 20_000;

/** The agent has made sure that this node is the master. The other nodes need not be asked again. */
const ARGS = ['--no-voting', '--yes-do-it'];

/** Starts the maintenance daemon if it is wanted and does not run. Returns why it cannot start, or undefined. */
export async function startMaintenanceDaemon({
  env,
  parameters,
  call,
}: Pick<ActionContext, 'env' | 'parameters' | 'call'>): Promise<string | undefined> {
  if (parameters.maintenanceDaemon === 'off' || isMaintenanceDaemonAlive(env)) return undefined;
  // A full monitor needs the rest of its time for Ganeti's daemons.
  const timeoutMs = Math.min(START_TIMEOUT_MS, call.timeoutMs / 4);
  const outcome = await env.run({ program: 'ganeti-maintd', args: ARGS, timeoutMs });
  // 11: the role has just moved.
  const isFine = outcome.kind === 'exited' && (outcome.code === 0 || outcome.code === 11);
  return isFine ? undefined : describeOutcome(outcome);
}

/** The daemon ends when its file is gone. Nobody waits for that: a pass does no harm during a switchover. */
export function stopMaintenanceDaemon({ files }: Env): void {
  files.remove(MAINTENANCE_DAEMON);
}
