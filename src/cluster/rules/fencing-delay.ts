// Decides whether a fencing that Pacemaker has requested proceeds, is delayed, or is canceled. These
// decisions never serve as proof that a node is off.

import type { ResourcePlacement } from '../../pacemaker/cib.ts';
import type { ClusterState } from '../../pacemaker/crm-mon.ts';
import { parseFencingRequester } from '../../pacemaker/fencing.ts';
import {
  FENCING_DELAY_PER_ATTEMPT_MS,
  type FencingDelayReason,
  type FencingDelayRecord,
  isFencingDelayActive,
} from '../../pacemaker/fencing-delays.ts';

/** The facts that determine whether the fencing of a node is delayed. */
export interface FencingDelayFacts {
  /** Pacemaker's name of the node that is to be fenced. */
  readonly node: string;
  readonly state: ClusterState;
  readonly isPaused: boolean;
  /** Whether noded on the node answers with the cluster's certificate. */
  readonly isAnswering: boolean;
  /** Whether the node has been missing since the cluster started or regained quorum. */
  readonly isAfterRestart: boolean;
  /** Whether this fencing attempt, or the one just before it, has already been delayed. */
  readonly isHeld: boolean;
  /** Whether the fencing has waited for less than `nodes.return-wait`. */
  readonly hasTimeLeft: boolean;
}

/**
 * What happens to a pending fencing. It is canceled if the node has `returned`, or if Pacemaker requested it
 * on facts that are now `outdated`. Pacemaker asks again if it still wants the fencing.
 */
export type FencingDelayDecision =
  | { readonly kind: 'hold'; readonly reason: FencingDelayReason }
  | { readonly kind: 'fence' | 'returned' | 'outdated' };

/** Decides whether a pending fencing proceeds, waits or is canceled. */
export function decideFencingDelay(facts: FencingDelayFacts): FencingDelayDecision {
  const { state } = facts;
  const target = state.nodes.find(({ name }) => name === facts.node);
  if (target === undefined || !isOnlyPacemakerAsking(facts)) return { kind: 'fence' };

  // A lost remote node cannot return, because Pacemaker reconnects to it only after fencing it.
  const canReturn = target.type === 'member';
  const isCleanAgain = canReturn && !target.unclean;
  if (isCleanAgain && (target.online || target.pending)) return { kind: 'returned' };

  // Trust "no quorum" only if there is a DC, because the quorum is not known during a DC election.
  const isMinority = !state.quorum && state.dc !== undefined;
  const isCalledOff = isCleanAgain || state.maintenanceMode || !state.stonithEnabled;
  if (facts.isHeld && (isMinority || isCalledOff)) return { kind: 'outdated' };

  const reason = findFencingDelayReason({ ...facts, canWait: canReturn && facts.hasTimeLeft });
  return reason === undefined ? { kind: 'fence' } : { kind: 'hold', reason };
}

/**
 * Returns why the fencing of a lost node should wait, or undefined if it should not.
 *
 * @param facts.canWait Whether the node could still return in time.
 */
export function findFencingDelayReason(
  facts: Pick<FencingDelayFacts, 'isPaused' | 'isAfterRestart' | 'isAnswering'> & {
    readonly canWait: boolean;
  },
): FencingDelayReason | undefined {
  // Scenario: `a-pause-holds-back-the-fencing-until-it-ends`.
  if (facts.isPaused) return 'pause';
  if (!facts.canWait) return undefined;

  // Scenario: `a-node-that-is-late-after-a-loss-of-quorum-keeps-its-power`.
  if (facts.isAfterRestart) return 'restart';

  // Scenario: `a-node-that-still-answers-gets-a-limited-time-to-return`.
  return facts.isAnswering ? 'answers' : undefined;
}

/**
 * Whether all pending requests to fence the node are Pacemaker's own. Only then may the fencing be delayed:
 * the fencer merges requests for the same node, so a delay would also hold up a deliberate request by an
 * administrator or by ganeti-ha.
 */
function isOnlyPacemakerAsking({ node, state }: FencingDelayFacts): boolean {
  const asking = state.fenceEvents.filter(
    ({ target, status, action }) => target === node && status === 'pending' && action !== 'on',
  );
  return asking.length > 0 && asking.every(({ client }) => parseFencingRequester(client) === 'pacemaker');
}

/**
 * Whether the node has been missing ever since the cluster started or regained quorum.
 *
 * Regained quorum is recognized by `ganeti-node` running on no member: Pacemaker stops it when quorum is
 * lost, and starts it again only after the pending fencing. Unlike a time window, this test does not match a
 * node that rejoined and then died.
 */
export function isNodeAbsentSinceQuorumFormed(
  node: string,
  { nodes }: ClusterState,
  placement: ResourcePlacement | undefined,
): boolean {
  const isStartupFencing = nodes.some(
    ({ name, unclean, expectedUp }) => name === node && unclean && !expectedUp,
  );
  if (isStartupFencing) return true;

  const agents =
    placement?.instances.filter(({ type, disabled }) => type === 'ganeti-node' && !disabled) ?? [];

  // Leave out nodes in maintenance mode, where Pacemaker does not stop `ganeti-node` when quorum is lost.
  // Scenario: `a-node-in-maintenance-mode-does-not-end-the-wait-for-a-late-one`.
  const members = nodes.filter(
    ({ type, online, standby, maintenance }) => type === 'member' && online && !standby && !maintenance,
  );
  const hasAgent = members.some(({ name }) => agents.some((agent) => agent.nodes.includes(name)));
  return agents.length > 0 && members.length > 0 && !hasAgent;
}

/**
 * Returns how long the fencing has already been delayed in the node's current outage, or undefined if no
 * delay is stored for this outage. A delay stored in the current Corosync ring is attributed to this outage
 * whatever its timestamp, so that a wrong clock cannot restart the delay forever.
 */
export function computeElapsedFencingDelayMs(
  hold: FencingDelayRecord | undefined,
  ring: number,
  nowMs: number,
): number | undefined {
  if (hold === undefined || hold.state === 'returned') return undefined;
  if (isFencingDelayActive(hold, nowMs)) return hold.waitedMs + Math.abs(nowMs - hold.writtenMs);
  return hold.ring === ring ? hold.waitedMs + FENCING_DELAY_PER_ATTEMPT_MS : undefined;
}
