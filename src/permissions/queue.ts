// The actions that drain Ganeti's job queue, or undo ganeti-ha's changes to that queue.

import { type Attempt, DONE } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { cancelJob, deleteFilter, setQueueDrained } from '../ganeti/changes/jobs.ts';
import { undrainQueueOn } from '../ganeti/changes/noded.ts';
import type { LuxiCall } from '../ganeti/luxi.ts';
import { declareAlwaysAllowed, runIfAllowed } from './guard.ts';
import type { PermissionContextFor } from './rules/table.ts';

/** Drains the queue before the master role moves. Throws LuxiError. */
export function drainForSwitchover(
  call: LuxiCall,
  env: Env,
  permissionContext: PermissionContextFor<'drain-queue'>,
): Promise<Attempt> {
  return runIfAllowed(env, permissionContext, 'drain-queue', async () => {
    await setQueueDrained(call, true);
    return DONE;
  });
}

/** Gives the drain flag the value that it had before a switchover. Throws LuxiError. */
export const restoreQueueDrainFlag = declareAlwaysAllowed('restore-queue', setQueueDrained);

/** Undrains the job queue on another node, where a failed switchover has left it drained. */
export const undoSwitchoverDrainOnNode = declareAlwaysAllowed('restore-queue', undrainQueueOn);

/** Deletes the job filter that `pauseMatchingJobs` has added. Throws LuxiError. */
export const deleteJobPauseFilter = declareAlwaysAllowed('restore-queue', deleteFilter);

/** Cancels a ganeti-ha job that has not begun. Throws LuxiError. */
export const cancelOwnJob = declareAlwaysAllowed('restore-queue', cancelJob);
