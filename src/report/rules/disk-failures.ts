// Decides whether the start of a guest counts as its recovery, judging by the guest's disk requests.

import type { ObservedInstance } from '../../instances/facts.ts';
import type { AffectedInstance } from '../records.ts';

/** How long after a start failing disk requests still belong to the recovery. Later ones are a new outage. */
const AFTER_START_MS = {
  /** The time for a guest to boot, and for the daemon to ask its QEMU. */
  any: 120_000,
  /** The time for requests that have never succeeded, which allows for a slow boot. */
  neverSucceeded: 600_000,
} as const;

/**
 * Removes the start from an instance's record if the guest turns out to be unable to use its disks. That shows
 * only once the guest has booted, which is usually after the recovery has ended.
 * Scenario: `a-guest-that-cannot-write-after-its-failover-has-not-recovered`.
 */
export function discountStartWithDiskFailures(
  hit: AffectedInstance,
  observed: Pick<ObservedInstance, 'guests'> | undefined,
  nowMs: number,
): AffectedInstance {
  const { lateOn, lateMs, ...withoutLateStart } = hit;
  const startMs = hit.runningMs ?? lateMs;
  const started = observed?.guests.find(({ node }) => node === (hit.to ?? lateOn));
  const failures = started?.diskFailures ?? [];
  if (failures.length === 0 || startMs === undefined || hit.hasKeptRunning) return hit;

  const hasNeverSucceeded = failures.some(({ succeeded }) => succeeded === 0);
  const limitMs = hasNeverSucceeded ? AFTER_START_MS.neverSucceeded : AFTER_START_MS.any;
  if (nowMs - startMs > limitMs) return hit;

  return { ...withoutLateStart, to: null, runningMs: null, hadDiskFailures: true };
}
