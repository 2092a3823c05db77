// The stop of `ganeti-master`: this node steps down, and stops its master daemons if it must.

import { forgetUnchanged } from '../cluster/changes.ts';
import { stopMaintenanceDaemon } from '../master/maintd.ts';
import { observeAndDecide } from '../master/observe.ts';
import { decideStop, decideWithoutQuorum } from '../master/rules/stop.ts';
import { applyStop } from '../master/stop-daemons.ts';
import { deadlineIn } from '../ocf/deadline.ts';
import { type ActionResult, actionFailure, SUCCESS } from '../ocf/result.ts';
import type { ActionContext } from '../ocf/run-agent.ts';
import { assessMode } from '../permissions/guard.ts';
import { findRefusal } from '../permissions/rules/table.ts';
import { Reason } from '../problems/codes.ts';
import { appendEvents } from '../state/event-log.ts';
import { markSteppedDown, readRunState } from '../state/run-state.ts';
import { noteUnrecordedStop } from './publish.ts';

/** Steps down as master, in every state of the host. The record comes first, because it works on a full disk. */
export async function stop(context: ActionContext): Promise<ActionResult> {
  const { env, call, simulations } = context;
  const deadline = deadlineIn(env.clock, call.timeoutMs);
  const simulated = simulations.active('stop-fails');
  if (simulated !== undefined) return actionFailure(Reason.simulated, simulated);
  stopMaintenanceDaemon(env);
  const before = readRunState(env);
  const steppedDown = markSteppedDown(env);
  if (steppedDown.kind === 'failed') noteUnrecordedStop(env, steppedDown.message);
  forgetUnchanged(env);
  const actions = await observeAndDecide(context, (snapshot) => decideStop(snapshot, before));
  const record = (text: string): void => {
    if (before === 'started') appendEvents(env, 'master-stop', [{ event: 'master-stepped-down', text }]);
  };
  const why = actions.find(({ parts }) => parts === 'all')?.because;
  // A node without quorum may be fenced before its daemons have ended.
  if (why !== undefined) record(why);
  let done = '';
  for (const action of actions) {
    done = await applyStop(context, assessMode(context.env), action, deadline.left());
  }
  if (why === undefined) {
    // A stop that may not touch the daemons has not asked for the quorum.
    const refusal = findRefusal(assessMode(env), 'control-master-daemons');
    const because = refusal?.text ?? 'this partition has quorum';
    record(`${because}; ${done || 'the daemons run until the next failover stops them'}`);
  }
  return SUCCESS;
}

/** For the node role: stops master daemons on an isolated node where Pacemaker sees no master role to stop. */
export async function stopMasterWithoutQuorum(context: ActionContext): Promise<void> {
  const { env, call } = context;
  for (const action of await observeAndDecide(context, decideWithoutQuorum)) {
    await applyStop(context, assessMode(env), action, deadlineIn(env.clock, call.timeoutMs).left());
  }
}
