// What the event log and luxid show about jobs for nodes: pending, failed, overdue or unacknowledged.

import type { GanetiSnapshot, NodesSnapshot } from '../../cluster/rules/snapshot.ts';
import type { Job } from '../../ganeti/job.ts';
import {
  findNodeOfflinedByOpcode,
  isGanetiHaOpcode,
  listPowerTargets,
  type UnfinishedJob,
} from '../../ganeti/jobs.ts';
import type { Opcode } from '../../ganeti/opcodes.ts';
import type { LogEntry, LogEntryOfKind, NodeJobPurpose, NodeStateEvidence } from '../../state/event-log.ts';
import type { NodeMarkedOfflineEvent } from './offline-limit.ts';

/** A job of ganeti-ha that has not ended according to the event log. */
export interface PendingJob {
  readonly job: number;
  readonly what: NodeJobPurpose;
  readonly node: string;
  /** When the job was submitted, in milliseconds since the epoch. */
  readonly sinceMs: number;
}

/** Returns the jobs that were submitted and have not ended according to the event log, oldest first. */
export function listPendingJobs(entries: readonly LogEntry[]): readonly PendingJob[] {
  const pending = new Map<number, PendingJob>();
  const add = (
    { job, at }: { readonly job: number; readonly at: number },
    what: NodeJobPurpose,
    node: string,
  ): void => {
    pending.set(job, { job, what, node, sinceMs: at });
  };

  for (const entry of entries) {
    if (entry.event === 'offline-submitted') add(entry, 'offline', entry.node);
    if (entry.event === 'power-submitted') add(entry, entry.power, entry.node);
    if (entry.event === 'redist-submitted') add(entry, 'redist', entry.nodes.join(','));
    if (entry.event === 'master-ip-submitted') add(entry, 'master-ip', entry.node);
    if (entry.event === 'readmit-submitted') add(entry, 'readmit', entry.node);
    if (entry.event === 'job-ended') pending.delete(entry.job);
  }
  return [...pending.values()];
}

const SERVES_PURPOSE: Readonly<Record<NodeJobPurpose, (op: Opcode, node: string) => boolean>> = {
  offline: (op, node) => findNodeOfflinedByOpcode(op) === node,
  poweroff: (op, node) => listPowerTargets(op).includes(node),
  readmit: (op, node) => op.node_name === node && (op.offline === false || op.drained === true),
  redist: (op) => op.OP_ID === 'OP_CLUSTER_REDIST_CONF',
  'master-ip': (op) => op.OP_ID === 'OP_CLUSTER_ACTIVATE_MASTER_IP',
};

/**
 * Whether a job in Ganeti's queue is the one that the event log names. The ID alone does not show that,
 * because another master may have assigned it again.
 */
export function isLoggedJob(
  { id, ops }: Pick<Job, 'id' | 'ops'>,
  { job, what, node }: Omit<PendingJob, 'sinceMs'>,
): boolean {
  return id === job && ops.some((op) => isGanetiHaOpcode(op) && SERVES_PURPOSE[what](op, node));
}

/** Returns how the jobs with this purpose ended for this node, oldest first. */
export function listEndedJobs(
  entries: readonly LogEntry[],
  node: string,
  purpose: NodeJobPurpose,
): readonly LogEntryOfKind<'job-ended'>[] {
  return entries
    .filter((entry) => entry.event === 'job-ended')
    .filter((entry) => entry.node === node && entry.what === purpose);
}

/** Returns the nodes that this host has asked Ganeti to mark offline, and when. */
export function listSubmittedMarkOfflineJobs(
  entries: readonly LogEntry[],
): readonly NodeMarkedOfflineEvent[] {
  return entries
    .filter((entry) => entry.event === 'offline-submitted')
    .map(({ node, at }) => ({ node, atMs: at }));
}

/**
 * The delay before retrying a failed job to mark a node offline. It doubles with each further failure, up to
 * `MAX_RETRY_MS`.
 *
 * The delay also applies while guests are down. The cause, such as a hook that refuses, may last, and each
 * attempt brings a failover job for every guest of the node. One node pass notices the failure and a later one
 * submits the job, so the first retry comes after about a minute.
 * Scenario: `a-running-offline-job-that-fails-costs-no-failover-attempt`.
 */
const FIRST_RETRY_MS = 30_000;

const MAX_RETRY_MS = 15 * 60_000;

/** The next attempt to mark a node offline, after a failed job. */
export interface ScheduledMarkOfflineRetry {
  readonly node: string;
  /** When the next attempt is due, in milliseconds since the epoch. */
  readonly againMs: number;
}

/** Returns the nodes whose offline job has failed, and whose next attempt is not due yet. */
export function findScheduledMarkOfflineRetries(
  entries: readonly LogEntry[],
  nodes: readonly string[],
  nowMs: number,
): readonly ScheduledMarkOfflineRetry[] {
  const retries: ScheduledMarkOfflineRetry[] = [];
  for (const node of nodes) {
    const failed = findLastFailedMarkOfflineJob(entries, node);
    if (failed === undefined) continue;

    const ended = listEndedJobs(entries, node, 'offline');
    const failuresInRow = ended.length - 1 - ended.findLastIndex(({ outcome }) => outcome !== 'failed');
    const waitMs = Math.min(MAX_RETRY_MS, FIRST_RETRY_MS * 2 ** (failuresInRow - 1));

    // After the clock was set back, the failure may lie in the future. The retry must not wait until then.
    const isDue = Math.abs(nowMs - failed.at) >= waitMs;
    if (!isDue) retries.push({ node, againMs: failed.at + waitMs });
  }
  return retries;
}

/** Returns the last failed offline job of the node, or undefined if another one was submitted since. */
export function findLastFailedMarkOfflineJob(
  entries: readonly LogEntry[],
  node: string,
): LogEntryOfKind<'job-ended'> | undefined {
  const submitted = entries.findLastIndex(
    (entry) => entry.event === 'offline-submitted' && entry.node === node,
  );
  const ended = listEndedJobs(entries.slice(submitted + 1), node, 'offline');
  return ended.findLast(({ outcome }) => outcome === 'failed');
}

/** Returns the nodes that unfinished jobs will mark offline, including jobs of administrators. */
export function listNodesBeingMarkedOffline(ganeti: GanetiSnapshot | undefined): readonly string[] {
  return [...new Set(ganeti?.jobs.flatMap(({ offlines }) => offlines))];
}

/**
 * Whether an unfinished job changes this node. luxid knows the jobs of all users. The event log adds the jobs
 * that this host has just submitted.
 */
export function hasUnfinishedJob(
  node: string,
  { onMaster, entries, ganeti }: Pick<NodesSnapshot, 'onMaster' | 'entries' | 'ganeti'>,
): boolean {
  const isPendingInLog = onMaster && listPendingJobs(entries).some((job) => job.node === node);
  return isPendingInLog || ganeti?.jobs.some(({ about }) => about.includes(node)) === true;
}

/**
 * The age at which an unfinished offline job is overdue. Such a job normally starts within two seconds,
 * unless another job holds a lock that it needs.
 */
const OVERDUE_MS = 30_000;

/** A job that should mark a node offline, but has not ended after `OVERDUE_MS`. */
export interface OverdueJob extends Pick<PendingJob, 'job' | 'node'> {
  readonly status: UnfinishedJob['status'];
  /**
   * When the job was submitted, in milliseconds since the epoch. For another user's job, this is when this
   * host decided to mark the node offline.
   */
  readonly sinceMs: number;
}

/** Returns the offline jobs that are not done after `OVERDUE_MS`, except for nodes that are members again. */
export function listOverdueJobs(
  jobs: readonly UnfinishedJob[],
  entries: readonly LogEntry[],
  members: ReadonlySet<string>,
  nowMs: number,
): readonly OverdueJob[] {
  const submitted = new Map(listPendingJobs(entries).map(({ job, sinceMs }) => [job, sinceMs]));
  const overdue: OverdueJob[] = [];

  for (const { id, status, offlines } of jobs) {
    for (const node of offlines) {
      const decidedMs = entries.findLast((entry) => entry.event === 'decided' && entry.node === node)?.at;
      const sinceMs = submitted.get(id) ?? decidedMs;

      // The absolute difference lets a job become overdue even after the clock was set back.
      const isOverdue = sinceMs !== undefined && Math.abs(nowMs - sinceMs) > OVERDUE_MS;
      if (isOverdue && !members.has(node)) overdue.push({ job: id, node, status, sinceMs });
    }
  }
  return overdue;
}

/**
 * How long to search Ganeti's queue for a job after luxid's reply to its submission was lost.
 *
 * The time counts from the logged decision to mark the node offline. That decision is logged again every
 * `DECISION_RELOG_INTERVAL_MS` for as long as it holds.
 */
const SEARCH_WINDOW_MS = 10 * 60 * 1000;

/** A logged decision of this host to submit an offline job. */
type DecisionWithEvidence = LogEntryOfKind<'decided'> & { readonly evidence: readonly NodeStateEvidence[] };

/**
 * Returns the logged decisions to mark a node offline for which no job was logged. Either the agent was
 * killed in between, or luxid did not answer in time.
 *
 * A decision without `evidence` is skipped. It only notes that another user's job is marking the node
 * offline.
 */
export function findMarkOfflineDecisionsWithoutJob(
  entries: readonly LogEntry[],
  nowMs: number,
): readonly DecisionWithEvidence[] {
  const lastByNode = new Map<string, LogEntry>();
  for (const entry of entries) {
    const isOfflineJobEnd = entry.event === 'job-ended' && entry.what === 'offline';
    if (entry.event === 'decided' || entry.event === 'offline-submitted' || isOfflineJobEnd) {
      lastByNode.set(entry.node, entry);
    }
  }

  const decisions: DecisionWithEvidence[] = [];
  for (const entry of lastByNode.values()) {
    const isRecent = Math.abs(nowMs - entry.at) < SEARCH_WINDOW_MS;
    if (entry.event === 'decided' && entry.evidence !== undefined && isRecent) {
      decisions.push({ ...entry, evidence: entry.evidence });
    }
  }
  return decisions;
}

/**
 * How long after marking a node offline ganeti-ha may still power it off. Later, somebody may be working on
 * the machine.
 */
const POWER_WINDOW_MS = 5 * 60 * 1000;

/**
 * Returns the recent jobs that mark a node offline, for nodes that have no power-off job yet. Failed jobs are
 * left out.
 */
export function findMarkOfflineJobsWithoutPowerOff(
  entries: readonly LogEntry[],
  nowMs: number,
): readonly PendingJob[] {
  const open = new Map<string, PendingJob>();
  for (const entry of entries) {
    if (entry.event === 'offline-submitted') {
      open.set(entry.node, { job: entry.job, what: 'offline', node: entry.node, sinceMs: entry.at });
    }

    const hasFailed = entry.event === 'job-ended' && entry.what === 'offline' && entry.outcome !== 'success';
    if (hasFailed || entry.event === 'power-submitted') open.delete(entry.node);
  }

  return [...open.values()].filter(({ sinceMs }) => Math.abs(nowMs - sinceMs) < POWER_WINDOW_MS);
}

/** Whether the job would mark offline or power off a node that has since rejoined the cluster. */
export function wouldJobTakeDownRejoinedNode(
  { what, node }: PendingJob,
  members: ReadonlySet<string>,
): boolean {
  return (what === 'offline' || what === 'poweroff') && members.has(node);
}
