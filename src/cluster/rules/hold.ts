// Decides whether a fencing that Pacemaker has begun goes on, waits, or ends. No answer here proves a death.

import type { ResourcePlacement } from '../../pacemaker/cib.ts';
import type { ClusterState } from '../../pacemaker/crm-mon.ts';
import { findRequesterOf } from '../../pacemaker/fencing.ts';
import { ATTEMPT_MS, type Hold, type HoldReason, isHeldNow } from '../../pacemaker/holds.ts';

export interface HoldFacts {
  /** Pacemaker's name. */
  readonly node: string;
  readonly state: ClusterState;
  readonly isPaused: boolean;
  /** With the cluster's certificate. */
  readonly isAnswering: boolean;
  readonly isAfterRestart: boolean;
  /** This attempt, or the one just before it, has been held. */
  readonly isHeld: boolean;
  readonly hasTimeLeft: boolean;
}

export type HoldDecision =
  | { readonly kind: 'hold'; readonly reason: HoldReason }
  /** `outdated`: Pacemaker has decided on facts that no longer hold. If it still wants the fencing, it asks again. */
  | { readonly kind: 'fence' | 'returned' | 'outdated' };

export function decideHold(facts: HoldFacts): HoldDecision {
  const { state } = facts;
  const seen = state.nodes.find(({ name }) => name === facts.node);
  if (seen === undefined || !isOnlyPacemakerAsking(facts)) return { kind: 'fence' };
  // Pacemaker does not connect to a lost remote node before it is fenced. So that node cannot return.
  const canReturn = seen.type === 'member';
  if (canReturn && !seen.unclean && (seen.online || seen.pending)) return { kind: 'returned' };
  // While a DC is elected, the quorum is not known.
  const isMinority = !state.quorum && state.dc !== undefined;
  const isCalledOff = (canReturn && !seen.unclean) || state.maintenanceMode || !state.stonithEnabled;
  if (facts.isHeld && (isMinority || isCalledOff)) return { kind: 'outdated' };
  const reason = findHoldReason({ ...facts, canWait: canReturn && facts.hasTimeLeft });
  return reason === undefined ? { kind: 'fence' } : { kind: 'hold', reason };
}

/** Why the fencing of a lost node waits. Undefined if it does not. `canWait`: the node could still return in time. */
export function findHoldReason(
  facts: Pick<HoldFacts, 'isPaused' | 'isAfterRestart' | 'isAnswering'> & { readonly canWait: boolean },
): HoldReason | undefined {
  // Scenario: `a-pause-holds-back-the-fencing-until-it-ends`.
  if (facts.isPaused) return 'pause';
  if (!facts.canWait) return undefined;
  // Scenario: `a-node-that-is-late-after-a-loss-of-quorum-keeps-its-power`.
  if (facts.isAfterRestart) return 'restart';
  // Scenario: `a-node-that-still-answers-gets-a-limited-time-to-return`.
  return facts.isAnswering ? 'answers' : undefined;
}

/** A person or ganeti-ha asks for a fencing on purpose. Pacemaker merges such a request with its own. */
function isOnlyPacemakerAsking({ node, state }: HoldFacts): boolean {
  const asking = state.fenceEvents.filter(
    ({ target, status, action }) => target === node && status === 'pending' && action !== 'on',
  );
  return asking.length > 0 && asking.every(({ client }) => findRequesterOf(client) === 'pacemaker');
}

/**
 * Whether the node has been missing since the cluster started, or since quorum came back. Pacemaker stops ganeti-node
 * without quorum, and starts nothing before the fencing. So no clock is needed, and a node that dies in a cluster
 * that has just become whole does not wait.
 */
export function isMissingSinceRestart(
  node: string,
  { nodes }: ClusterState,
  placement: ResourcePlacement | undefined,
): boolean {
  if (nodes.some(({ name, unclean, expectedUp }) => name === node && unclean && !expectedUp)) return true;
  const agents =
    placement?.instances.filter(({ type, disabled }) => type === 'ganeti-node' && !disabled) ?? [];
  // In maintenance mode the agent never stops.
  // Scenario: `a-node-in-maintenance-mode-does-not-end-the-wait-for-a-late-one`.
  const members = nodes.filter(
    ({ type, online, standby, maintenance }) => type === 'member' && online && !standby && !maintenance,
  );
  const hasAgent = members.some(({ name }) => agents.some((agent) => agent.nodes.includes(name)));
  return agents.length > 0 && members.length > 0 && !hasAgent;
}

/**
 * Returns how long earlier attempts have waited for this absence of the node. Undefined if it is a new absence. In
 * the same ring it is the same absence, so that a wrong clock cannot make the wait endless.
 */
export function findWaitedMs(hold: Hold | undefined, ring: number, nowMs: number): number | undefined {
  if (hold === undefined || hold.state === 'returned') return undefined;
  if (isHeldNow(hold, nowMs)) return hold.waitedMs + Math.abs(nowMs - hold.writtenMs);
  return hold.ring === ring ? hold.waitedMs + ATTEMPT_MS : undefined;
}
