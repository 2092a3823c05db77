// Reads from Pacemaker's fencing history who has switched a node off, and whether it was switched on since.

import type { FenceEvent } from '../../pacemaker/crm-mon.ts';
import { findLastFencing, parseFencingRequester } from '../../pacemaker/fencing.ts';
import type { OfflineCause } from '../../pacemaker/return-records.ts';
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
  // The fencing of a missing node only renews the proof of an earlier fencing.
  const original = fencings.filter(({ client }) => parseFencingRequester(client) !== 'missing');
  const lastMs = findLastSuccessMs(original);
  if (lastMs === undefined) return 'down';

  // A request that has failed counts too. It shows what its author wanted, and may have cut the power.
  const requesters = original
    .filter(({ completedMs = lastMs }) => completedMs >= lastMs - SAME_OUTAGE_MS)
    .map(({ client }) => parseFencingRequester(client));
  if (requesters.includes('person')) return 'fenced-by-hand';
  return requesters.every((requester) => requester === 'pacemaker') ? 'lost' : 'down';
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
