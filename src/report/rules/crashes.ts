// Tells the crash of a guest from its other ends, counts the crashes, and reports repeated ones.

import { formatTime, listSome } from '../../env/format.ts';
import type { InstanceJob } from '../../ganeti/instances.ts';
import type { InstancesSnapshot, Membership } from '../../instances/observe.ts';
import { Reason } from '../../problems/codes.ts';
import type { Problem } from '../../problems/problem.ts';
import type { RepairFacts } from '../../repair/facts.ts';
import type { CrashRecord } from '../records.ts';

/** A guest that was last seen with a process on its primary node. */
export interface SeenGuest {
  readonly node: string;
  /** Only KVM has it. */
  readonly pid: number | undefined;
  readonly seenMs: number;
  /** Corosync's ring at that time. A node cannot reboot without a new one. */
  readonly ring: number | undefined;
}

/** A guest whose process has ended while its node was up. `isReplaced`: it has a new process already. */
export interface EndedGuest extends SeenGuest {
  readonly instance: string;
  readonly isReplaced: boolean;
}

export interface GuestFacts {
  readonly observation: Pick<InstancesSnapshot, 'cluster' | 'instances' | 'askedMs'>;
  readonly membership: Membership;
}

/**
 * Compares a pass with the guests that were seen before. The guests of a node that was away are forgotten.
 * Scenario: `a-reboot-of-the-node-or-a-job-of-an-administrator-is-no-crash`.
 */
export function followGuests(
  before: ReadonlyMap<string, SeenGuest>,
  { observation, membership }: GuestFacts,
) {
  const seen = new Map<string, SeenGuest>();
  const ended: EndedGuest[] = [];
  const { view, states } = membership;
  for (const { name, primary: node } of observation.cluster.instances) {
    const observed = observation.instances.get(name);
    if (observed === undefined || (view !== undefined && states.get(node)?.state !== 'member')) continue;
    const known = before.get(name);
    const last = known?.node === node && known.ring === view?.ring ? known : undefined;
    const { kind } = observed.state;
    const pid = observed.guests[0]?.pid;
    if (kind === 'running' || kind === 'paused') {
      seen.set(name, { node, pid, seenMs: observation.askedMs, ring: view?.ring });
    }
    if (last === undefined) continue;
    // A QEMU that dies while it is asked does not answer. Scenario: `a-crash-counts-although-one-pass-got-no-answer`.
    if (kind === 'busy' || kind === 'unknown') seen.set(name, last);
    // ganeti-watcher may be faster than the next round. Scenario: `a-crash-counts-although-the-watcher-was-faster`.
    const isReplaced = kind === 'running' && pid !== undefined && last.pid !== undefined && pid !== last.pid;
    if ((observed.state.kind === 'down' && observed.state.orderlyEnd === undefined) || isReplaced) {
      ended.push({ ...last, instance: name, isReplaced });
    }
  }
  return { seen, ended };
}

/** These end the process of a guest, and give it a new one if they succeed. */
const RESTARTS = [
  'OP_INSTANCE_REBOOT',
  'OP_INSTANCE_MIGRATE',
  'OP_INSTANCE_FAILOVER',
  'OP_INSTANCE_MOVE',
  'OP_BACKUP_EXPORT',
];

export interface Crash extends EndedGuest {
  readonly atMs: number;
}

/** Undefined if a job may have ended the process. `jobs`: with the full names of their instances. */
export function findCrash(guest: EndedGuest, jobs: readonly InstanceJob[], nowMs: number): Crash | undefined {
  const { instance, seenMs, isReplaced } = guest;
  const since = jobs.filter(
    ({ instances, endedMs = seenMs }) => instances.includes(instance) && endedMs >= seenMs,
  );
  const mayHaveEnded = ({ opcodes, status }: InstanceJob): boolean =>
    opcodes.includes('OP_INSTANCE_SHUTDOWN') ||
    (opcodes.some((id) => RESTARTS.includes(id)) && (isReplaced || status === 'failed'));
  if (since.some(mayHaveEnded)) return undefined;
  // A start by ganeti-watcher may be minutes ago, because it starts no pass.
  const start = since.find(({ opcodes }) => opcodes.includes('OP_INSTANCE_STARTUP'));
  return { ...guest, atMs: Math.min(nowMs, start?.endedMs ?? nowMs) };
}

/** Crashes with less time between them are counted together. The count is forgotten after this time without one. */
const SERIES_MS = 86_400_000;

function isRecent({ atMs }: CrashRecord, nowMs: number): boolean {
  return Math.abs(nowMs - atMs) < SERIES_MS;
}

/** Returns the records with these crashes, and with the restarts of the guests that run again. */
export function noteCrashes(
  before: readonly CrashRecord[],
  crashed: readonly Crash[],
  running: ReadonlyMap<string, SeenGuest>,
  nowMs: number,
): CrashRecord[] {
  const records = new Map(before.map((record) => [record.instance, record]));
  for (const { instance, node, atMs } of crashed) {
    const known = records.get(instance);
    const { count, isTold } =
      known !== undefined && isRecent(known, nowMs) ? known : { count: 0, isTold: false };
    records.set(instance, { instance, node, atMs, count: count + 1, restart: null, isTold });
  }
  return [...records.values()].map((record) => {
    const node = running.get(record.instance)?.node;
    return record.restart === null && node !== undefined
      ? { ...record, restart: { node, atMs: nowMs } }
      : record;
  });
}

/**
 * A restart hides its cause, so a second crash is a problem. An instance that was stopped or removed has none.
 * Scenario: `the-first-restart-is-told-and-repeated-crashes-are-a-problem`.
 */
export function findRepeatedCrashes(
  records: readonly CrashRecord[],
  { instances, nowMs }: Pick<RepairFacts, 'instances' | 'nowMs'>,
): readonly Problem[] {
  const wanted = new Set(instances.flatMap(({ name, adminState }) => (adminState === 'up' ? [name] : [])));
  const [newest, ...others] = records
    .filter((record) => record.count > 1 && isRecent(record, nowMs) && wanted.has(record.instance))
    .toSorted((left, right) => right.atMs - left.atMs);
  if (newest === undefined) return [];
  const { instance, count, node, atMs } = newest;
  const names = [newest, ...others].map((record) => record.instance);
  const more = others.length === 0 ? '' : ` Also crashing: ${listSome(names.slice(1))}.`;
  const found = `${instance} keeps crashing: ${count} times, last on ${node} at ${formatTime(atMs)}.${more}`;
  return [{ code: Reason.instanceKeepsCrashing, instances: names, text: found }];
}
