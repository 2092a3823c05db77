// Decides from QEMU's counters whether the disk requests of a guest fail, and describes the failures.

import { formatTruncatedList } from '../../env/format.ts';
import type { DiskRequestCount } from '../../ganeti/block-stats.ts';
import { Reason } from '../../problems/codes.ts';
import type { Problem } from '../../problems/problem.ts';
import { advise } from '../../problems/remedy.ts';
import type { Guest } from '../facts.ts';

/** The counts of one kind of request when its latest failure was first seen, at the uptime `seenMs`. */
export interface LastDiskFailure extends DiskRequestCount {
  readonly seenMs: number;
}

/**
 * How long no request may fail before a success ends the failure. Without this time, a disk on which only
 * some requests fail would look healthy to the second of two quick queries.
 */
const QUIET_MS = 15_000;

/**
 * Returns the requests of one QEMU process that fail now, and the records that the next call needs.
 *
 * The counters do not show the order of the requests, so only a success that is counted after the last failure
 * was seen ends that failure. Time alone does not, because a guest gives up writing after errors.
 * Scenario: `a-guest-whose-writes-fail-is-critical-until-they-succeed`.
 */
export function assessDiskRequests(
  counts: readonly DiskRequestCount[],
  before: readonly LastDiskFailure[],
  uptimeMs: number,
): { failing: DiskRequestCount[]; records: LastDiskFailure[] } {
  const failing: DiskRequestCount[] = [];
  const records: LastDiskFailure[] = [];

  for (const count of counts.filter(({ failed }) => failed > 0)) {
    const last = before.find((record) => isStillLast(record, count)) ?? { ...count, seenMs: uptimeMs };
    records.push(last);

    const hasSucceededSince = count.succeeded > last.succeeded;
    const isQuiet = uptimeMs - last.seenMs >= QUIET_MS;
    if (!hasSucceededSince || !isQuiet) failing.push(count);
  }

  return { failing, records };
}

/** Whether a record belongs to the counted requests, and none of them has failed since. */
function isStillLast(record: LastDiskFailure, { disk, request, failed }: DiskRequestCount): boolean {
  return record.disk === disk && record.request === request && record.failed === failed;
}

/** Describes failing requests as a clause, such as "its disk requests fail: writes on disk-1a (3 failed, 0 succeeded)". */
export function describeDiskFailures(failures: readonly DiskRequestCount[]): string {
  const parts = failures.map(
    ({ disk, request, failed, succeeded }) =>
      `${request} on ${disk} (${failed} failed, ${succeeded} succeeded)`,
  );
  return `its disk requests fail: ${formatTruncatedList(parts, ', ', 3)}`;
}

/** Returns the problem of an instance whose guest runs, but whose disk requests fail or cannot be counted. */
export function findDiskProblem(name: string, guests: readonly Guest[]): Problem | undefined {
  const guest = guests.find(({ activity }) => activity === 'running' || activity === 'sending');
  if (guest === undefined) return undefined;

  const { node, diskFailures = [] } = guest;
  const common = { instances: [name], cause: `disks on ${node}` };
  if (diskFailures === null) {
    const text = `${name}: its QEMU on ${node} does not say whether its disk requests succeed`;
    const remedy = advise(`Check whether the storage of ${node} hangs.`);
    return { ...common, code: Reason.instanceStateUnknown, text, remedy };
  }
  if (diskFailures.length === 0) return undefined;

  const text = `${name} runs on ${node}, but ${describeDiskFailures(diskFailures)}`;
  return { ...common, code: Reason.diskRequestsFail, text };
}
