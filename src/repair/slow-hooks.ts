// Keeps the slow post hooks of a job that marks a node offline from delaying the failovers from that node.

import type { Env } from '../env/env.ts';
import { findProgramThatSubmittedOpcode } from '../ganeti/job.ts';
import { isOcfAgentJobSource } from '../ganeti/jobs.ts';
import type { LuxiCall } from '../ganeti/luxi.ts';
import { withoutDependencies } from '../ganeti/opcodes.ts';
import { listJobDependencies, type UnfinishedJobWithOpcodes } from '../ganeti/open-jobs.ts';
import type { RunningHook } from '../ganeti/running-hooks.ts';
import { cancelOrKillBlockingJob, submitJob } from '../permissions/jobs.ts';
import { attributeActionToFailedNodes, type PermissionContext } from '../permissions/rules/table.ts';
import { Reason } from '../problems/codes.ts';
import { advise } from '../problems/remedy.ts';
import type { LogEvent } from '../state/event-log.ts';
import { logAndStoreOneTimeProblem } from '../state/problems.ts';
import { logEvents } from './log.ts';

/** A job that has marked a node offline, and the post hook for which it still waits. */
interface JobInHooks {
  readonly id: number;
  readonly node: string;
  readonly hook: RunningHook;
}

/**
 * Kills a job that has marked a dead node offline, but still holds that node's lock while its post hooks run.
 *
 * The hooks keep running, but Ganeti fails all jobs that depend on the killed one. This function resubmits
 * those that came from our resource agents, and the next repair pass resubmits the failovers.
 *
 * @returns Whether the job was killed.
 * @throws LuxiError
 */
export async function killMarkOfflineJobInPostHooks(
  call: LuxiCall,
  env: Env,
  permissionContext: PermissionContext,
  { id, node, hook }: JobInHooks,
  unfinishedJobs: readonly UnfinishedJobWithOpcodes[],
): Promise<boolean> {
  const contextForNode = attributeActionToFailedNodes(permissionContext, node);
  const { done } = await cancelOrKillBlockingJob(call, env, contextForNode, id, 'kill');
  if (!done) return false;

  // Log the killed job as a success: it has marked the node offline, although Ganeti lists it as failed.
  // ganeti-ha would otherwise report a failure and submit the job again.
  const text = `${node} is offline, but the hook ${hook.path} held up its failovers. Job ${id} was ended, and the hook goes on`;
  const log = (event: LogEvent): void => logEvents(env, 'maintd', [event]);
  log({ event: 'job-ended', node, job: id, what: 'offline', outcome: 'success', text });
  const remedy = advise('Make that hook faster.');
  logAndStoreOneTimeProblem(env, { code: Reason.jobAborted, topic: `job-${id}`, job: id, text, remedy });

  const dependentAgentJobs = unfinishedJobs
    .filter((job) => listJobDependencies(job).includes(id))
    .filter((job) => job.ops.every((op) => isOcfAgentJobSource(findProgramThatSubmittedOpcode(op))));
  for (const job of dependentAgentJobs) {
    const resubmitted = await submitJob(call, env, contextForNode, withoutDependencies(job.ops));
    const isPowerOff = job.ops[0]?.OP_ID === 'OP_OOB_COMMAND';
    if (resubmitted.kind !== 'submitted' || !isPowerOff) continue;

    const successor = `it follows as job ${resubmitted.job}`;
    log({ event: 'job-ended', node, job: job.id, what: 'poweroff', outcome: 'gone', text: successor });
    log({ event: 'power-submitted', node, job: resubmitted.job, power: 'poweroff' });
  }
  return true;
}
