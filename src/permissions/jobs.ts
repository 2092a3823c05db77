// The actions that submit or end jobs of Ganeti. The opcodes of a job determine which rows of the table it needs.

import { type Attempt, DONE, type Failure } from '../env/attempt.ts';
import type { Env, Outcome } from '../env/env.ts';
import {
  addPausingFilter,
  cancelJob,
  killIfWaiting,
  killJob,
  type PausingFilter,
  runTrialJob,
  sendJob,
  sendJobs,
} from '../ganeti/changes/jobs.ts';
import type { JobOutcome, Submission } from '../ganeti/jobs.ts';
import { type LuxiCall, LuxiError } from '../ganeti/luxi.ts';
import { type Opcode, withoutDependencies } from '../ganeti/opcodes.ts';
import { ifAllowed } from './guard.ts';
import { findRefusalAt, type Refusal, type Situation, type SituationFor } from './rules/table.ts';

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

function findOpcodeRefusal(nowMs: number, situation: Situation, op: Opcode): Refusal | undefined {
  if (op.OP_ID === 'OP_NODE_SET_PARAMS') {
    if (op.offline === undefined) return findRefusalAt(nowMs, situation, 'drain');
    return findRefusalAt(nowMs, situation, op.offline ? 'mark-offline' : 'readmit');
  }

  if (op.OP_ID === 'OP_INSTANCE_SHUTDOWN') {
    const isOnlyRecorded = op.admin_state_source === 'user';
    return findRefusalAt(nowMs, situation, isOnlyRecorded ? 'housekeeping' : 'stop-instance');
  }

  const action = ACTIONS_BY_OPCODE.get(op.OP_ID);
  return action === undefined
    ? { kind: 'purpose', text: `the table of permissions has no row for ${op.OP_ID}` }
    : findRefusalAt(nowMs, situation, action);
}

export interface GuardedJob {
  readonly situation: Situation;
  readonly ops: readonly Opcode[];
}

function refuseJob({ clock }: Pick<Env, 'clock'>, { situation, ops }: GuardedJob): Submission | undefined {
  const refusal = ops.map((op) => findOpcodeRefusal(clock.monotonic(), situation, op)).find(Boolean);
  return refusal && { kind: 'refused', text: refusal.text };
}

/**
 * Submits one job, and does not wait for it. `refused`: by the table or by luxid. Throws any other LuxiError. After
 * `timeout` or `closed` the job may exist, may have ended, or may still appear within 5 s, so search for it before you
 * submit it again.
 */
export async function submitJob(
  call: LuxiCall,
  env: Pick<Env, 'clock'>,
  situation: Situation,
  ops: readonly Opcode[],
): Promise<Submission> {
  try {
    return refuseJob(env, { situation, ops }) ?? { kind: 'submitted', job: await sendJob(call, ops) };
  } catch (error) {
    if (!(error instanceof LuxiError) || error.reason !== 'rejected') throw error;
    return { kind: 'refused', text: error.message };
  }
}

/** Submits the allowed jobs in one call. The results are in the order of `jobs`. Throws as `sendJobs` does. */
export async function submitJobs(
  call: LuxiCall,
  env: Pick<Env, 'clock'>,
  jobs: readonly GuardedJob[],
): Promise<readonly Submission[]> {
  const refused = jobs.map((job) => refuseJob(env, job));
  const allowed = jobs.flatMap(({ ops }, index) => (refused[index] === undefined ? [ops] : []));
  const answers = [...(await sendJobs(call, allowed))];
  return refused.flatMap((refusal) => refusal ?? answers.shift() ?? []);
}

/** Runs `hbal`, which submits its moves itself. */
export function runHbal(
  env: Env,
  situation: SituationFor<'balance'>,
  args: readonly string[],
  timeoutMs: number,
): Promise<Outcome | Failure> {
  return ifAllowed(env, situation, 'balance', () => env.run({ program: 'hbal', args, timeoutMs }));
}

type JobHost = Pick<Env, 'files' | 'host' | 'clock'>;

/**
 * Ends a job that holds up a recovery. `cancel`: unless an opcode runs. `unblock`: only while it waits for a lock.
 * `kill`: also while it runs. `message` says why it was not ended. Throws LuxiError.
 */
export async function endJob(
  call: LuxiCall,
  env: JobHost,
  situation: Situation,
  id: number,
  how: 'cancel' | 'unblock' | 'kill',
): ReturnType<typeof cancelJob> {
  const refusal = findRefusalAt(env.clock.monotonic(), situation, 'end-job');
  if (refusal !== undefined) return { done: false, message: refusal.text };
  if (how === 'cancel') return await cancelJob(call, env, id);
  if (how === 'unblock') {
    return { done: await killIfWaiting(call, env, id), message: 'it does not wait for a lock' };
  }
  await killJob(call, id);
  return { done: true, message: '' };
}

/** Ends a job that waits for a lock, and submits its opcodes again. Returns the new job, if it did. Throws LuxiError. */
export async function postponeJob(
  call: LuxiCall,
  env: JobHost,
  situation: Situation,
  { id, ops }: { readonly id: number; readonly ops: readonly Opcode[] },
): Promise<number | undefined> {
  if (!(await endJob(call, env, situation, id, 'unblock')).done) return undefined;
  return await sendJob(call, withoutDependencies(ops));
}

/** Adds a job filter that keeps new jobs with this opcode in the queue. Throws LuxiError. */
export function holdJobs(
  call: LuxiCall,
  env: Pick<Env, 'clock'>,
  situation: SituationFor<'end-job'>,
  filter: PausingFilter,
): Promise<Attempt> {
  return ifAllowed(env, situation, 'end-job', async () => {
    await addPausingFilter(call, filter);
    return DONE;
  });
}

/** Lets luxid notice that a job has no process any more. Returns whether that was allowed. Throws LuxiError. */
export async function failDeadJob(
  call: LuxiCall,
  env: Pick<Env, 'clock'>,
  situation: Situation,
  id: number,
): Promise<boolean> {
  if (findRefusalAt(env.clock.monotonic(), situation, 'fail-dead-job') !== undefined) return false;
  await killJob(call, id);
  return true;
}

/** Runs the trial job of `gnt-ha check`. Returns undefined if that is not allowed. Throws LuxiError. */
export async function tryQueue(
  call: LuxiCall,
  env: Env,
  situation: SituationFor<'try-queue'>,
  timeoutMs: number,
): Promise<JobOutcome | undefined> {
  const refusal = findRefusalAt(env.clock.monotonic(), situation, 'try-queue');
  return refusal === undefined ? await runTrialJob(call, env, timeoutMs) : undefined;
}
