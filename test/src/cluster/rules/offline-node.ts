// An offline node and a healthy cluster, from which tests build their cases.

import type { CrmMonNode } from '../../../../src/cluster/rules/node-state.ts';

/** Returns an offline node as Pacemaker shows it, with all flags false. */
export function goneNode(name: string): CrmMonNode {
  return {
    name,
    type: 'member',
    online: false,
    pending: false,
    unclean: false,
    standby: false,
    maintenance: false,
    shutdown: false,
    expectedUp: false,
  };
}

/** A cluster with quorum, fencing and a known fencing history, so that nothing here makes a node state unknown. */
export const HEALTHY_CLUSTER = {
  quorum: true,
  stonithEnabled: true,
  maintenanceMode: false,
  fenceHistoryKnown: true,
} as const;
