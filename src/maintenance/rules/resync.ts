// How the commands for planned work tell a wait for resyncs.

import { listSome } from '../../env/format.ts';

export interface Resyncing {
  readonly name: string;
  /** How far its resync is, in whole percent. Undefined without a resync. */
  readonly resyncPercent?: number | undefined;
}

/**
 * Undefined if none of these instances has a resync. The text changes with the progress. A wait is given up only if its
 * text stays the same, so this one lasts as long as DRBD gets on. Scenario: `a-maintenance-waits-for-a-long-resync`.
 */
export function describeResyncs(instances: readonly Resyncing[]): string | undefined {
  const open = instances.filter(({ resyncPercent }) => resyncPercent !== undefined);
  if (open.length === 0) return undefined;
  const mean = Math.floor(open.reduce((sum, { resyncPercent = 0 }) => sum + resyncPercent, 0) / open.length);
  return `the resync of ${listSome(open.map(({ name }) => name))} is at ${mean}%`;
}
