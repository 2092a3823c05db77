// Decides whether a node is "dead", which throughout ganeti-ha means that its guests have certainly stopped.
// The node states `fenced`, `lost` and `left` are only inputs to that decision.

import { shell } from '../../env/quote.ts';
import type { BootIdAndGuestsAnswer } from '../../ganeti/noded.ts';
import { advise, type Remedy } from '../../problems/remedy.ts';
import { hasNodeStateReason, type ObservedNodeState } from './node-state.ts';

/**
 * The longest expected time from fencing a node until the Ganeti jobs that mark it offline have finished. If
 * the node's entry in Ganeti changes later, something else changed it, such as a readmission.
 */
export const MAX_FENCING_TO_OFFLINE_MS = 120_000;

/** A node that does not answer. */
export interface UnresponsiveNodeFacts {
  /** The node's state in the cluster, or undefined without Pacemaker. */
  readonly state: ObservedNodeState | undefined;
  /** Whether the node is marked offline in Ganeti. */
  readonly isOffline: boolean;
  /**
   * Whether the node was fenced, was then marked offline by ganeti-ha, and has not been modified in Ganeti
   * since. In that case Ganeti cannot have started a guest on it.
   */
  readonly isOfflineSinceProof?: boolean | undefined;
  /**
   * Whether the node must have been fenced to be regarded as dead. False if the cluster has no Pacemaker or
   * no fencing, or has the tag `ocf:node-offline:evidence:lost`.
   */
  readonly needsFencingProof: boolean;
}

/**
 * Whether the guests of a silent node are certainly gone. Only fencing proves that, because guests keep
 * running without a network and without any daemon. Where there is no fencing, the offline flag has to
 * suffice.
 * Scenario: `an-offline-node-that-was-not-fenced-keeps-its-guests`.
 */
export function isDead({
  state,
  isOffline,
  isOfflineSinceProof,
  needsFencingProof,
}: UnresponsiveNodeFacts): boolean {
  if (isPoweredOffByFencing(state)) return true;
  if (!isOffline) return false;

  // Scenario: `a-fenced-node-that-stays-offline-stays-dead`.
  const isEmptySinceFencing = isOfflineSinceProof === true && hasStaleFencingProof(state);
  const isOfflineFlagEnough = !needsFencingProof && state?.state !== 'member';
  return isEmptySinceFencing || isOfflineFlagEnough;
}

/**
 * Whether a node is fenced. A power cycle through Ganeti's noded does not count.
 *
 * A power-cycled node boots again, and Ganeti could start guests on it. It must therefore be asked for its
 * running guests before each instance repair.
 * Scenario: `a-node-that-falls-silent-after-its-power-cycle-is-not-dead`.
 */
export function isPoweredOffByFencing(state: ObservedNodeState | undefined): boolean {
  return state?.state === 'fenced' && !hasNodeStateReason(state, 'power-cycled');
}

/** Says how a node in the state `fenced` is known to have stopped. The result completes the node's name. */
export function describeProofOfPowerOff(state: ObservedNodeState): string {
  if (hasNodeStateReason(state, 'power-cycled')) return 'was rebooted by a power cycle';
  return hasNodeStateReason(state, 'confirmed-off')
    ? 'was confirmed as off by an administrator'
    : 'was fenced';
}

/**
 * Whether a node has rebooted since its power cycle was requested, and runs no guests.
 *
 * @param before The node's boot ID at the time of the request.
 */
export function hasRebootedWithoutGuests(before: string | undefined, now: BootIdAndGuestsAnswer): boolean {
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
    ...advise('To cut its power', shell`gnt-ha fence ${name}`),
    ...advise('Only if its power is off already', shell`gnt-ha recover ${name}`),
  ];
}
