// Submits the Ganeti jobs with which the master handles failed nodes, logs their results, and cancels
// obsolete ones.

import type { Env } from '../env/env.ts';
import { formatTimeOfDay } from '../env/format.ts';
import { shell } from '../env/quote.ts';
import type { FinishedJobOutcome } from '../ganeti/job-wait.ts';
import {
  isOcfAgentJobSource,
  type JobOutcome,
  parseOobResults,
  queryJobOutcomes,
  queryNodeOffliningJobs,
  type UnfinishedJob,
} from '../ganeti/jobs.ts';
import type { LuxiCall, LuxiSession } from '../ganeti/luxi.ts';
import type { Opcode } from '../ganeti/opcodes.ts';
import { findBlockingFilter, type JobFilter } from '../ganeti/queries.ts';
import type { Ssconf } from '../ganeti/ssconf.ts';
import type { ActionContext } from '../ocf/run-agent.ts';
import { submitJob } from '../permissions/jobs.ts';
import { cancelOwnJob } from '../permissions/queue.ts';
import type { PermissionContext } from '../permissions/rules/table.ts';
import { Reason } from '../problems/codes.ts';
import type { Problem } from '../problems/problem.ts';
import { advise, type Remedy } from '../problems/remedy.ts';
import type { EventLog } from '../state/event-log.ts';
import {
  findMarkOfflineDecisionsWithoutJob,
  isLoggedJob,
  listPendingJobs,
  type PendingJob,
  wouldJobTakeDownRejoinedNode,
} from './rules/jobs.ts';

/**
 * Builds the problem report for a Ganeti job filter that blocks a node's offline job. The report includes the
 * command that deletes the filter.
 */
export function describeBlockingJobFilter(
  job: number,
  node: string,
  { uuid, action, why }: JobFilter,
): Problem {
  const reason = why === '' ? '' : ` ("${why}")`;
  const text = `A job filter${reason} with ${action} keeps job ${job} from marking ${node} offline.`;
  return {
    code: Reason.offlineJobFiltered,
    node,
    job,
    text,
    remedy: advise('To delete it', shell`gnt-filter delete ${uuid}`),
  };
}

/** What is needed to check on submitted jobs: a connection to luxid, and the current cluster members. */
type JobFollower = NodePassContext & { readonly call: LuxiCall; readonly members: ReadonlySet<string> };

/**
 * Checks the node jobs that this host has submitted earlier: logs how they ended, and reports failures.
 * Cancels the offline and power-off jobs of nodes that have rejoined the cluster. Throws LuxiError.
 */
export async function checkSubmittedNodeJobs(pass: JobFollower): Promise<void> {
  const { call, eventLog, members } = pass;
  const pending = listPendingJobs(eventLog.entries());
  if (pending.length === 0) return;

  const ids = pending.map(({ job }) => job);
  const outcomes = await queryJobOutcomes(call, ids, (found) =>
    pending.some((job) => isLoggedJob(found, job)),
  );

  // Go from newest to oldest, because a power-off job depends on the job that marks its node offline.
  // Cancelling the older job first would end both, and the second cancellation would report an error.
  for (const job of pending.toReversed()) {
    const outcome: JobOutcome = outcomes.get(job.job) ?? { kind: 'gone' };
    if (outcome.kind !== 'unfinished') {
      await recordJobEnd(pass, job, outcome);
    } else if (wouldJobTakeDownRejoinedNode(job, members)) {
      await cancelOutdatedJob(pass, job);
    }
  }
}

/** Logs how a job has ended, and reports a failure. Throws LuxiError. */
async function recordJobEnd(
  { call, eventLog }: JobFollower,
  pending: PendingJob,
  outcome: FinishedJobOutcome,
): Promise<void> {
  const { job, node, what } = pending;
  const end = readJobEnd(pending, outcome);
  const event = { event: 'job-ended', node, job, what, ...end } as const;

  const filter = await findRejectingFilter(call, pending, outcome);
  if (filter !== undefined) {
    eventLog.add({ ...event, filter });
    eventLog.report(describeBlockingJobFilter(job, node, filter));
    return;
  }

  eventLog.add(event);
  if (end.outcome === 'failed') eventLog.report(describeFailedJob(pending, end.text));
}

/**
 * Returns the job filter that has rejected a job to mark a node offline, if any. Ganeti shows a rejected job
 * only as cancelled. Throws LuxiError.
 */
async function findRejectingFilter(
  call: LuxiCall,
  { job, what }: PendingJob,
  outcome: JobOutcome,
): Promise<JobFilter | undefined> {
  const wasCanceled = outcome.kind === 'failed' && outcome.status === 'canceled';
  if (what !== 'offline' || !wasCanceled) return undefined;

  const filter = await findBlockingFilter(call, { id: job, opcode: 'OP_NODE_SET_PARAMS', source: undefined });
  return filter?.action === 'REJECT' ? filter : undefined;
}

/**
 * Cancels a previous master's ganeti-ha jobs that would mark a rejoined node offline, or power it off.
 *
 * `checkSubmittedNodeJobs` misses these jobs, because they are not in this host's event log. Throws LuxiError.
 */
export async function cancelJobsOfOldMaster(
  pass: JobFollower,
  jobs: readonly UnfinishedJob[],
): Promise<void> {
  const known = new Set(listPendingJobs(pass.eventLog.entries()).map(({ job }) => job));

  for (const { id, offlines, powers, source } of jobs.toReversed()) {
    if (known.has(id) || !isOcfAgentJobSource(source)) continue;

    const rejoined = [...offlines, ...powers].filter((node) => pass.members.has(node));
    for (const node of rejoined) {
      const what = offlines.includes(node) ? 'offline' : 'poweroff';
      await cancelOutdatedJob(pass, { job: id, what, node });
    }
  }
}

type JobEnd = { readonly outcome: 'success' | 'failed' | 'gone'; readonly text: string };

function readJobEnd(job: PendingJob, outcome: FinishedJobOutcome): JobEnd {
  if (outcome.kind === 'gone') return { outcome: 'gone', text: 'the job is no longer known to Ganeti' };
  if (outcome.kind === 'failed') return { outcome: 'failed', text: outcome.error };
  if (job.what !== 'poweroff') return { outcome: 'success', text: '' };

  // The job of OP_OOB_COMMAND succeeds even if its result for the node is "no data" or "unavailable".
  const errors = outcome.results
    .flatMap((result) => parseOobResults(result) ?? [])
    .filter(({ status }) => status !== 'ok')
    .map(({ node, status }) => `${node}: ${status}`);
  return { outcome: errors.length === 0 ? 'success' : 'failed', text: errors.join(', ') };
}

/**
 * Cancels a job because its node is a member again. Reports whether luxid could still cancel it. Throws
 * LuxiError.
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
      ? advise('If it is offline and healthy, run', shell`gnt-ha readmit ${node}`)
      : advise('It may still lose power. See', shell`gnt-job info ${job}`);
  report(
    `${node} is a member again, but its ${what} job ${job} could not be cancelled (${message}).`,
    remedy,
  );
}

/**
 * Returns the problem to report for a failed node job, such as one that marks a node offline.
 *
 * @param text The error message of the job.
 * @param againMs When an offline job is tried again.
 */
export function describeFailedJob(
  { job, node, what }: Omit<PendingJob, 'sinceMs'>,
  text: string,
  againMs?: number,
): Problem {
  const when = againMs === undefined ? '' : ` at ${formatTimeOfDay(againMs)}`;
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
 * Recovers from a lost reply of luxid: finds our jobs that mark a node offline but are missing from the event
 * log, and logs them. Only logged jobs have their result checked. Throws LuxiError.
 *
 * The usual follow-up jobs are not submitted here:
 * - Powering the node off is unsafe, because it may be booting again.
 * - Tagging it as offlined by ganeti-ha is unsafe, because somebody may have modified it since.
 * Scenario: `an-offline-job-whose-answer-is-lost-is-found-and-followed`.
 */
export async function logUnacknowledgedMarkOfflineJobs(
  call: LuxiCall,
  nowMs: number,
  eventLog: EventLog,
): Promise<void> {
  const decisions = findMarkOfflineDecisionsWithoutJob(eventLog.entries(), nowMs);
  const known = new Set<number | undefined>();
  for (const entry of eventLog.entries()) {
    if ('job' in entry) known.add(entry.job);
  }

  // This query misses a job that luxid has yet to accept. The node may then be marked offline twice, which is
  // harmless.
  const nodes = decisions.map(({ node }) => node);
  const offlineJobs = await queryNodeOffliningJobs(call, nodes);
  const jobs = offlineJobs.filter(({ id, source }) => !known.has(id) && isOcfAgentJobSource(source));

  for (const { node, at, text: because, evidence } of decisions) {
    const ownJobs = jobs.filter((job) => job.node === node && job.receivedMs >= at);
    for (const { id, autoPromote } of ownJobs) {
      eventLog.add({ event: 'offline-submitted', node, job: id, because, autoPromote, evidence });
    }
  }
}

/** Everything that is needed to submit a Ganeti job for a node, and to log it. */
export interface JobSubmissionContext {
  readonly env: Env;
  readonly call: LuxiCall;
  readonly permissionContext: PermissionContext;
  readonly eventLog: EventLog;
  /** The submitter's name in Ganeti's reason trail, such as `ocf:ganeti:ganeti-node`. */
  readonly source: string;
  readonly nowMs: number;
}

/**
 * Submits one job, and returns its ID. If the job is refused, reports that and returns undefined, so that the
 * caller can go on with the next job.
 *
 * @param subject What remains undone without the job, for the report.
 * @throws LuxiError if the connection cannot be used any more.
 */
export async function submitJobOrReportFailure(
  {
    call,
    env,
    permissionContext,
    eventLog,
  }: Pick<JobSubmissionContext, 'call' | 'env' | 'permissionContext' | 'eventLog'>,
  subject: string,
  ops: readonly Opcode[],
): Promise<number | undefined> {
  const answer = await submitJob(call, env, permissionContext, ops);
  if (answer.kind === 'submitted') return answer.job;

  const text = `${answer.text}; not done: ${subject}. It is tried again.`;
  eventLog.report({ code: Reason.luxidUnusable, text, remedy: advise('See', 'gnt-cluster queue info') });
  return undefined;
}

/**
 * The context of a node pass: one run in which the master checks all nodes, and handles failed and rejoined
 * ones.
 */
export interface NodePassContext extends Omit<ActionContext, 'call'> {
  /** The agent's name in Ganeti's reason trail. */
  readonly source: string;
  readonly ssconf: Ssconf;
  /** The connection to luxid, which stays open until all nodes have been handled. */
  readonly luxid: LuxiSession;
  readonly eventLog: EventLog;
}

/**
 * A `NodePassContext` plus the cluster state, such as quorum and pauses, that determines which actions are
 * permitted.
 */
export type NodePassContextWithPermissions = NodePassContext & {
  readonly permissionContext: PermissionContext;
};
