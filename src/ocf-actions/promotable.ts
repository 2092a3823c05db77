// The actions start, stop, promote and demote of `ganeti-master-promotable`.

import { checkIfMasterIsSelf, detectGanetiInstallState } from '../cluster/self.ts';
import { errorStackOf } from '../env/format.ts';
import { DRAIN_FLAG_FILE } from '../ganeti/jobs.ts';
import { readClusterTags } from '../ganeti/ssconf.ts';
import { gatherRoleFactsAndDecide } from '../master/observe.ts';
import {
  deleteSwitchoverRecord,
  drainAndAwaitJobs,
  hasBegunSwitchover,
  recordSwitchoverStart,
  undrainAfterFailedPromote,
  undrainIfSwitchoverTimedOut,
} from '../master/planned-move.ts';
import {
  deleteDrainRecord,
  findNodesWithAdminQueueDrain,
  readQueueDrainRecord,
  restoreAdminQueueDrain,
  undrainQueue,
  writeDrainRecord,
} from '../master/queue-drain.ts';
import { describeIdentityLookupFailure } from '../master/rules/start.ts';
import { decideOwnMasterStatus } from '../master/rules/status.ts';
import {
  ensureOwnPromotedScore,
  readCachedPromotionScore,
  removeOwnPromotionScore,
  updatePromotionScoreNow,
} from '../master/score.ts';
import { limitEnvToDeadline, startDeadline } from '../ocf/deadline.ts';
import { failForInaccessibleStateFile } from '../ocf/local-file-problems.ts';
import { warnIfFailed } from '../ocf/log.ts';
import {
  type ActionResult,
  actionFailure,
  failForMissingGaneti,
  SUCCESS,
  toActionFailure,
} from '../ocf/result.ts';
import type { ActionContext } from '../ocf/run-agent.ts';
import { isForbiddenByObserveMode } from '../permissions/rules/table.ts';
import { Reason } from '../problems/codes.ts';
import {
  isPromotableStarted,
  markMasterSteppedDown,
  markPromotableStarted,
  markPromotableStopped,
} from '../state/run-state.ts';
import { stop as stopOfMaster } from './master-stop.ts';
import { reportStopStateWriteFailure } from './publish.ts';

/**
 * Starts this clone instance as unpromoted, and sets a promotion score if the node is a master candidate.
 *
 * Even Ganeti's current master must start unpromoted, so its state is recorded as `stepped-down`. Its master
 * daemons keep running, ready for a later promote.
 */
export async function start(context: ActionContext): Promise<ActionResult> {
  const { env, simulations } = context;
  const simulated = simulations.active('start-fails');
  if (simulated !== undefined) return actionFailure(Reason.simulated, simulated);
  if (detectGanetiInstallState(env) === 'not-installed') {
    return failForMissingGaneti('the resource was not started');
  }

  const role = await gatherRoleFactsAndDecide(context, (facts) => decideOwnMasterStatus(facts, true));
  if (!('me' in role)) {
    return toActionFailure(describeIdentityLookupFailure(role, 'the resource was not started'));
  }

  // Record the state `stepped-down` only if this node may really be the master. On a replaced master, that
  // state would keep `ganeti-node` from reporting the stale ssconf.
  if (role.kind === 'other') {
    deleteDrainRecord(env);
  } else if (role.kind !== 'stale') {
    const steppedDown = markMasterSteppedDown(env);
    if (steppedDown.kind === 'failed') return failForInaccessibleStateFile('write', steppedDown.message);

    // An interrupted switchover may have left the queue drained, for example after a power failure of all
    // hosts.
    const undrained = await undrainQueue(context);
    if (undrained.kind === 'failed') {
      env.log('info', `GNH115 the queue may still be drained, the monitor tries again: ${undrained.message}`);
    }
  }

  // A promote that was killed may have left the previous master's queue drained. Undrain it if no monitor
  // has.
  if (hasBegunSwitchover(env)) await undrainIfSwitchoverTimedOut(context);

  const active = markPromotableStarted(env);
  if (active.kind === 'failed') return failForInaccessibleStateFile('write', active.message);

  await updatePromotionScoreNow(context);
  return SUCCESS;
}

/** The time allowed for deleting the promotion score in a stop, which should take at most 1 s in all. */
const SCORE_TIMEOUT_MS = 400;

/**
 * The time allowed for undraining the job queue in `stop`. A stop should normally take at most 1 s, but a
 * queue left drained would reject every job. The full time is needed only if luxid hangs or waits for a dead
 * candidate.
 */
const STOP_UNDRAIN_TIMEOUT_MS = 3_000;

/**
 * Stops this clone instance: gives up the master role if necessary, and deletes the promotion score.
 *
 * Also undrains a job queue that `demote` drained, because no later monitor here could. If this node is going
 * to standby or shutting down and has a successor, the successor's failover undrains it instead.
 */
export async function stop(context: ActionContext): Promise<ActionResult> {
  const { env, call } = context;
  const deadline = startDeadline(env.clock, call.timeoutMs);

  const mayHaveScore = isPromotableStarted(env) || readCachedPromotionScore(env) !== undefined;
  const [result] = await Promise.all([
    stopOfMaster(context),
    mayHaveScore ? removeOwnPromotionScore(context, SCORE_TIMEOUT_MS) : undefined,
  ]);
  if (result.code !== 0) return result;

  const inactive = markPromotableStopped(env);
  if (inactive.kind === 'failed') reportStopStateWriteFailure(env, inactive.message);

  if (readQueueDrainRecord(env)?.leaving === false) {
    await undrainOrWarn({ ...context, env: limitEnvToDeadline(env, deadline) }, STOP_UNDRAIN_TIMEOUT_MS);
  }
  return result;
}

async function undrainOrWarn(context: ActionContext, timeoutMs: number): Promise<void> {
  const result = await undrainQueue(context, timeoutMs);
  if (result.kind !== 'nothing') warnIfFailed(context.env, result, 'GNH115 the queue is still drained: ');
}

const UNDRAIN_TIMEOUT_MS = 2_000;

/**
 * Takes the master role like the start of `ganeti-master`, then undrains the queue that a switchover drained.
 */
export async function promote(context: ActionContext): Promise<ActionResult> {
  const { env } = context;
  const isMaster = (await checkIfMasterIsSelf(context)) === 'ours';

  // If this node is still master, undrain the queue first, because starting the master role may submit jobs.
  if (isMaster) await undrainQueue(context, UNDRAIN_TIMEOUT_MS);

  const adminDrains = isMaster ? [] : await findNodesWithAdminQueueDrain(context);
  if (!isMaster) {
    recordSwitchoverStart(env);
    if (adminDrains.length === 0) recordUnfinishedFailover(context);
  }

  const { start: startOfMaster } = await import('./master.ts');
  const result = await startOfMaster(context);

  // Even a failed start may have moved the role, so check who is master now.
  const owner = await checkIfMasterIsSelf(context);
  if (owner === 'another') deleteDrainRecord(env);
  if (owner === 'ours') await undrainOrWarn(context, UNDRAIN_TIMEOUT_MS);

  if (result.code !== 0) {
    await undrainAfterFailedPromote(context);
    return result;
  }

  deleteSwitchoverRecord(env);
  await restoreAdminQueueDrain(context, adminDrains);
  warnIfFailed(env, markPromotableStarted(env), 'GNH008 run state not written: ');
  await ensureOwnPromotedScore(context);
  return result;
}

/**
 * Records that a failover starts while the queue is drained. Ganeti's failover undrains the queue on the new
 * master at its end (lib/bootstrap.py:1107). If it is interrupted before that, the next promote or monitor
 * finds this record and undrains the queue.
 */
function recordUnfinishedFailover({ env }: ActionContext): void {
  if (env.files.stat(DRAIN_FLAG_FILE).kind !== 'file') return;
  if (readQueueDrainRecord(env) !== undefined) return;

  const marked = writeDrainRecord(env, { why: 'failover', leaving: false });
  warnIfFailed(env, marked, 'GNH115 the start of the failover could not be recorded: ');
}

/**
 * The part of demote's timeout that is reserved for stepping down after the wait for jobs. Without quorum,
 * stepping down includes stopping the master daemons.
 */
const RESERVE_MS = 20_000;

/**
 * Steps down as master for a switchover. First it drains the job queue, and waits for running jobs until
 * shortly before this call's timeout. The queue stays drained until the failover on the next master undrains
 * it. If no failover comes, the monitor on this node undrains it.
 */
export async function demote(context: ActionContext): Promise<ActionResult> {
  const { env, call } = context;
  const deadline = startDeadline(env.clock, call.timeoutMs, RESERVE_MS);

  let result: ActionResult | undefined;
  try {
    if (!isForbiddenByObserveMode(readClusterTags(env.files), 'move-master-role')) {
      await runOptionalStep(context, () => drainAndAwaitJobs(context, deadline));
    }
    result = await stopOfMaster(context);
  } finally {
    // If this node could not step down, it remains master and must accept jobs again.
    if (result === undefined || result.code !== 0) {
      await runOptionalStep(context, () => undrainQueue(context));
    }
  }

  if (result.code === 0) await runOptionalStep(context, () => updatePromotionScoreNow(context));
  return result;
}

/** Runs a nonessential part of demote, and only logs an exception, so that this node still steps down. */
async function runOptionalStep({ env }: ActionContext, step: () => Promise<unknown>): Promise<void> {
  try {
    await step();
  } catch (error) {
    env.log('error', `GNH011 internal error in demote: ${errorStackOf(error)}`);
  }
}
