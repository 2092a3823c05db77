// Builds the facts about the return of the node `b`, for the snapshots of `snapshotOf`.

import type { NodeReturnFacts } from '../../../../src/cluster/rules/snapshot.ts';
import type { OfflineCause } from '../../../../src/pacemaker/return-records.ts';

/** By default, ganeti-ha has marked `b` offline after its loss, the failovers have ended, and nothing needs `b`. */
export function returnFactsOf({
  cause = 'lost' as OfflineCause,
  serial = 7,
  isNeeded = false,
  isRecovering = false,
  offline = ['b'],
} = {}): NodeReturnFacts {
  return {
    needs: { nodes: isNeeded ? [{ node: 'b', instance: 'db' }] : [], isRecovering, offline },
    causes: [{ node: 'b', cause, serial, job: 1 }],
    powerOns: [],
    needsMaster: false,
  };
}
