// The monitor of `ganeti-master`. It runs often, so it loads other modules only when needed.

import { isFullMode } from '../cluster/rules/pass-settings.ts';
import { identifyMaster } from '../cluster/self.ts';
import { readClusterTags } from '../ganeti/ssconf.ts';
import { boundedEnv, deadlineIn } from '../ocf/deadline.ts';
import { type ActionResult, actionFailure, degraded, SUCCESS } from '../ocf/result.ts';
import type { ActionContext } from '../ocf/run-agent.ts';
import { Reason } from '../problems/codes.ts';
import { findRepeatedRestarts, readDaemonProgress } from '../state/progress.ts';
import { isNoVoting, readRunState } from '../state/run-state.ts';

/** Time kept free for the check of full mode and for the end of this process. A luxid that hangs takes 5 s of it. */
const FULL_CHECK_RESERVE_MS = 7_000;

/**
 * Reports whether this node has the master role. A recurring monitor trusts the run state and ssconf if both name
 * this node. Otherwise, and in a probe, it asks the other nodes. If the answer stays unclear, the result is an error,
 * never 0 (running) or 7 (not running).
 */
export async function monitor(context: ActionContext): Promise<ActionResult> {
  const { env, call, simulations } = context;
  const simulated = simulations.active('monitor-fails');
  if (simulated !== undefined) return actionFailure(Reason.simulated, simulated);
  const state = readRunState(env);
  const isKnownMaster = !call.probe && state === 'started' && (await identifyMaster(context)) === 'ours';
  if (!isKnownMaster) {
    const { examineMasterRole: examine } = await import('./master.ts');
    // Many questions follow, each with its own timeout. If Pacemaker's timeout comes first, the reason is lost.
    const deadline = deadlineIn(env.clock, call.timeoutMs, FULL_CHECK_RESERVE_MS);
    const found = await examine({ ...context, env: boundedEnv(env, deadline) }, state);
    if (found !== 'confirmed') return found;
  }
  if (isNoVoting(env)) await (await import('../master/no-voting.ts')).watchNoVoting(context);
  // A probe changes nothing. The next recurring monitor starts the daemon.
  const repairs = call.probe ? SUCCESS : await watchMaintenanceDaemon(context);
  if (!isFullMode(readClusterTags(env.files), 'master')) return repairs;
  const { checkMasterDaemons } = await import('../cluster/own-daemons.ts');
  const daemons = await checkMasterDaemons(context);
  return daemons === SUCCESS ? repairs : daemons;
}

/** Without this daemon no instance is repaired. If it cannot run here, `ganeti-node` hands the role over. */
async function watchMaintenanceDaemon(context: ActionContext): Promise<ActionResult> {
  const { env } = context;
  const progress = readDaemonProgress(env);
  const failed =
    progress.kind === 'works'
      ? undefined
      : await (await import('../master/maintd.ts')).replaceMaintenanceDaemon(context, progress);
  const problem = failed ?? findRepeatedRestarts(env);
  return problem === undefined ? SUCCESS : degraded(problem);
}
