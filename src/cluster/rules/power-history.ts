// Reads from Pacemaker's fencing history who has switched a node off, and whether it was switched on since.

import type { FenceEvent } from '../../pacemaker/crm-mon.ts';
import { findLastFencing, parseFencingRequester } from '../../pacemaker/fencing.ts';
import type { OfflineCause, PowerCutRecords } from '../../pacemaker/return-records.ts';
import type { ClusterNode } from './node.ts';

/**
 * The time within which two fencings belong to the same outage. Pacemaker may add its own fencing when a node
 * that somebody else is fencing leaves the cluster.
 */
const SAME_OUTAGE_MS = 120_000;

/** Returns when the latest successful one of these operations ended, or undefined if none has succeeded. */
export function findLastSuccessMs(events: readonly FenceEvent[]): number | undefined {
  return findLastFencing(events.filter(({ status }) => status === 'success'))?.completedMs;
}

/** Determines from a node's fencings how its last outage began. */
export function determineOutageCause(
  fencings: readonly FenceEvent[],
): Extract<OfflineCause, 'lost' | 'down' | 'fenced-by-hand'> {
  const original = listOriginalFencings(fencings);
  const lastMs = findLastSuccessMs(original);
  if (lastMs === undefined) return 'down';

  // A request that has failed counts too. It shows what its author wanted, and may have cut the power.
  const requests = original.filter(({ completedMs = lastMs }) => completedMs >= lastMs - SAME_OUTAGE_MS);
  if (requests.some(({ client }) => parseFencingRequester(client) === 'person')) return 'fenced-by-hand';
  return requests.every(isRequestedByCluster) ? 'lost' : 'down';
}

/** Whether the cluster has asked for this fencing by itself, and not because of something that a person did. */
export function isRequestedByCluster({ client }: FenceEvent): boolean {
  return ['pacemaker', 'fault', 'missing'].includes(parseFencingRequester(client));
}

/** Leaves out the fencings of a missing node, which only renew the proof of an earlier one. */
function listOriginalFencings(fencings: readonly FenceEvent[]): readonly FenceEvent[] {
  return fencings.filter(({ client }) => parseFencingRequester(client) !== 'missing');
}

/** For how long after a fencing its node may be switched on automatically. Later, an administrator decides. */
export const POWER_ON_WINDOW_MS = 30 * 60_000;

/** How long after a fencing the record of its power cut may still be on its way. */
const RECORD_DUE_MS = 30_000;

/**
 * Says whether a fencing has cut the power of the node in its present outage.
 * - `recent`: it has, within `POWER_ON_WINDOW_MS`.
 * - `old`: it has, but earlier.
 * - `undecided`: the node has only just been fenced.
 * - `unproven`: the node was already off, or nobody knows.
 */
export function judgePowerCut(
  { fencings, pacemaker }: ClusterNode,
  records: PowerCutRecords,
  nowMs: number,
): 'recent' | 'old' | 'undecided' | 'unproven' {
  const cutMs = records[pacemaker?.name ?? ''] ?? Number.NaN;

  // Each node stamps a fencing by its own clock, so the times need not be equal.
  const since = listOriginalFencings(fencings).filter(
    ({ completedMs = 0 }) => completedMs > cutMs - SAME_OUTAGE_MS,
  );
  const isOfThisOutage =
    (findLastSuccessMs(since) ?? 0) < cutMs + SAME_OUTAGE_MS && since.every(isRequestedByCluster);
  if (isOfThisOutage) return Math.abs(nowMs - cutMs) < POWER_ON_WINDOW_MS ? 'recent' : 'old';

  return Math.abs(nowMs - (findLastSuccessMs(fencings) ?? 0)) < RECORD_DUE_MS ? 'undecided' : 'unproven';
}

/** Returns the latest attempt to switch the node on since its last fencing, including an unfinished one. */
export function findPowerOnSinceFencing({ fencings, powerOns = [] }: ClusterNode): FenceEvent | undefined {
  const pending = powerOns.find(({ status }) => status === 'pending');
  const fencedMs = findLastSuccessMs(fencings) ?? 0;
  return findLastFencing(powerOns.filter(({ completedMs = 0 }) => completedMs >= fencedMs)) ?? pending;
}

/** Whether ganeti-ha has requested this power-on without an administrator. */
export function isAutomaticPowerOn(event: FenceEvent | undefined): boolean {
  return parseFencingRequester(event?.client ?? '') === 'return';
}
