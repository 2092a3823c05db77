// The monitor of `ganeti-master`. It runs often, so it loads other modules only when needed.

import { isDaemonMonitoringEnabled } from '../cluster/rules/pass-settings.ts';
import { checkIfMasterIsSelf } from '../cluster/self.ts';
import { readClusterTags } from '../ganeti/ssconf.ts';
import { limitEnvToDeadline, startDeadline } from '../ocf/deadline.ts';
import { type ActionResult, actionFailure, degradedResult, SUCCESS } from '../ocf/result.ts';
import type { ActionContext } from '../ocf/run-agent.ts';
import { Reason } from '../problems/codes.ts';
import { findMaintdRestartLoop, readMaintdLiveness } from '../state/daemon-progress.ts';
import { isVotingDisabled, readMasterRoleRunState } from '../state/run-state.ts';

/**
 * The part of the monitor's timeout that is reserved for checking the master daemons and for exiting. The
 * check takes 5 s if luxid hangs.
 */
const FULL_CHECK_RESERVE_MS = 7_000;

/**
 * Reports whether this node has the master role.
 *
 * On an established master, a recurring monitor decides that from local files. In all other cases it asks the
 * other nodes who is master. Inconclusive answers yield an error, never "running" or "not running".
 */
export async function monitor(context: ActionContext): Promise<ActionResult> {
  const { env, call, simulations } = context;
  const simulated = simulations.active('monitor-fails');
  if (simulated !== undefined) return actionFailure(Reason.simulated, simulated);

  const state = readMasterRoleRunState(env);
  const isKnownMaster = !call.probe && state === 'started' && (await checkIfMasterIsSelf(context)) === 'ours';
  if (!isKnownMaster) {
    const { confirmMasterRoleWithPeers } = await import('./master.ts');

    // Put one deadline on all queries. Their separate timeouts could add up to more than the action's
    // timeout, and Pacemaker would then kill the monitor before it reports an exit reason.
    const deadline = startDeadline(env.clock, call.timeoutMs, FULL_CHECK_RESERVE_MS);
    const result = await confirmMasterRoleWithPeers(
      { ...context, env: limitEnvToDeadline(env, deadline) },
      state,
    );
    if (result !== 'confirmed') return result;
  }

  if (isVotingDisabled(env)) {
    const { recheckNoVotingMode } = await import('../master/no-voting.ts');
    await recheckNoVotingMode(context);
  }

  // A probe leaves starting the maintenance daemon to the next recurring monitor.
  const repairs = call.probe ? SUCCESS : await watchMaintenanceDaemon(context);
  if (!isDaemonMonitoringEnabled(readClusterTags(env.files), 'master')) return repairs;

  const { checkMasterDaemons } = await import('../cluster/own-daemons.ts');
  const daemons = await checkMasterDaemons(context);
  return daemons === SUCCESS ? repairs : daemons;
}

/**
 * Restarts the maintenance daemon if it is dead or stuck, because no instance is repaired without it. If the
 * daemon cannot run here at all, `ganeti-node` hands the master role over.
 */
async function watchMaintenanceDaemon(context: ActionContext): Promise<ActionResult> {
  const { env } = context;
  const progress = readMaintdLiveness(env);
  if (progress.kind !== 'works') {
    const { replaceMaintenanceDaemon } = await import('../master/maintd.ts');
    const restartProblem = await replaceMaintenanceDaemon(context, progress);
    if (restartProblem !== undefined) return degradedResult(restartProblem);
  }

  const problem = findMaintdRestartLoop(env);
  return problem === undefined ? SUCCESS : degradedResult(problem);
}
