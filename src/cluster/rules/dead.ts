// The one rule that says whether the guests of a node are certainly gone. Pacemaker's `fenced`, `lost` and `left` are
// evidence. `dead` is the verdict of this rule, and the answers of nodes and the repair table use that same word.

import type { BootAnswer } from '../../ganeti/noded.ts';
import { advise, type Remedy } from '../../problems/remedy.ts';
import { hasReason, type ObservedNodeState } from './node-state.ts';

/** The offline job and the jobs that follow it change a node within this time. */
export const OFFLINING_MS = 120_000;

/** A node that does not answer. */
export interface SilentNode {
  /** Undefined without Pacemaker. */
  readonly state: ObservedNodeState | undefined;
  /** Ganeti's flag. */
  readonly isOffline: boolean;
  /** An agent has marked it offline after its fencing, and nobody has changed it since. So it has got no guest. */
  readonly isOfflineSinceProof?: boolean | undefined;
  /** False without Pacemaker, without fencing, and with `evidence:lost`. */
  readonly needsFencingProof: boolean;
}

/**
 * Only a fenced node is dead: guests run on without a network and without any daemon. Where there is no fencing,
 * the offline flag is the only word that can be had.
 * Scenario: `an-offline-node-that-was-not-fenced-keeps-its-guests`.
 */
export function isDead({ state, isOffline, isOfflineSinceProof, needsFencingProof }: SilentNode): boolean {
  if (isOff(state)) return true;
  // Scenario: `a-fenced-node-that-stays-offline-stays-dead`.
  if (isOffline && isOfflineSinceProof === true && hasOldProof(state)) return true;
  return isOffline && !needsFencingProof && state?.state !== 'member';
}

/**
 * It is fenced, and not just by a power cycle through noded. After a power cycle the node is on, so Ganeti may start a
 * guest there. Each repair then needs the node's own answer that it runs none.
 * Scenario: `a-node-that-falls-silent-after-its-power-cycle-is-not-dead`.
 */
export function isOff(state: ObservedNodeState | undefined): boolean {
  return state?.state === 'fenced' && !hasReason(state, 'power-cycled');
}

/** Whether a node has lost all guests since its power cycle was requested. `before`: its boot ID at that time. */
export function hasRebootedEmpty(before: string | undefined, now: BootAnswer): boolean {
  return before !== undefined && now.kind === 'ok' && now.bootId !== before && now.guests.length === 0;
}

/** It was fenced, but this host cannot rule out that it has booted and left again. */
export function hasOldProof(state: ObservedNodeState | undefined): boolean {
  return state?.reasons.some(({ rule }) => rule === 'fencing-not-observed') === true;
}

/** How a person gets the proof. `name`: of the node. */
export function adviseProof(name: string): Remedy {
  return [
    ...advise('To cut its power', `gnt-ha fence ${name}`),
    ...advise('Only if its power is off already', `gnt-ha recover ${name}`),
  ];
}
