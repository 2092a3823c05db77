// The one rule that says whether the guests of a node are certainly gone.

import type { ObservedNodeState } from './node-state.ts';

/** A node that does not answer. */
export interface SilentNode {
  /** Undefined without Pacemaker. */
  readonly state: ObservedNodeState | undefined;
  /** Ganeti's flag. */
  readonly isOffline: boolean;
  /** False without Pacemaker, without fencing, and with `evidence=lost`. */
  readonly needsFencingProof: boolean;
}

/**
 * Only a fenced node is dead: guests run on without a network and without any daemon. Where there is no fencing,
 * the offline flag is the only word that can be had.
 * Scenario: `an-offline-node-that-was-not-fenced-keeps-its-guests`.
 */
export function isDead({ state, isOffline, needsFencingProof }: SilentNode): boolean {
  if (state?.state === 'fenced') return true;
  return isOffline && !needsFencingProof && state?.state !== 'member';
}

/** How a person gets the proof. `name`: Pacemaker's name of the node. */
export function adviseProof(name: string): string {
  return `To cut its power: stonith_admin --fence ${name}. Only if its power is off already: stonith_admin --confirm ${name}`;
}
