// The stop of `ganeti-master`: this node steps down, and stops its master daemons if it must.

import { invalidateNodePassCache } from '../cluster/node-pass-cache.ts';
import { stopMaintenanceDaemon } from '../master/maintd.ts';
import { gatherRoleFactsAndDecide } from '../master/observe.ts';
import { decideStop, decideStopWithoutQuorum } from '../master/rules/stop.ts';
import { applyMasterStopAction } from '../master/stop-daemons.ts';
import { startDeadline } from '../ocf/deadline.ts';
import { type ActionResult, actionFailure, SUCCESS } from '../ocf/result.ts';
import type { ActionContext } from '../ocf/run-agent.ts';
import { readPermissionContextFromTags } from '../permissions/guard.ts';
import { findPermissionRefusal } from '../permissions/rules/table.ts';
import { Reason } from '../problems/codes.ts';
import { appendEvents } from '../state/event-log.ts';
import { markMasterSteppedDown, readMasterRoleRunState } from '../state/run-state.ts';
import { reportStopStateWriteFailure } from './publish.ts';

/**
 * Steps down as master, and stops the master daemons if leaving them running risks a split brain. Succeeds in
 * every state of the host, because Pacemaker fences a node after a failed stop.
 */
export async function stop(context: ActionContext): Promise<ActionResult> {
  const { env, call, simulations } = context;
  const deadline = startDeadline(env.clock, call.timeoutMs);
  const simulated = simulations.active('stop-fails');
  if (simulated !== undefined) return actionFailure(Reason.simulated, simulated);

  stopMaintenanceDaemon(env);

  // Record the step-down first, before anything that can fail. `markMasterSteppedDown` works even on a full disk.
  const stateBefore = readMasterRoleRunState(env);
  const steppedDown = markMasterSteppedDown(env);
  if (steppedDown.kind === 'failed') reportStopStateWriteFailure(env, steppedDown.message);
  invalidateNodePassCache(env);

  const actions = await gatherRoleFactsAndDecide(context, (facts) => decideStop(facts, stateBefore));
  const logStepDown = (text: string): void => {
    if (stateBefore === 'started') appendEvents(env, 'master-stop', [{ event: 'master-stepped-down', text }]);
  };

  // If all master daemons are to be stopped, log the step-down first: a node without quorum may be fenced
  // before they have exited.
  const fullStop = actions.find(({ parts }) => parts === 'all');
  if (fullStop !== undefined) logStepDown(fullStop.because);

  let outcome = '';
  for (const action of actions) {
    outcome = await applyMasterStopAction(
      context,
      readPermissionContextFromTags(env),
      action,
      deadline.remainingMs(),
    );
  }

  if (fullStop === undefined) {
    // Log why the master daemons keep running: either stopping them is forbidden, as in observe mode, or this
    // partition has quorum.
    const refusal = findPermissionRefusal(readPermissionContextFromTags(env), 'control-master-daemons');
    const because = refusal?.text ?? 'this partition has quorum';
    logStepDown(`${because}; ${outcome || 'the daemons run until the next failover stops them'}`);
  }

  return SUCCESS;
}

/** Stops the master daemons on an isolated node where Pacemaker sees no master role to stop. */
export async function stopMasterWithoutQuorum(context: ActionContext): Promise<void> {
  const { env, call } = context;
  const actions = await gatherRoleFactsAndDecide(context, decideStopWithoutQuorum);

  for (const action of actions) {
    await applyMasterStopAction(
      context,
      readPermissionContextFromTags(env),
      action,
      startDeadline(env.clock, call.timeoutMs).remainingMs(),
    );
  }
}
