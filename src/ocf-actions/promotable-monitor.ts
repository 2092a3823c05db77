// The monitor of `ganeti-master-promotable`. It runs often, so it loads other modules only when needed.

import { checkIfMasterIsSelf } from '../cluster/self.ts';
import { QUEUE_DRAINED_FILE, SWITCHOVER_BEGUN_FILE } from '../env/paths.ts';
import { ensureOwnPromotedScore, updatePromotionScoreIfDue } from '../master/score.ts';
import { type ActionResult, ExitCode } from '../ocf/result.ts';
import type { ActionContext } from '../ocf/run-agent.ts';
import { Reason } from '../problems/codes.ts';
import { isPromotableStarted, markPromotableStarted, readMasterRoleRunState } from '../state/run-state.ts';
import { monitor as monitorMaster } from './master-monitor.ts';

/**
 * Reports whether this clone instance is promoted, unpromoted or stopped. It is promoted if this node has the
 * master role. Otherwise the agent's state file tells whether it is started.
 *
 * A recurring monitor also updates the promotion score, and undrains the job queue after an interrupted
 * switchover.
 */
export async function monitor(context: ActionContext): Promise<ActionResult> {
  const { env, call, simulations } = context;
  const isRecurring = !call.probe;
  const state = readMasterRoleRunState(env);
  const owner = await checkIfMasterIsSelf(context);
  const isFailureSimulated = simulations.active('monitor-fails') !== undefined;

  if (isRecurring && !isFailureSimulated) {
    const hasOtherMaster = owner === 'another';
    const isFollower = hasOtherMaster && state !== 'started';
    const isDemoted = owner === 'ours' && state === 'stepped-down';
    if ((isFollower || isDemoted) && isPromotableStarted(env)) {
      return await answerUnpromoted(context, hasOtherMaster);
    }

    const wasMovedManually = hasOtherMaster && state === 'started';
    if (wasMovedManually) {
      const { followManualFailover } = await import('../master/manual-failover.ts');
      return await followManualFailover(context);
    }
  }

  // Determine whether this instance was already promoted before calling `monitorMaster`, which records the
  // master role as started whenever it finds it running.
  const isPromoted = isRecurring && state === 'started' && owner === 'ours';
  const result = await monitorMaster(context);
  return await toPromotableResult(context, result, isPromoted);
}

async function answerUnpromoted(context: ActionContext, hasOtherMaster: boolean): Promise<ActionResult> {
  if (hasDrainRecord(context)) {
    const { endDrainAfterSwitchover } = await import('../master/queue-drain.ts');
    await endDrainAfterSwitchover(context, hasOtherMaster);
  }

  if (context.env.files.stat(SWITCHOVER_BEGUN_FILE).kind === 'file') {
    const { undrainIfSwitchoverTimedOut } = await import('../master/planned-move.ts');
    await undrainIfSwitchoverTimedOut(context);
  }

  await updatePromotionScoreIfDue(context);
  return { code: ExitCode.success };
}

/**
 * Translates the result of `ganeti-master` into the exit codes of a promotable resource.
 *
 * @param isPromoted Whether this node certainly has the master role.
 */
async function toPromotableResult(
  context: ActionContext,
  result: ActionResult,
  isPromoted: boolean,
): Promise<ActionResult> {
  const { env, call } = context;

  switch (result.code) {
    case ExitCode.success:
    case ExitCode.degraded: {
      if (!isPromotableStarted(env)) markPromotableStarted(env);
      // Even a probe publishes the score, because Pacemaker demotes a promoted instance that has none.
      await ensureOwnPromotedScore(context);
      return await undrainThenAnswer(context, result);
    }
    case ExitCode.generic:
      return isPromoted ? { ...result, code: ExitCode.failedPromoted } : result;
    case ExitCode.notRunning:
      if (!isPromotableStarted(env)) return result;
      if (!call.probe) await updatePromotionScoreIfDue(context);
      return { ...result, code: ExitCode.success };
    default:
      return result;
  }
}

/**
 * Undrains the job queue if this agent drained it, and returns the monitor's result for a promoted instance.
 * If `found` is degraded because of that drain, a successful undrain clears the warning.
 */
async function undrainThenAnswer(context: ActionContext, found: ActionResult): Promise<ActionResult> {
  const mayUndrain = !context.call.probe && hasDrainRecord(context);
  const drain = mayUndrain ? await import('../master/queue-drain.ts') : undefined;
  const undrained = await drain?.undrainQueue(context);

  const { reason } = found;
  if (found.code === ExitCode.degraded && reason !== undefined) {
    const isOver = undrained?.kind === 'done' && reason.code === Reason.queueDrained;
    return isOver ? { code: ExitCode.runningPromoted } : { code: ExitCode.degradedPromoted, reason };
  }

  if (undrained?.kind !== 'failed') return { ...found, code: ExitCode.runningPromoted };
  return {
    code: ExitCode.degradedPromoted,
    reason: {
      code: Reason.queueDrained,
      text: `A switchover drained the job queue, and it cannot be undrained (${undrained.message}); Ganeti accepts no jobs.`,
    },
  };
}

function hasDrainRecord({ env }: ActionContext): boolean {
  return env.files.stat(QUEUE_DRAINED_FILE).kind === 'file';
}
