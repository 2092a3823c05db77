// Describes the progress of the DRBD resyncs for which a node maintenance is waiting.

import { formatTruncatedList } from '../../env/format.ts';

/** An instance, with the progress of its DRBD resync if it has one. */
export interface InstanceResyncProgress {
  readonly name: string;
  /** The progress of the resync in whole percent, or undefined if none is running. */
  readonly resyncPercent?: number | undefined;
}

/**
 * Describes the mean progress of the instances' resyncs, or returns undefined if there are none. The text
 * includes the percentage because `repeatUntilDone` restarts its timeout whenever the text changes, and thus
 * waits as long as DRBD makes progress.
 * Scenario: `a-maintenance-waits-for-a-long-resync`.
 */
export function describeResyncs(instances: readonly InstanceResyncProgress[]): string | undefined {
  const syncing = instances.filter(({ resyncPercent }) => resyncPercent !== undefined);
  if (syncing.length === 0) return undefined;

  const total = syncing.reduce((sum, { resyncPercent = 0 }) => sum + resyncPercent, 0);
  const meanPercent = Math.floor(total / syncing.length);
  const names = formatTruncatedList(syncing.map(({ name }) => name));
  return `the resync of ${names} is at ${meanPercent}%`;
}
