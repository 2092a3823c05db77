// The actions that submit or end Ganeti jobs. A job's opcodes determine which permissions it needs.

import { type Attempt, DONE, type Failure } from '../env/attempt.ts';
import type { CommandOutcome, Env } from '../env/env.ts';
import {
  addPausingJobFilter,
  cancelJob,
  killJob,
  killJobIfWaitingForLock,
  type PausingJobFilter,
  runNoOpTestJob,
  sendJob,
  sendJobs,
} from '../ganeti/changes/jobs.ts';
import type { JobOutcome, JobSubmissionResult } from '../ganeti/jobs.ts';
import { type LuxiCall, LuxiError } from '../ganeti/luxi.ts';
import { type Opcode, withoutDependencies } from '../ganeti/opcodes.ts';
import { runIfAllowed } from './guard.ts';
import { HAREP_TAG_PREFIX } from './rules/conditions.ts';
import {
  findPermissionRefusalAtTime,
  type PermissionContext,
  type PermissionContextFor,
  type PermissionRefusal,
} from './rules/table.ts';

const ACTIONS_BY_OPCODE = new Map(
  Object.entries({
    OP_OOB_COMMAND: 'power-job',
    OP_CLUSTER_REDIST_CONF: 'assert-master',
    OP_CLUSTER_ACTIVATE_MASTER_IP: 'assert-master',
    OP_TAGS_SET: 'change-tags',
    OP_TAGS_DEL: 'change-tags',
    OP_TEST_DELAY: 'change-tags',
    OP_INSTANCE_STARTUP: 'start-instance',
    OP_INSTANCE_FAILOVER: 'move-instance',
    OP_INSTANCE_MIGRATE: 'move-instance',
    OP_INSTANCE_MOVE: 'move-instance',
    OP_INSTANCE_SET_PARAMS: 'move-instance',
    OP_INSTANCE_REPLACE_DISKS: 'move-instance',
    OP_INSTANCE_RECREATE_DISKS: 'reinstall-instance',
    OP_INSTANCE_REINSTALL: 'reinstall-instance',
    OP_INSTANCE_ACTIVATE_DISKS: 'connect-mirror',
  } as const),
);

function findOpcodeRefusal(
  nowMs: number,
  permissionContext: PermissionContext,
  op: Opcode,
): PermissionRefusal | undefined {
  if (op.OP_ID === 'OP_NODE_SET_PARAMS') {
    if (op.offline === undefined) return findPermissionRefusalAtTime(nowMs, permissionContext, 'drain');
    return findPermissionRefusalAtTime(nowMs, permissionContext, op.offline ? 'mark-offline' : 'readmit');
  }

  if (op.OP_ID === 'OP_INSTANCE_SHUTDOWN') {
    const isOnlyRecorded = op.admin_state_source === 'user';
    return findPermissionRefusalAtTime(
      nowMs,
      permissionContext,
      isOnlyRecorded ? 'housekeeping' : 'stop-instance',
    );
  }

  const hasHarepTag = Array.isArray(op.tags) && op.tags.some((tag) => tag.startsWith(HAREP_TAG_PREFIX));
  const ofOpcode = ACTIONS_BY_OPCODE.get(op.OP_ID);
  const action = ofOpcode === 'change-tags' && hasHarepTag ? 'record-repair' : ofOpcode;
  return action === undefined
    ? { kind: 'purpose', text: `the table of permissions has no row for ${op.OP_ID}` }
    : findPermissionRefusalAtTime(nowMs, permissionContext, action);
}

/** A Ganeti job to submit, with the cluster state that is needed to check whether the job is allowed. */
export interface JobWithPermissionContext {
  readonly permissionContext: PermissionContext;
  readonly ops: readonly Opcode[];
}

function refuseJob(
  { clock }: Pick<Env, 'clock'>,
  { permissionContext, ops }: JobWithPermissionContext,
): JobSubmissionResult | undefined {
  const refusal = ops.map((op) => findOpcodeRefusal(clock.monotonic(), permissionContext, op)).find(Boolean);
  return refusal && { kind: 'refused', text: refusal.text };
}

/**
 * Submits one job without waiting for it to run.
 *
 * @returns `refused` if the permissions table or luxid rejects the job.
 * @throws LuxiError for other failures. After `timeout` or `closed` the job may exist, may have ended, or may
 * still appear within 5 s, so search for it before submitting it again.
 */
export async function submitJob(
  call: LuxiCall,
  env: Pick<Env, 'clock'>,
  permissionContext: PermissionContext,
  ops: readonly Opcode[],
): Promise<JobSubmissionResult> {
  const refusal = refuseJob(env, { permissionContext, ops });
  if (refusal !== undefined) return refusal;

  try {
    const job = await sendJob(call, ops);
    return { kind: 'submitted', job };
  } catch (error) {
    if (!(error instanceof LuxiError) || error.reason !== 'rejected') throw error;
    return { kind: 'refused', text: error.message };
  }
}

/**
 * Submits the allowed jobs in one call, and returns the results in the order of `jobs`.
 *
 * @throws LuxiError in the same cases as `sendJobs`.
 */
export async function submitJobs(
  call: LuxiCall,
  env: Pick<Env, 'clock'>,
  jobs: readonly JobWithPermissionContext[],
): Promise<readonly JobSubmissionResult[]> {
  const refusals = jobs.map((job) => refuseJob(env, job));
  const allowed = jobs.filter((_, index) => refusals[index] === undefined).map(({ ops }) => ops);
  const answers = [...(await sendJobs(call, allowed))];

  // luxid has answered only for the allowed jobs. Merge its answers with our refusals, in the original order.
  const submissions: JobSubmissionResult[] = [];
  for (const refusal of refusals) {
    const submission = refusal ?? answers.shift();
    if (submission !== undefined) submissions.push(submission);
  }
  return submissions;
}

/** Runs `hbal`, which submits its moves itself. */
export function runHbal(
  env: Env,
  permissionContext: PermissionContextFor<'balance'>,
  args: readonly string[],
  timeoutMs: number,
): Promise<CommandOutcome | Failure> {
  return runIfAllowed(env, permissionContext, 'balance', () => env.run({ program: 'hbal', args, timeoutMs }));
}

type JobHost = Pick<Env, 'files' | 'host' | 'clock'>;

/**
 * Ends a job that holds up a recovery.
 *
 * @param how `cancel` ends the job unless an opcode is running, `unblock` only while it waits for a lock, and
 * `kill` in any state.
 * @returns Whether the job was ended, and if not, a message that says why.
 * @throws LuxiError
 */
export async function cancelOrKillBlockingJob(
  call: LuxiCall,
  env: JobHost,
  permissionContext: PermissionContext,
  id: number,
  how: 'cancel' | 'unblock' | 'kill',
): ReturnType<typeof cancelJob> {
  const refusal = findPermissionRefusalAtTime(env.clock.monotonic(), permissionContext, 'end-job');
  if (refusal !== undefined) return { done: false, message: refusal.text };

  switch (how) {
    case 'cancel':
      return await cancelJob(call, env, id);
    case 'unblock':
      return { done: await killJobIfWaitingForLock(call, env, id), message: 'it does not wait for a lock' };
    case 'kill':
      await killJob(call, id);
      return { done: true, message: '' };
  }
}

/**
 * Ends a job that waits for a lock, and submits its opcodes again.
 *
 * @returns The id of the new job, or undefined if the old one was not ended.
 * @throws LuxiError
 */
export async function requeueJobForLater(
  call: LuxiCall,
  env: JobHost,
  permissionContext: PermissionContext,
  { id, ops }: { readonly id: number; readonly ops: readonly Opcode[] },
): Promise<number | undefined> {
  const ended = await cancelOrKillBlockingJob(call, env, permissionContext, id, 'unblock');
  if (!ended.done) return undefined;

  return await sendJob(call, withoutDependencies(ops));
}

/** Adds a job filter that keeps matching new jobs waiting in the queue. Throws LuxiError. */
export function pauseMatchingJobs(
  call: LuxiCall,
  env: Pick<Env, 'clock'>,
  permissionContext: PermissionContextFor<'end-job'>,
  filter: PausingJobFilter,
): Promise<Attempt> {
  return runIfAllowed(env, permissionContext, 'end-job', async () => {
    await addPausingJobFilter(call, filter);
    return DONE;
  });
}

/**
 * Makes luxid notice that a job's process is gone, so that the job fails.
 *
 * @returns Whether the permissions table allowed the action.
 * @throws LuxiError
 */
export async function markDeadJobAsFailed(
  call: LuxiCall,
  env: Pick<Env, 'clock'>,
  permissionContext: PermissionContext,
  id: number,
): Promise<boolean> {
  const refusal = findPermissionRefusalAtTime(env.clock.monotonic(), permissionContext, 'fail-dead-job');
  if (refusal !== undefined) return false;

  await killJob(call, id);
  return true;
}

/** Runs the trial job of `gnt-ha check`. Returns undefined if that is not allowed. Throws LuxiError. */
export async function submitNoOpTestJob(
  call: LuxiCall,
  env: Env,
  permissionContext: PermissionContextFor<'try-queue'>,
  timeoutMs: number,
): Promise<JobOutcome | undefined> {
  const refusal = findPermissionRefusalAtTime(env.clock.monotonic(), permissionContext, 'try-queue');
  return refusal === undefined ? await runNoOpTestJob(call, env, timeoutMs) : undefined;
}
