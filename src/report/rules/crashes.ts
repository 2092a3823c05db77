// Distinguishes guest crashes from orderly stops, counts them, and reports instances that keep crashing.

import { formatTime, formatTruncatedList } from '../../env/format.ts';
import type { InstanceJob } from '../../ganeti/instances.ts';
import type { InstanceState } from '../../instances/facts.ts';
import type { InstancesSnapshot, PacemakerMembership } from '../../instances/observe.ts';
import { Reason } from '../../problems/codes.ts';
import type { Problem } from '../../problems/problem.ts';
import type { RepairFacts } from '../../repair/facts.ts';
import type { GuestCrashRecord } from '../records.ts';

/** Where and when a guest's process was last seen running. */
export interface LastSeenGuestProcess {
  readonly node: string;
  /** The id of the guest's process. Only KVM reports one. */
  readonly pid: number | undefined;
  readonly seenMs: number;
  /**
   * Corosync's ring number when the guest was seen. If the number has changed since, the node may have
   * rebooted, so a missing guest is not taken for a crash.
   */
  readonly ring: number | undefined;
}

/** A guest whose process has ended while its node was up. */
export interface ExitedGuestProcess extends LastSeenGuestProcess {
  readonly instance: string;
  /** Whether the guest already has a new process. */
  readonly isReplaced: boolean;
}

export interface GuestCrashDetectionFacts {
  readonly instancesSnapshot: Pick<InstancesSnapshot, 'cluster' | 'instances' | 'askedMs'>;
  readonly membership: PacemakerMembership;
}

interface GuestChanges {
  /** The guests that were last seen running, by instance name, as the baseline for the next comparison. */
  readonly seen: ReadonlyMap<string, LastSeenGuestProcess>;
  readonly ended: readonly ExitedGuestProcess[];
}

/**
 * Finds the guests whose process has ended since the previous repair pass. Guests whose node may have left
 * the cluster in between are ignored, because a node failure is not a guest crash.
 * Scenario: `a-reboot-of-the-node-or-a-job-of-an-administrator-is-no-crash`.
 */
export function trackGuestProcesses(
  before: ReadonlyMap<string, LastSeenGuestProcess>,
  { instancesSnapshot, membership }: GuestCrashDetectionFacts,
): GuestChanges {
  const seen = new Map<string, LastSeenGuestProcess>();
  const ended: ExitedGuestProcess[] = [];
  const ring = membership.cluster?.ring;
  const isAway = (node: string): boolean =>
    membership.cluster !== undefined && membership.states.get(node)?.state !== 'member';

  for (const { name, primary: node } of instancesSnapshot.cluster.instances) {
    const observed = instancesSnapshot.instances.get(name);
    if (observed === undefined || isAway(node)) continue;

    const { state } = observed;
    const pid = observed.guests[0]?.pid;
    if (state.kind === 'running' || state.kind === 'paused') {
      seen.set(name, { node, pid, seenMs: instancesSnapshot.askedMs, ring });
    }

    const last = before.get(name);
    if (last?.node !== node || last.ring !== ring) continue;

    // If the guest's state is unclear, keep its last known process for the next comparison. QEMU may have
    // failed to answer because it was crashing during the query.
    // Scenario: `a-crash-counts-although-one-pass-got-no-answer`.
    if (state.kind === 'busy' || state.kind === 'unknown') seen.set(name, last);

    const end = findProcessEnd(last, state, pid);
    if (end !== undefined) ended.push({ ...last, instance: name, isReplaced: end === 'replaced' });
  }

  return { seen, ended };
}

/**
 * Returns `gone` if the guest's process has disappeared, or `replaced` if the guest has a new process.
 * Returns undefined if the process still runs or was shut down cleanly.
 */
function findProcessEnd(
  last: LastSeenGuestProcess,
  state: InstanceState,
  pid: number | undefined,
): 'gone' | 'replaced' | undefined {
  if (state.kind === 'down' && state.orderlyEnd === undefined) return 'gone';

  // A new process id also shows that the old process has ended: ganeti-watcher may have restarted a crashed
  // guest before we saw it down.
  // Scenario: `a-crash-counts-although-the-watcher-was-faster`.
  const hasNewPid = pid !== undefined && last.pid !== undefined && pid !== last.pid;
  return state.kind === 'running' && hasNewPid ? 'replaced' : undefined;
}

/** The opcodes that end a guest's process, and start a new one if they succeed. */
const RESTARTS = [
  'OP_INSTANCE_REBOOT',
  'OP_INSTANCE_MIGRATE',
  'OP_INSTANCE_FAILOVER',
  'OP_INSTANCE_MOVE',
  'OP_BACKUP_EXPORT',
];

/** A guest whose process has ended without a job that explains it. */
export interface GuestCrash extends ExitedGuestProcess {
  readonly atMs: number;
}

/**
 * Classifies the end of a guest's process as a crash. Returns undefined if a Ganeti job may have caused it.
 *
 * @param jobs Ganeti's jobs, with fully qualified instance names.
 */
export function detectGuestCrash(
  guest: ExitedGuestProcess,
  jobs: readonly InstanceJob[],
  nowMs: number,
): GuestCrash | undefined {
  const { instance, seenMs, isReplaced } = guest;
  const recentJobs = jobs.filter(
    ({ instances, endedMs = seenMs }) => instances.includes(instance) && endedMs >= seenMs,
  );

  const mayHaveEnded = ({ opcodes, status }: InstanceJob): boolean =>
    opcodes.includes('OP_INSTANCE_SHUTDOWN') ||
    (opcodes.some((id) => RESTARTS.includes(id)) && (isReplaced || status === 'failed'));
  if (recentJobs.some(mayHaveEnded)) return undefined;

  // If a job has already restarted the guest, use the job's end as the crash time. That may be minutes ago,
  // because a restart by ganeti-watcher does not wake the maintenance daemon.
  const start = recentJobs.find(({ opcodes }) => opcodes.includes('OP_INSTANCE_STARTUP'));
  return { ...guest, atMs: Math.min(nowMs, start?.endedMs ?? nowMs) };
}

/** The time without a crash after which an instance's crash count starts again from zero. */
const SERIES_MS = 86_400_000;

function isRecent({ atMs }: GuestCrashRecord, nowMs: number): boolean {
  return Math.abs(nowMs - atMs) < SERIES_MS;
}

/** Returns the crash records, updated with the new crashes and with the restarts of guests that run again. */
export function updateCrashRecords(
  before: readonly GuestCrashRecord[],
  crashed: readonly GuestCrash[],
  running: ReadonlyMap<string, LastSeenGuestProcess>,
  nowMs: number,
): GuestCrashRecord[] {
  const records = new Map(before.map((record) => [record.instance, record]));

  for (const { instance, node, atMs } of crashed) {
    const known = records.get(instance);
    const series = known !== undefined && isRecent(known, nowMs) ? known : undefined;
    const count = (series?.count ?? 0) + 1;
    records.set(instance, { instance, node, atMs, count, restart: null, isTold: series?.isTold ?? false });
  }

  return [...records.values()].map((record) => {
    const node = running.get(record.instance)?.node;
    return record.restart === null && node !== undefined
      ? { ...record, restart: { node, atMs: nowMs } }
      : record;
  });
}

/**
 * Returns a problem if any instance has crashed repeatedly, because automatic restarts would hide the cause.
 * Instances that have been stopped or removed are ignored.
 * Scenario: `the-first-restart-is-told-and-repeated-crashes-are-a-problem`.
 */
export function findRepeatedCrashes(
  records: readonly GuestCrashRecord[],
  { instances, nowMs }: Pick<RepairFacts, 'instances' | 'nowMs'>,
): readonly Problem[] {
  const wanted = new Set(instances.filter(({ adminState }) => adminState === 'up').map(({ name }) => name));
  const [newest, ...others] = records
    .filter((record) => record.count > 1 && isRecent(record, nowMs) && wanted.has(record.instance))
    .toSorted((left, right) => right.atMs - left.atMs);
  if (newest === undefined) return [];

  const { instance, count, node, atMs } = newest;
  const names = [newest, ...others].map((record) => record.instance);
  const more = others.length === 0 ? '' : ` Also crashing: ${formatTruncatedList(names.slice(1))}.`;
  const text = `${instance} keeps crashing: ${count} times, last on ${node} at ${formatTime(atMs)}.${more}`;
  return [{ code: Reason.instanceKeepsCrashing, instances: names, text }];
}
