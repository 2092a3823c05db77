// Stops master daemons and removes the master IP on this node.

import type { Env } from '../env/env.ts';
import { MAINTD_PID_FILE } from '../env/paths.ts';
import { type DaemonResult, stopDaemon } from '../ganeti/daemons.ts';
import {
  deactivateMasterIp,
  endStartingDaemons,
  stopLeftoverMasterDaemons,
  stopMasterDaemons,
} from '../ganeti/master-daemons.ts';
import type { ActionContext } from '../ocf/run-agent.ts';
import { describeOutcome } from '../pacemaker/tools.ts';
import { isMaintenanceDaemonRunning } from '../state/run-state.ts';
import type { StopAction } from './rules/role.ts';

/**
 * Longest wait for master daemons that are still starting. After they are stopped, Ganeti's init script still runs
 * for about 3 s.
 */
const STOP_STARTING_TIMEOUT_MS = 15_000;

/** For a caller without a deadline of its own. */
const STOP_TIMEOUT_MS = 20_000;

/**
 * Stops master daemons on this node. A failure is only logged, because Pacemaker fences a node after a failed stop.
 * Returns what was done, or what failed. That is empty if nothing ran.
 */
export async function applyStop(
  context: ActionContext,
  { parts, because }: StopAction,
  budgetMs = STOP_TIMEOUT_MS,
): Promise<string> {
  const { env } = context;
  if (parts === 'all') env.log('warning', `stopping the master daemons and the master IP: ${because}`);
  const result = await stopParts(context, parts, budgetMs);
  if (result.kind === 'failed') {
    if (parts === 'ip') env.log('warning', `this node has the master IP, but ${because}: ${result.message}`);
    else env.log('error', `GNH117 master daemons not all stopped: ${result.message}`);
    return result.message;
  }
  if (parts !== 'all' && result.how !== '') env.log('warning', `${result.how}: ${because}`);
  return result.how;
}

function stopParts(
  { env, parameters }: ActionContext,
  parts: StopAction['parts'],
  budgetMs: number,
): Promise<DaemonResult> {
  switch (parts) {
    case 'all':
      return stopMasterDaemons(env, parameters, budgetMs);
    case 'daemons':
      return stopLeftoverMasterDaemons(env, parameters.runDir, budgetMs);
    case 'starting':
      return endStartingDaemons(env, parameters.runDir, Math.min(STOP_STARTING_TIMEOUT_MS, budgetMs / 2));
    case 'rapi':
      return stopDaemon(env, parameters.runDir, 'ganeti-rapi');
    case 'ip':
      return deactivateMasterIp(env, parameters.dataDir);
    default:
      return parts satisfies never;
  }
}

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
  if (parameters.maintenanceDaemon === 'off' || isMaintenanceDaemonRunning(env)) return undefined;
  // A full monitor needs the rest of its time for Ganeti's daemons.
  const timeoutMs = Math.min(START_TIMEOUT_MS, call.timeoutMs / 4);
  const outcome = await env.run({ program: 'ganeti-maintd', args: ARGS, timeoutMs });
  // 11: the role has just moved.
  const isFine = outcome.kind === 'exited' && (outcome.code === 0 || outcome.code === 11);
  return isFine ? undefined : describeOutcome(outcome);
}

/** The daemon ends when its file is gone. Nobody waits for that: a pass does no harm during a switchover. */
export function stopMaintenanceDaemon({ files }: Env): void {
  files.remove(MAINTD_PID_FILE);
}
