// Submits, cancels and kills Ganeti's jobs, and changes the job queue.

import * as v from 'valibot';
import type { Env, Files } from '../../env/env.ts';
import { errorMessageOf } from '../../env/format.ts';
import { GANETI_RUN_DIR } from '../../env/paths.ts';
import { readFileOrEmpty } from '../../env/process.ts';
import { waitForJobs } from '../job-wait.ts';
import {
  type JobOutcome,
  type JobSubmissionResult,
  listStartedJobs,
  queryJobOutcomes,
  readJobFile,
} from '../jobs.ts';
import { asList } from '../json.ts';
import { type LuxiCall, LuxiError, parseAnswer } from '../luxi.ts';
import { delay, type Opcode } from '../opcodes.ts';

const JOB_ID = v.pipe(v.number(), v.integer(), v.minValue(0));

/**
 * Sends one job to luxid, and returns its ID. Code outside `permissions/` must use `submitJob` instead, which
 * first checks that ganeti-ha is allowed to make the change. Throws LuxiError.
 */
export async function sendJob(call: LuxiCall, ops: readonly Opcode[]): Promise<number> {
  return parseAnswer('SubmitJob', JOB_ID, await call('SubmitJob', [ops]));
}

const SUBMISSIONS = v.array(
  v.union([v.tuple([v.literal(true), JOB_ID]), v.tuple([v.literal(false), v.string()])]),
);

/**
 * Sends several jobs in one request, and returns their results in order. luxid can refuse each job
 * separately.
 *
 * @throws LuxiError, but never with the reason `rejected`.
 */
export async function sendJobs(
  call: LuxiCall,
  jobs: readonly (readonly Opcode[])[],
): Promise<readonly JobSubmissionResult[]> {
  if (jobs.length === 0) return [];

  try {
    const answer = parseAnswer('SubmitManyJobs', SUBMISSIONS, await call('SubmitManyJobs', [jobs]));
    return jobs.map((_, index) => {
      const [isAccepted, result] = answer[index] ?? [false, 'luxid did not answer for this job'];
      return isAccepted ? { kind: 'submitted', job: result } : { kind: 'refused', text: result };
    });
  } catch (error) {
    if (!(error instanceof LuxiError) || error.reason !== 'rejected') throw error;
    if (jobs.length === 1) return [{ kind: 'refused', text: error.message }];
  }

  // luxid rejects a whole request for one bad job. Send the jobs one by one, so that it accepts the good ones.
  const results: JobSubmissionResult[] = [];
  for (const job of jobs) {
    const resultsOfJob = await sendJobs(call, [job]);
    results.push(...resultsOfJob);
  }
  return results;
}

/**
 * Cancels a job that is queued, or waits for a lock. An opcode that runs is never interrupted. Returns
 * whether the job was cancelled, and a message. Throws LuxiError.
 */
export async function cancelJob(
  call: LuxiCall,
  env: Pick<Env, 'files' | 'host'>,
  id: number,
): Promise<{ readonly done: boolean; readonly message: string }> {
  const wasKilled = await killJobIfWaitingForLock(call, env, id);
  if (wasKilled) return { done: true, message: `Job ${id} canceled` };

  const answer = await call('CancelJob', [id, false]).catch((error: unknown) => {
    if (!(error instanceof LuxiError) || error.reason !== 'rejected') throw error;
    return [false, error.message];
  });

  const [isCanceled, message] = asList(answer);
  return { done: isCanceled === true, message: String(message) };
}

/**
 * Kills a job if it is waiting for a lock. Returns whether the job was killed. Throws LuxiError.
 *
 * A normal cancel takes effect only when the lock request times out, after up to 75 s. If the job gets the
 * lock before then, its opcode runs anyway (lib/jqueue/exec.py).
 */
export async function killJobIfWaitingForLock(
  call: LuxiCall,
  { files, host }: Pick<Env, 'files' | 'host'>,
  id: number,
): Promise<boolean> {
  const readWaitingPid = (): number | undefined => {
    const job = readJobFile(files, id);
    return job?.ops.some(({ status }) => status === 'waiting') ? (job.process_id ?? undefined) : undefined;
  };

  const pid = readWaitingPid();
  if (pid === undefined) return false;
  // Verify that the PID belongs to this job. The job file may come from another master, or the PID may have
  // been reused.
  if (!isProcessOfJob(files, pid, id)) return false;

  // A job writes `running` into its file before an opcode does anything. Suspending the process while the
  // file is read again keeps the opcode from starting between the check and the kill.
  const isSuspended = host.signal(pid, 'SIGSTOP');
  if (!isSuspended) return false;

  const isWaiting = readWaitingPid() === pid;
  host.signal(pid, isWaiting ? 'SIGKILL' : 'SIGCONT');
  if (isWaiting) await killJob(call, id);
  return isWaiting;
}

function isProcessOfJob(files: Files, pid: number, id: number): boolean {
  return readFileOrEmpty({ files }, `/proc/${pid}/cmdline`).includes(`/jqueue/exec.py\0${id}\0`);
}

/**
 * Kills the Ganeti jobs on this host. Removes their livelock files, so that the new master sees them as dead.
 *
 * Jobs ignore SIGTERM and outlive luxid, and the new master does not know their locks. For example, a
 * surviving export would restart its guest on the old node, without running any hook (lib/cmdlib/backup.py).
 * By then, the guest may be running on another node.
 */
export function killLocalJobs({ files, host }: Pick<Env, 'files' | 'host'>): void {
  for (const id of listStartedJobs(files)) {
    const { process_id: pid, livelock } = readJobFile(files, id) ?? {};
    if (typeof pid !== 'number') continue;

    if (isProcessOfJob(files, pid, id)) {
      const wasKilled = host.signal(pid, 'SIGKILL');
      if (!wasKilled) continue;
    }

    const name = /job_\w+$/.exec(livelock ?? '')?.[0];
    if (name !== undefined) files.remove(`${GANETI_RUN_DIR}/livelocks/${name}`);
  }
}

/**
 * Asks luxid to kill a job, which may leave the job's work half done. Throws LuxiError.
 *
 * This also clears a job whose process has already died (JQueue.hs, cancelJob). Otherwise such a job stays
 * `running` and keeps its locks for up to 307 s (luxidJobqueuePollInterval).
 */
export async function killJob(call: LuxiCall, id: number): Promise<void> {
  await call('CancelJob', [id, true]);
}

/**
 * Drains or undrains the job queue. A drained queue accepts no new jobs, but still runs the queued ones.
 *
 * The drain flag is an empty file on all master candidates (Query/Server.hs, SetDrainFlag).
 *
 * @throws LuxiError. Undraining a queue that is not drained is an error too.
 */
export async function setQueueDrained(call: LuxiCall, isDrained: boolean): Promise<void> {
  await call('SetDrainFlag', [isDrained]);
}

/** How long the no-op job that tests the queue sleeps. The value is not 0, because Ganeti refuses that. */
const TRIAL_SECONDS = 0.001;

/**
 * Runs a job that does nothing, and returns how far it got within `timeoutMs`. It leaves nothing in the
 * queue, unless luxid refuses to cancel or archive it. Throws LuxiError.
 */
export async function runNoOpTestJob(call: LuxiCall, env: Env, timeoutMs: number): Promise<JobOutcome> {
  const why = { source: 'gnt-ha-check', text: 'shows that jobs start', nowMs: env.clock.now() };
  const id = await sendJob(call, [delay(TRIAL_SECONDS, why)]);

  const wait = { until: 'all', pollMs: 200, timeoutMs } as const;
  const outcomes = await waitForJobs(env.clock, (ids) => queryJobOutcomes(call, ids), [id], wait);
  const outcome = outcomes.get(id) ?? { kind: 'gone' };

  try {
    if (outcome.kind === 'unfinished') await cancelJob(call, env, id);
    await call('ArchiveJob', [id]);
  } catch (error) {
    // Only log a failure to cancel or archive the test job. A broken queue may refuse both, and the caller
    // still needs the job's outcome.
    env.log('warning', `job ${id} stays in the queue: ${errorMessageOf(error)}`);
  }

  return outcome;
}

/** A job filter that holds all jobs with the opcode `opId` in the queue. */
export interface PausingJobFilter {
  readonly id: string;
  readonly opId: string;
  /** Ganeti's reason trail. */
  readonly reason: readonly unknown[];
}

/** Adds or replaces a filter that keeps new jobs with one opcode in the queue. Throws LuxiError. */
export async function addPausingJobFilter(
  call: LuxiCall,
  { id, opId, reason }: PausingJobFilter,
): Promise<void> {
  await call('ReplaceFilter', [id, 0, [['opcode', ['=', 'OP_ID', opId]]], 'PAUSE', reason]);
}

/** Deletes a job filter. Throws LuxiError. */
export async function deleteFilter(call: LuxiCall, id: string): Promise<void> {
  await call('DeleteFilter', [id]);
}
