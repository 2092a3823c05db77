// Builds the facts about the return of the node `b`, for the snapshots of `snapshotOf`.

import type { NodeReturnFacts } from '../../../../src/cluster/rules/snapshot.ts';
import type { FenceEvent } from '../../../../src/pacemaker/crm-mon.ts';
import type { OfflineCause } from '../../../../src/pacemaker/return-records.ts';
import { NOW } from '../../cluster/rules/small-snapshot.ts';

/** How long ago the fencing has cut the power of `b`. */
export const LOST_AGE_MS = 20 * 60_000;

/** By default, ganeti-ha has marked `b` offline after its loss, the failovers have ended, and nothing needs `b`. */
export function returnFactsOf({
  cause = 'lost' as OfflineCause,
  serial = 7,
  cutAgeMs = LOST_AGE_MS,
  isNeeded = false,
  isRecovering = false,
  possiblyUp = [] as readonly string[],
  offline = ['b'],
} = {}): NodeReturnFacts {
  return {
    needs: { nodes: isNeeded ? [{ node: 'b', instance: 'db' }] : [], isRecovering, offline, possiblyUp },
    causes: [{ node: 'b', cause, serial, job: 1 }],
    powerCuts: { b: NOW - cutAgeMs },
    needsMaster: false,
  };
}

/** Returns an entry of the fencing history about `b`. The requester `return` switches it on, and all others off. */
export function fenceEventOf(
  requester: string,
  ageMs: number,
  status: FenceEvent['status'] = 'success',
): FenceEvent {
  const client =
    requester === 'pacemaker' ? 'pacemaker-controld.1' : `stonith_admin.1.ganeti-ha-${requester}`;
  const action = requester === 'return' ? 'on' : 'off';
  return { id: client, target: 'b', origin: 'a', action, client, status, completedMs: NOW - ageMs };
}
