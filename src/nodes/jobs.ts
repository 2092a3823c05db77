// Follows and cancels the jobs of earlier passes. Also has what all steps need to submit a job.

import type { Env } from '../env/env.ts';
import { timeOfDay } from '../env/format.ts';
import type { EndedOutcome } from '../ganeti/job-wait.ts';
import {
  isAgentSource,
  type JobOutcome,
  oobResults,
  queryJobOutcomes,
  queryOfflineJobs,
  type UnfinishedJob,
} from '../ganeti/jobs.ts';
import type { LuxiCall, LuxiSession } from '../ganeti/luxi.ts';
import type { Opcode } from '../ganeti/opcodes.ts';
import { findBlockingFilter, type JobFilter } from '../ganeti/queries.ts';
import type { Ssconf } from '../ganeti/ssconf.ts';
import type { ActionContext } from '../ocf/run-agent.ts';
import { submitJob } from '../permissions/jobs.ts';
import { cancelOwnJob } from '../permissions/queue.ts';
import type { Situation } from '../permissions/rules/table.ts';
import { Reason } from '../problems/codes.ts';
import type { Problem } from '../problems/problem.ts';
import { advise, type Remedy } from '../problems/remedy.ts';
import type { EventLog } from '../state/event-log.ts';
import { findDecisionsWithoutJob, isOutdated, type PendingJob, pendingJobs } from './rules/jobs.ts';

/** Says which filter stops the offline job of this node, and how to delete the filter. */
export function describeFilter(job: number, node: string, { uuid, action, why }: JobFilter): Problem {
  const reason = why === '' ? '' : ` ("${why}")`;
  const text = `A job filter${reason} with ${action} keeps job ${job} from marking ${node} offline.`;
  return {
    code: Reason.offlineJobFiltered,
    node,
    job,
    text,
    remedy: advise('To delete it', `gnt-filter delete ${uuid}`),
  };
}

/** A pass with its connection to luxid, and the nodes that are members now. */
type JobFollower = PassContext & { readonly call: LuxiCall; readonly members: ReadonlySet<string> };

/**
 * Follows the jobs of earlier passes: logs how they ended and reports failures. Cancels jobs against nodes that are
 * members again. Throws LuxiError.
 */
export async function followJobs(pass: JobFollower): Promise<void> {
  const { call, eventLog, members } = pass;
  const pending = pendingJobs(eventLog.entries());
  if (pending.length === 0) return;
  const outcomes = await queryJobOutcomes(
    call,
    pending.map(({ job }) => job),
  );
  // Newest first. If the offline job is cancelled, Ganeti also ends the power job that depends on it. The power job
  // could then no longer be cancelled, and a false problem would be reported.
  for (const job of pending.toReversed()) {
    const outcome: JobOutcome = outcomes.get(job.job) ?? { kind: 'gone' };
    if (outcome.kind === 'unfinished') {
      if (isOutdated(job, members)) await cancelOutdatedJob(pass, job);
      continue;
    }
    const ended = readJobEnd(job, outcome);
    const filter = await findRejectingFilter(call, job, outcome);
    const rejected = filter === undefined ? {} : { filter };
    eventLog.add({ event: 'job-ended', node: job.node, job: job.job, what: job.what, ...ended, ...rejected });
    if (filter !== undefined) {
      eventLog.report(describeFilter(job.job, job.node, filter));
    } else if (ended.outcome === 'failed') {
      eventLog.report(describeFailedJob(job, ended.text));
    }
  }
}

/** Returns the filter that rejected an offline job: Ganeti only reports a cancellation. Throws LuxiError. */
async function findRejectingFilter(
  call: LuxiCall,
  { job, what }: PendingJob,
  outcome: JobOutcome,
): Promise<JobFilter | undefined> {
  if (what !== 'offline' || outcome.kind !== 'failed' || outcome.status !== 'canceled') return undefined;
  const filter = await findBlockingFilter(call, { id: job, opcode: 'OP_NODE_SET_PARAMS', source: undefined });
  return filter?.action === 'REJECT' ? filter : undefined;
}

/**
 * Cancels jobs of a previous master against nodes that are members again. The event log of this host does not have
 * these jobs. Throws LuxiError.
 */
export async function cancelJobsOfOldMaster(
  pass: JobFollower,
  jobs: readonly UnfinishedJob[],
): Promise<void> {
  const known = new Set(pendingJobs(pass.eventLog.entries()).map(({ job }) => job));
  for (const { id, offlines, powers, source } of jobs.toReversed()) {
    if (known.has(id)) continue;
    for (const node of [...offlines, ...powers]) {
      const what = offlines.includes(node) ? 'offline' : 'poweroff';
      if (pass.members.has(node) && isAgentSource(source)) {
        await cancelOutdatedJob(pass, { job: id, what, node });
      }
    }
  }
}

type JobEnd = { readonly outcome: 'success' | 'failed' | 'gone'; readonly text: string };

function readJobEnd(job: PendingJob, outcome: EndedOutcome): JobEnd {
  if (outcome.kind === 'gone') return { outcome: 'gone', text: 'the job is no longer known to Ganeti' };
  if (outcome.kind === 'failed') return { outcome: 'failed', text: outcome.error };
  // The job of OP_OOB_COMMAND succeeds even if its result for the node is "no data" or "unavailable".
  const results =
    job.what === 'poweroff' ? outcome.results.flatMap((result) => oobResults(result) ?? []) : [];
  const bad = results.flatMap(({ node, status }) => (status === 'ok' ? [] : `${node}: ${status}`));
  return { outcome: bad.length === 0 ? 'success' : 'failed', text: bad.join(', ') };
}

/**
 * Cancels a job because its node is a member again. Reports whether luxid could still cancel it. Throws LuxiError.
 */
async function cancelOutdatedJob(
  { call, env, eventLog }: JobFollower,
  { job, node, what }: Omit<PendingJob, 'sinceMs'>,
): Promise<void> {
  const { done, message } = await cancelOwnJob(call, env, job);
  const report = (text: string, remedy: Remedy): void =>
    eventLog.report({ code: Reason.nodeBackBeforeOffline, node, job, text, remedy });
  if (done) {
    const text = 'cancelled: the node is a member again';
    eventLog.add({ event: 'job-ended', node, job, what, outcome: 'gone', text });
    report(
      `${node} is a member again; its ${what} job ${job} had not started and was cancelled.`,
      advise('Nothing to do.'),
    );
    return;
  }
  const remedy =
    what === 'offline'
      ? advise('When it is healthy, run', `gnt-ha readmit ${node}`)
      : advise('It may still lose power. See', `gnt-job info ${job}`);
  report(
    `${node} is a member again, but its ${what} job ${job} could not be cancelled (${message}).`,
    remedy,
  );
}

/** `text`: the error of the job. `againMs`: when an offline job is tried again. */
export function describeFailedJob(
  { job, node, what }: Omit<PendingJob, 'sinceMs'>,
  text: string,
  againMs?: number,
): Problem {
  const when = againMs === undefined ? '' : ` at ${timeOfDay(againMs)}`;
  const byPurpose = {
    offline: [Reason.offlineJobFailed, `to mark ${node} offline`, `; it is tried again${when}`],
    poweroff: [
      Reason.powerJobFailed,
      `(${what} of ${node})`,
      '; marking it offline does not depend on this job',
    ],
    redist: [Reason.nodeBackWithOldConfiguration, `to refresh ssconf on ${node}`, ''],
    'master-ip': [Reason.masterIpMissing, 'to activate the master IP', '; it is tried again'],
    readmit: [Reason.readmissionFailed, `to set ${node} online`, '; it is not tried again'],
  } as const;
  const [code, purpose, consequence] = byPurpose[what];
  return { code, node, job, text: `Job ${job} ${purpose} failed (${text})${consequence}.` };
}

/**
 * Finds jobs that luxid accepted although its answer was lost, and adds them to the event log. Without that entry
 * nobody would follow the job or know who marked the node offline. No power job or ownership tag follows: the node
 * may be starting again, or its entry may have changed. Throws LuxiError.
 * Scenario: `an-offline-job-whose-answer-is-lost-is-found-and-followed`.
 */
export async function findUnacknowledgedJobs(
  call: LuxiCall,
  nowMs: number,
  eventLog: EventLog,
): Promise<void> {
  const open = findDecisionsWithoutJob(eventLog.entries(), nowMs);
  const known = new Set(eventLog.entries().flatMap((entry) => ('job' in entry ? [entry.job] : [])));
  const nodes = open.map(({ node }) => node);
  // A job that luxid has not accepted yet is missed here. A second offline job for the node does no harm.
  const jobs = (await queryOfflineJobs(call, nodes)).filter(
    ({ id, source }) => !known.has(id) && isAgentSource(source),
  );
  for (const { node, at, text: because, evidence } of open) {
    const ownJobs = jobs.filter((job) => job.node === node && job.receivedMs >= at);
    for (const { id, autoPromote } of ownJobs) {
      eventLog.add({ event: 'offline-submitted', node, job: id, because, autoPromote, evidence });
    }
  }
}

/** Who submits the jobs of a pass. */
export interface Submitter {
  readonly env: Env;
  readonly call: LuxiCall;
  readonly situation: Situation;
  readonly eventLog: EventLog;
  /** For Ganeti's reason trail, e.g. `ocf:ganeti:ganeti-node`. */
  readonly source: string;
  readonly nowMs: number;
}

/**
 * Submits one job, and returns its id. A refusal is reported, and the caller can go on with the next job. Throws
 * LuxiError if the connection cannot be used any more. `subject`: what is not done without the job.
 */
export async function submitOrReport(
  { call, env, situation, eventLog }: Pick<Submitter, 'call' | 'env' | 'situation' | 'eventLog'>,
  subject: string,
  ops: readonly Opcode[],
): Promise<number | undefined> {
  const answer = await submitJob(call, env, situation, ops);
  if (answer.kind === 'submitted') return answer.job;
  const text = `${answer.text}; not done: ${subject}. It is tried again.`;
  eventLog.report({ code: Reason.luxidUnusable, text, remedy: advise('See', 'gnt-cluster queue info') });
  return undefined;
}

/** What every step of a pass needs. */
export interface PassContext extends Omit<ActionContext, 'call'> {
  /** The agent's name in Ganeti's reason trail. */
  readonly source: string;
  readonly ssconf: Ssconf;
  /** The connection to luxid for the whole pass. */
  readonly luxid: LuxiSession;
  readonly eventLog: EventLog;
}

/** For the steps that the table of permissions guards. */
export type MasterContext = PassContext & { readonly situation: Situation };
