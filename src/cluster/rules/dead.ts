// The one rule that says whether the guests of a node are certainly gone. Pacemaker's `fenced`, `lost` and
// `left` are evidence. `dead` is the verdict of this rule, and the answers of nodes and the repair table use
// that same word.

import type { BootAnswer } from '../../ganeti/noded.ts';
import { advise, type Remedy } from '../../problems/remedy.ts';
import { hasReason, type ObservedNodeState } from './node-state.ts';

/** The time after a fencing within which the offline job and its follow-up jobs change the node in Ganeti. */
export const MAX_FENCING_TO_OFFLINE_MS = 120_000;

/** A node that does not answer. */
export interface SilentNode {
  /** The node's state in the cluster, or undefined without Pacemaker. */
  readonly state: ObservedNodeState | undefined;
  /** Whether the node is marked offline in Ganeti. */
  readonly isOffline: boolean;
  /**
   * Whether the node is unchanged since an agent marked it offline after fencing, and so has no new guest.
   */
  readonly isOfflineSinceProof?: boolean | undefined;
  /**
   * Whether only fencing proves a death. It is false without Pacemaker or fencing, and with `evidence:lost`.
   */
  readonly needsFencingProof: boolean;
}

/**
 * Whether the guests of a silent node are certainly gone. Only fencing proves that, because guests keep
 * running without a network and without any daemon. Where there is no fencing, the offline flag has to
 * suffice.
 * Scenario: `an-offline-node-that-was-not-fenced-keeps-its-guests`.
 */
export function isDead({ state, isOffline, isOfflineSinceProof, needsFencingProof }: SilentNode): boolean {
  if (isPoweredOffByFencing(state)) return true;
  if (!isOffline) return false;

  // Scenario: `a-fenced-node-that-stays-offline-stays-dead`.
  const isEmptySinceFencing = isOfflineSinceProof === true && hasStaleFencingProof(state);
  const isOfflineFlagEnough = !needsFencingProof && state?.state !== 'member';
  return isEmptySinceFencing || isOfflineFlagEnough;
}

/**
 * Whether the node is fenced by other means than a power cycle through noded. After a power cycle the node is
 * on, so Ganeti may start a guest there, and each repair needs the node's own answer that it runs none.
 * Scenario: `a-node-that-falls-silent-after-its-power-cycle-is-not-dead`.
 */
export function isPoweredOffByFencing(state: ObservedNodeState | undefined): boolean {
  return state?.state === 'fenced' && !hasReason(state, 'power-cycled');
}

/**
 * Whether a node has rebooted since its power cycle was requested, and runs no guests.
 *
 * @param before The node's boot ID at the time of the request.
 */
export function hasRebootedEmpty(before: string | undefined, now: BootAnswer): boolean {
  return (
    before !== undefined && now.kind === 'ok' && now.value.bootId !== before && now.value.guests.length === 0
  );
}

/** Whether the node was fenced, but this host cannot rule out that it has booted and left again since. */
export function hasStaleFencingProof(state: ObservedNodeState | undefined): boolean {
  return state?.reasons.some(({ rule }) => rule === 'fencing-not-observed') === true;
}

/** Returns the commands with which an administrator can establish that the named node is off. */
export function adviseFenceOrRecover(name: string): Remedy {
  return [
    ...advise('To cut its power', `gnt-ha fence ${name}`),
    ...advise('Only if its power is off already', `gnt-ha recover ${name}`),
  ];
}
