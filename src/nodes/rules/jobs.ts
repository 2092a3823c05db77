// What the event log and luxid show about jobs for nodes: pending, failed, overdue or unacknowledged.

import type { GanetiSnapshot, NodesSnapshot } from '../../cluster/rules/snapshot.ts';
import type { UnfinishedJob } from '../../ganeti/jobs.ts';
import type { JobPurpose, LogEntry } from '../../state/event-log.ts';
import type { OfflineEvent } from './limits.ts';

/** A job of ganeti-ha that has not ended according to the event log. */
export interface PendingJob {
  readonly job: number;
  readonly what: JobPurpose;
  readonly node: string;
  /** Milliseconds since the epoch. */
  readonly sinceMs: number;
}

/** Returns the jobs that were submitted and have not ended according to the event log, oldest first. */
export function pendingJobs(entries: readonly LogEntry[]): readonly PendingJob[] {
  const pending = new Map<number, PendingJob>();
  const add = ({ job, at }: { readonly job: number; readonly at: number }, what: JobPurpose, node: string) =>
    pending.set(job, { job, what, node, sinceMs: at });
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

/** Returns how the jobs with this purpose ended for this node, oldest first. */
export function listEndedJobs(entries: readonly LogEntry[], node: string, purpose: JobPurpose) {
  return entries
    .filter((entry) => entry.event === 'job-ended')
    .filter((entry) => entry.node === node && entry.what === purpose);
}

/** Returns when the offline jobs of this host were submitted. The offline limit counts them. */
export function submittedOfflineJobs(entries: readonly LogEntry[]): readonly OfflineEvent[] {
  return entries.flatMap((entry) =>
    entry.event === 'offline-submitted' ? [{ node: entry.node, atMs: entry.at }] : [],
  );
}

/** The wait after the first failed offline job. It doubles with each further failure, up to `MAX_RETRY_MS`. */
const FIRST_RETRY_MS = 30_000;

const MAX_RETRY_MS = 15 * 60_000;

/** A node whose offline job failed, and that waits for the next attempt. */
export interface WaitingRetry {
  readonly node: string;
  /** When the next attempt is due, in milliseconds since the epoch. */
  readonly againMs: number;
}

/**
 * Returns the nodes that wait for another attempt to mark them offline. If the clock was set back, entries may lie in
 * the future. Their distance to now is used, otherwise nothing would be tried until that time.
 */
export function findWaitingRetries(
  entries: readonly LogEntry[],
  nodes: readonly string[],
  nowMs: number,
): readonly WaitingRetry[] {
  return nodes.flatMap((node) => {
    const failed = lastOfflineFailure(entries, node);
    if (failed === undefined) return [];
    const ended = listEndedJobs(entries, node, 'offline');
    const failuresInRow = ended.length - 1 - ended.findLastIndex(({ outcome }) => outcome !== 'failed');
    const waitMs = Math.min(MAX_RETRY_MS, FIRST_RETRY_MS * 2 ** (failuresInRow - 1));
    if (Math.abs(nowMs - failed.at) >= waitMs) return [];
    return [{ node, againMs: failed.at + waitMs }];
  });
}

/** Returns the last failed offline job of the node; undefined if another one was submitted since. */
export function lastOfflineFailure(entries: readonly LogEntry[], node: string) {
  const submitted = entries.findLastIndex(
    (entry) => entry.event === 'offline-submitted' && entry.node === node,
  );
  const ended = listEndedJobs(entries.slice(submitted + 1), node, 'offline');
  return ended.findLast(({ outcome }) => outcome === 'failed');
}

/** Returns the nodes that unfinished jobs will mark offline, including jobs of administrators. */
export function nodesBeingMarked(ganeti: GanetiSnapshot | undefined): readonly string[] {
  return [...new Set(ganeti?.jobs.flatMap(({ offlines }) => offlines))];
}

/**
 * Whether an unfinished job changes this node. luxid knows the jobs of all users. The event log adds the jobs that
 * this host has just submitted.
 */
export function hasUnfinishedJob(
  node: string,
  { onMaster, entries, ganeti }: Pick<NodesSnapshot, 'onMaster' | 'entries' | 'ganeti'>,
): boolean {
  return (
    (onMaster && pendingJobs(entries).some((job) => job.node === node)) ||
    ganeti?.jobs.some(({ about }) => about.includes(node)) === true
  );
}

/** An offline job normally starts within two seconds. If it takes longer, another job has a lock that it needs. */
const OVERDUE_MS = 30_000;

export interface OverdueJob extends Pick<PendingJob, 'job' | 'node'> {
  readonly status: UnfinishedJob['status'];
  /**
   * When the job was submitted. For a job of another user: when this host decided to mark the node offline.
   * Milliseconds since the epoch.
   */
  readonly sinceMs: number;
}

/** Returns the offline jobs that are not done after `OVERDUE_MS`, except for nodes that are members again. */
export function overdueJobs(
  jobs: readonly UnfinishedJob[],
  entries: readonly LogEntry[],
  members: ReadonlySet<string>,
  nowMs: number,
): readonly OverdueJob[] {
  const submitted = new Map(pendingJobs(entries).map(({ job, sinceMs }) => [job, sinceMs]));
  return jobs.flatMap(({ id, status, offlines }) =>
    offlines.flatMap((node) => {
      const decidedMs = entries.findLast((entry) => entry.event === 'decided' && entry.node === node)?.at;
      const sinceMs = submitted.get(id) ?? decidedMs;
      // The distance to now is used: after the clock was set back, the job must still become overdue.
      const isOverdue = sinceMs !== undefined && Math.abs(nowMs - sinceMs) > OVERDUE_MS;
      return isOverdue && !members.has(node) ? [{ job: id, node, status, sinceMs }] : [];
    }),
  );
}

/**
 * How long to search for a job after the decision to submit it. A decision that still stands is logged again after
 * half of this time (`LOG_DECISION_AGAIN_MS`), so the search goes on.
 */
const SEARCH_WINDOW_MS = 10 * 60 * 1000;

/**
 * Returns decisions to mark a node offline that have no job in the event log. Either the agent was killed before it
 * logged the job, or luxid did not answer in time. Decisions without evidence are left out: they wait for a job that
 * somebody else submitted.
 */
export function findDecisionsWithoutJob(entries: readonly LogEntry[], nowMs: number) {
  const last = new Map<string, LogEntry>();
  for (const entry of entries) {
    if (
      entry.event === 'decided' ||
      entry.event === 'offline-submitted' ||
      (entry.event === 'job-ended' && entry.what === 'offline')
    ) {
      last.set(entry.node, entry);
    }
  }
  return [...last.values()].flatMap((entry) => {
    if (entry.event !== 'decided' || entry.evidence === undefined) return [];
    return Math.abs(nowMs - entry.at) < SEARCH_WINDOW_MS ? [{ ...entry, evidence: entry.evidence }] : [];
  });
}

/** Later, somebody may already work on the machine. */
const POWER_WINDOW_MS = 5 * 60 * 1000;

/** Returns the offline jobs of the last minutes that have not failed, and that no power job has followed. */
export function findOfflinesWithoutPowerJob(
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

/** Whether the job acts against a node that is a member again. */
export function isOutdated({ what, node }: PendingJob, members: ReadonlySet<string>): boolean {
  return (what === 'offline' || what === 'poweroff') && members.has(node);
}
