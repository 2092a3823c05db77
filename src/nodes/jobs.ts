// Follows and cancels the jobs of earlier passes. Also has what all steps need to submit a job.

import type { Env } from '../env/env.ts';
import { timeOfDay } from '../env/format.ts';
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
import type { Parameters } from '../ocf/call.ts';
import type { Problem } from '../ocf/result.ts';
import type { Simulations } from '../ocf/simulation.ts';
import { cancelOwnJob, submitJob } from '../permissions/jobs.ts';
import type { Situation } from '../permissions/rules/table.ts';
import type { EventLog } from '../state/event-log.ts';
import { findDecisionsWithoutJob, isOutdated, type PendingJob, pendingJobs } from './rules/jobs.ts';

/** The message for the administrator: which filter stops the job, and how to delete the filter. */
export function describeFilter(job: number, node: string, { uuid, action, why }: JobFilter): string {
  const reason = why === '' ? '' : ` ("${why}")`;
  return `A job filter${reason} with ${action} keeps job ${job} from marking ${node} offline. To delete it: gnt-filter delete ${uuid}`;
}

/**
 * Follows the jobs of earlier passes: logs how they ended and reports failures. Cancels jobs against nodes that are
 * members again. Throws LuxiError.
 */
export async function followJobs(
  call: LuxiCall,
  env: Env,
  members: ReadonlySet<string>,
  eventLog: EventLog,
): Promise<void> {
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
      if (isOutdated(job, members)) await cancelOutdatedJob(call, env, job, eventLog);
      continue;
    }
    const ended = readJobEnd(job, outcome);
    const filter = await findRejectingFilter(call, job, outcome);
    const rejected = filter === undefined ? {} : { filter };
    eventLog.add({ event: 'job-ended', node: job.node, job: job.job, what: job.what, ...ended, ...rejected });
    if (filter !== undefined)
      eventLog.report({
        code: 'GNH349',
        node: job.node,
        job: job.job,
        text: describeFilter(job.job, job.node, filter),
      });
    else if (ended.outcome === 'failed')
      eventLog.report({ ...describeFailedJob(job, ended.text), node: job.node, job: job.job });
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
  call: LuxiCall,
  env: Env,
  jobs: readonly UnfinishedJob[],
  members: ReadonlySet<string>,
  eventLog: EventLog,
): Promise<void> {
  const nowMs = env.clock.now();
  const known = new Set(pendingJobs(eventLog.entries()).map(({ job }) => job));
  for (const { id, offlines, powers, source } of jobs.toReversed()) {
    if (known.has(id)) continue;
    for (const node of [...offlines, ...powers]) {
      const purpose = offlines.includes(node) ? 'offline' : 'powercycle';
      if (members.has(node) && isAgentSource(source))
        await cancelOutdatedJob(call, env, { job: id, what: purpose, node, sinceMs: nowMs }, eventLog);
    }
  }
}

type JobEnd = { readonly outcome: 'success' | 'failed' | 'gone'; readonly text: string };

function readJobEnd(job: PendingJob, outcome: Exclude<JobOutcome, { kind: 'unfinished' }>): JobEnd {
  switch (outcome.kind) {
    case 'gone':
      return { outcome: 'gone', text: 'the job is no longer known to Ganeti' };
    case 'failed':
      return { outcome: 'failed', text: outcome.error };
    case 'success': {
      if (job.what !== 'poweroff') return { outcome: 'success', text: '' };
      // The job of OP_OOB_COMMAND succeeds even if its result for the node is "no data" or "unavailable".
      const bad = outcome.results
        .flatMap((result) => oobResults(result) ?? [])
        .filter(({ status }) => status !== 'ok');
      if (bad.length === 0) return { outcome: 'success', text: '' };
      return { outcome: 'failed', text: bad.map(({ node, status }) => `${node}: ${status}`).join(', ') };
    }
    default:
      return outcome satisfies never;
  }
}

/**
 * Cancels a job because its node is a member again. Reports whether luxid could still cancel it. Throws LuxiError.
 */
async function cancelOutdatedJob(
  call: LuxiCall,
  env: Env,
  job: PendingJob,
  eventLog: EventLog,
): Promise<void> {
  const { done, message } = await cancelOwnJob(call, env, job.job);
  if (done) {
    const { node, what } = job;
    eventLog.add({
      event: 'job-ended',
      node,
      job: job.job,
      what,
      outcome: 'gone',
      text: 'cancelled: the node is a member again',
    });
    eventLog.report({
      code: 'GNH310',
      node: job.node,
      job: job.job,
      text: `${node} is a member again; its ${what} job ${job.job} had not started and was cancelled. Nothing to do.`,
    });
    return;
  }
  const remedy =
    job.what === 'offline'
      ? `When it is healthy, run: gnt-ha readmit ${job.node}`
      : `It may still lose power. See: gnt-job info ${job.job}`;
  eventLog.report({
    code: 'GNH310',
    node: job.node,
    job: job.job,
    text: `${job.node} is a member again, but its ${job.what} job ${job.job} could not be cancelled (${message}). ${remedy}`,
  });
}

export function describeFailedJob(
  { job, node, what }: Pick<PendingJob, 'job' | 'node' | 'what'>,
  text: string,
  againMs?: number,
): Problem {
  const when = againMs === undefined ? '' : ` at ${timeOfDay(againMs)}`;
  switch (what) {
    case 'offline':
      return {
        code: 'GNH307',
        text: `Job ${job} to mark ${node} offline failed (${text}); it is tried again${when}. See: gnt-job info ${job}`,
      };
    case 'poweroff':
    case 'powercycle':
      return {
        code: 'GNH308',
        text: `Job ${job} (${what} of ${node}) failed (${text}); marking it offline does not depend on this job. See: gnt-job info ${job}`,
      };
    case 'redist':
      return {
        code: 'GNH314',
        text: `Job ${job} to refresh ssconf on ${node} failed (${text}). Run: gnt-cluster redist-conf`,
      };
    case 'master-ip':
      return {
        code: 'GNH114',
        text: `Job ${job} to activate the master IP failed (${text}); it is tried again. See: gnt-job info ${job}`,
      };
    case 'drain':
    case 'undrain':
      return {
        code: 'GNH331',
        text: `Job ${job} to ${what} ${node} failed (${text}); it is tried again in five minutes. See: gnt-job info ${job}`,
      };
    case 'readmit':
      return {
        code: 'GNH334',
        text: `Job ${job} to set ${node} online failed (${text}); it is not tried again. See: gnt-job info ${job}`,
      };
    default:
      return what satisfies never;
  }
}

/**
 * Finds jobs that luxid accepted although its answer was lost, and adds them to the event log. Without that entry
 * nobody would follow the job or know who marked the node offline. No power cycle or ownership tag follows: the node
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
    for (const { id, autoPromote } of ownJobs)
      eventLog.add({
        event: 'offline-submitted',
        node,
        job: id,
        because,
        autoPromote,
        ...(evidence === undefined ? {} : { evidence }),
      });
  }
}

/** Who submits the jobs of a pass. */
export interface Submitter {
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
  { call, situation, eventLog }: Pick<Submitter, 'call' | 'situation' | 'eventLog'>,
  subject: string,
  ops: readonly Opcode[],
): Promise<number | undefined> {
  const answer = await submitJob(call, situation, ops);
  if (answer.kind === 'submitted') return answer.job;
  const text = `${answer.text}; not done: ${subject}. It is tried again. See: gnt-cluster queue info`;
  eventLog.report({ code: 'GNH302', text });
  return undefined;
}

/** What every step of a pass needs. */
export interface PassContext {
  readonly env: Env;
  /** The agent's name in Ganeti's reason trail. */
  readonly source: string;
  readonly parameters: Parameters;
  readonly simulations: Simulations;
  readonly ssconf: Ssconf;
  /** The connection to luxid for the whole pass. */
  readonly luxid: LuxiSession;
}
