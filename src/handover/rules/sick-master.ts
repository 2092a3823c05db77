// Decides when a sick master, one with a faulty disk, daemon or network, asks to give up its role.

import {
  hasLostPrimaryNetwork,
  readMasterHandoverAttribute,
} from '../../cluster/rules/host-fault-attributes.ts';
import { findNodesWithState } from '../../cluster/rules/snapshot.ts';
import type { PacemakerNode } from '../../pacemaker/crm-mon.ts';
import { type HandoverRequest, readOwnFault, type SuccessionFacts } from './decide.ts';

/** How long a local fault must last before anything is done, so that a briefly full disk does not move the role. */
const SICK_FOR_MS = 35_000;

/** How long a sick master waits for running jobs. The wait is limited, because on a read-only disk they may never end. */
const WAIT_FOR_JOBS_MS = 600_000;

/** Returns the request of a master whose published fault has lasted, and undefined for any other master. */
export function planSickMasterRequest(
  facts: Pick<SuccessionFacts, 'cluster' | 'ssconf' | 'nowMs'>,
): HandoverRequest | undefined {
  const { cluster, nowMs } = facts;
  const sickMs = Math.abs(nowMs - (readOwnFault(facts)?.atMs ?? nowMs));
  if (sickMs < SICK_FOR_MS) return undefined;

  // The guests of a fenced node need a working master to be restarted.
  const isUrgent = findNodesWithState(cluster, 'fenced').size > 0 || sickMs >= WAIT_FOR_JOBS_MS;
  return { reason: 'fault', awaits: isUrgent ? 'no-job' : 'all-jobs' };
}

/**
 * How long the master's request to be fenced must have stood. When a network returns after a general failure,
 * the master's link may merely be the last one to come up.
 */
const REQUEST_MS = 30_000;

/** Whether a master is still without its primary network, and has been asking to be fenced for long enough. */
export function isFencingOfMasterDue(master: PacemakerNode, nowMs: number): boolean {
  const request = readMasterHandoverAttribute(master);
  const hasAsked = request?.word === 'fence' && Math.abs(nowMs - request.atMs) >= REQUEST_MS;
  return hasAsked && hasLostPrimaryNetwork(master);
}
