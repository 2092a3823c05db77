// Determines the state of each node: member, left, fenced, lost or unknown.

import type { Result } from '../../env/attempt.ts';
import { SHUTTING_DOWN_ATTRIBUTE } from '../../pacemaker/attributes.ts';
import type { ClusterState, FenceEvent, PacemakerNode } from '../../pacemaker/crm-mon.ts';
import { FENCING_DELAY_REASON_TEXTS } from '../../pacemaker/fencing-delays.ts';
import {
  type FenceEventSummary,
  type FencingEvidence,
  findFencingEvidence,
  type LocalFencingHistory,
  POWER_CYCLE_ACTION,
} from './fencing-proof.ts';

/** The state of a node. `left` follows a clean shutdown; a `lost` node has vanished and is not fenced yet. */
export type NodeStateName = 'member' | 'left' | 'fenced' | 'lost' | 'unknown';

/** Why a node has this state: `rule` for programs, `text` for people. */
interface StateReason {
  readonly rule: NodeStateReasonId;
  readonly text: string;
}

/** The machine-readable name of a reason for a node's state. */
export type NodeStateReasonId =
  | 'no-cluster-state'
  | 'not-mapped'
  | 'ambiguous-name'
  | 'not-in-pacemaker'
  | 'not-a-cluster-node'
  | 'online'
  | 'pending'
  | 'corosync-member'
  | 'standby'
  | 'maintenance'
  | 'shutting-down'
  | 'going-down'
  | 'unclean-online'
  | 'membership-not-known'
  | 'fencing-proven'
  | 'confirmed-off'
  | 'power-cycled'
  | 'fenced-but-unclean'
  | 'fencing-not-observed'
  | 'watchdog-broken'
  | 'notified-without-event'
  | 'fence-history-not-known'
  | 'gone-unfenced'
  | 'gone-but-answers'
  | 'fencing-under-way'
  | 'gone-without-quorum'
  | 'remote-disconnected'
  | 'clean-stop'
  | 'simulated-unproven';

/** The state of a node, with the reasons for it. */
export interface ObservedNodeState {
  /** Ganeti's name of the node. */
  readonly node: string;
  readonly state: NodeStateName;
  readonly reasons: readonly StateReason[];
}

/** The fields of a node's entry in crm_mon's output from which the node's state is determined. */
export type CrmMonNode = Omit<PacemakerNode, 'id' | 'attributes'> &
  Partial<Pick<PacemakerNode, 'attributes'>>;

type Mapping =
  | { readonly kind: 'mapped'; readonly pacemaker: string; readonly how: string }
  | { readonly kind: 'none'; readonly text: string }
  | { readonly kind: 'ambiguous'; readonly text: string };

interface UnfinishedFencing {
  /** Whether the fencing is still on its first try, or an attempt has already failed. */
  readonly kind: 'first-try' | 'failing';
  readonly text: string;
}

/** The facts about one node from which its state is determined. */
export interface NodeFacts {
  /** The node's name in Ganeti. */
  readonly node: string;
  readonly mapping: Mapping;
  /** The node's entry in crm_mon's output, if it has one. */
  readonly seen: CrmMonNode | undefined;
  /**
   * Whether the node is in Corosync's membership now; undefined if Corosync was not asked or did not answer.
   */
  readonly corosyncMember: boolean | undefined;
  readonly fencing: FencingEvidence;
  /** A fencing in the history that has not succeeded. */
  readonly openFencing: UnfinishedFencing | undefined;
  /** Whether the current notification reports that the node was fenced (key_operation `stonith`). */
  readonly notifiedFenced: boolean;
  readonly hasBrokenWatchdog?: boolean | undefined;
  /** Whether the fault simulation `fencing-unproven` is active, which treats a fenced node as not fenced. */
  readonly simulatedUnproven: boolean;
}

type ClusterOptions = Pick<
  ClusterState,
  'quorum' | 'stonithEnabled' | 'maintenanceMode' | 'fenceHistoryKnown'
>;

/** The cluster-wide facts on which the state of a node depends. */
export type ClusterWideNodeStateFacts = Result<
  ClusterOptions,
  { readonly kind: 'unavailable'; readonly message: string }
>;

/**
 * Determines the state of one node. If facts are missing or contradict each other, the state is `unknown`,
 * and nothing is done to the node.
 */
export function determineNodeState(facts: NodeFacts, answer: ClusterWideNodeStateFacts): ObservedNodeState {
  const { node, mapping, seen } = facts;
  if (answer.kind === 'unavailable') return unknownState(node, 'no-cluster-state', answer.message);
  const cluster = answer.value;
  if (mapping.kind === 'none') return unknownState(node, 'not-mapped', mapping.text);
  if (mapping.kind === 'ambiguous') return unknownState(node, 'ambiguous-name', mapping.text);
  if (seen === undefined) {
    return unknownState(node, 'not-in-pacemaker', `Pacemaker does not list ${mapping.pacemaker}`);
  }
  if (seen.type !== 'member' && seen.type !== 'remote') {
    return unknownState(node, 'not-a-cluster-node', `${seen.name} is a ${seen.type} node for Pacemaker`);
  }

  const signsOfLife = listSignsOfLife(seen, facts.corosyncMember);
  if (signsOfLife.length > 0) {
    return { node, state: 'member', reasons: [...signsOfLife, ...additionalReasons(seen)] };
  }

  // A node counts as gone only if Corosync agrees with Pacemaker.
  if (facts.corosyncMember === undefined) {
    return unknownState(
      node,
      'membership-not-known',
      `${seen.name} is offline in Pacemaker, and corosync did not answer`,
    );
  }

  return facts.fencing.kind === 'proof'
    ? determineFenced(facts, seen, cluster.quorum, facts.fencing)
    : determineUnfenced(facts, seen, cluster, facts.fencing);
}

/** Determines the state of an absent node whose fencing this host has observed. */
function determineFenced(
  facts: NodeFacts,
  seen: CrmMonNode,
  hasQuorum: boolean,
  proof: Extract<FencingEvidence, { kind: 'proof' }>,
): ObservedNodeState {
  const { node } = facts;

  // Pacemaker clears `unclean` and `expected_up` after fencing a node. If either is still set, Pacemaker is
  // lagging, or the node has rejoined and been lost again.
  if (seen.unclean || seen.expectedUp) {
    const flag = seen.unclean ? 'unclean' : 'expected to be running';
    const text = `${proof.text}, but Pacemaker still reports ${seen.name} as ${flag}`;
    return unknownState(node, 'fenced-but-unclean', text);
  }

  if (facts.simulatedUnproven) {
    const text = `${proof.text}, which a SIMULATED fencing-unproven hides`;
    return { node, state: hasQuorum ? 'lost' : 'unknown', reasons: [{ rule: 'simulated-unproven', text }] };
  }

  const notified = facts.notifiedFenced ? '; the notification confirms it' : '';
  const isPowerCycled = proof.events.every(({ action }) => action === POWER_CYCLE_ACTION);
  const byPersonOrDevice = proof.events[0]?.isConfirmed ? 'confirmed-off' : 'fencing-proven';
  const reason: StateReason = {
    rule: isPowerCycled ? 'power-cycled' : byPersonOrDevice,
    text: `${proof.text}${notified}, and it has not come back`,
  };
  return { node, state: 'fenced', reasons: [reason, ...additionalReasons(seen)] };
}

/** Determines the state of an absent node for which there is no proof of fencing. */
function determineUnfenced(
  facts: NodeFacts,
  seen: CrmMonNode,
  cluster: ClusterOptions,
  fencing: Exclude<FencingEvidence, { kind: 'proof' }>,
): ObservedNodeState {
  const { node } = facts;

  // A successful fencing clears `unclean` and `expectedUp`. If either is set, the node has not been fenced
  // since it vanished, whatever the fencing history contains.
  if (seen.unclean || seen.expectedUp) return determineLost(facts, seen, cluster);

  if (fencing.kind === 'contradicted') return unknownState(node, 'gone-but-answers', fencing.text);
  if (fencing.kind === 'not-observed') {
    const reasons: StateReason[] = [{ rule: 'fencing-not-observed', text: fencing.text }];
    if (facts.hasBrokenWatchdog) {
      reasons.push({ rule: 'watchdog-broken', text: 'its watchdog does not work' });
    }
    return { node, state: 'unknown', reasons };
  }

  // crm_mon shows a fenced node like one that stopped cleanly. Assume a clean stop only if no notification
  // reports a fencing and the fencing history could be read.
  if (facts.notifiedFenced) {
    const open = facts.openFencing === undefined ? '' : `; ${facts.openFencing.text}`;
    return unknownState(
      node,
      'notified-without-event',
      `the notification reports that ${seen.name} was fenced, but the fencing history has no new success${open}`,
    );
  }
  if (!cluster.fenceHistoryKnown) {
    return unknownState(
      node,
      'fence-history-not-known',
      `${seen.name} is offline, and the fencer did not answer`,
    );
  }

  return determineLeft(node, seen, cluster);
}

/** Determines the state of a node that appears to have shut down cleanly. */
function determineLeft(node: string, seen: CrmMonNode, cluster: ClusterOptions): ObservedNodeState {
  // Pacemaker never sets `expected_up` for a remote node, and marks it unclean only if it can fence it. While
  // fencing is impossible, a lost connection therefore looks like a clean shutdown.
  const wouldFence =
    cluster.stonithEnabled && cluster.quorum && !cluster.maintenanceMode && !seen.maintenance;
  if (seen.type === 'remote' && !wouldFence) {
    const text = `no member is connected to the remote node ${seen.name}, and Pacemaker does not fence it now`;
    return unknownState(node, 'remote-disconnected', text);
  }

  const reason: StateReason = {
    rule: 'clean-stop',
    text: `${seen.name} left the cluster with a clean shutdown, and has not been fenced since`,
  };
  return { node, state: 'left', reasons: [reason, ...additionalReasons(seen)] };
}

/** Determines the state of a node that has vanished without a clean shutdown or a fencing. */
function determineLost(facts: NodeFacts, seen: CrmMonNode, cluster: ClusterOptions): ObservedNodeState {
  const { node, openFencing } = facts;

  // Pacemaker truncates long exit reasons, so the problem with the fencing must come early in the text.
  const text = `${seen.name} is gone without a clean shutdown; ${explainMissingFencing(facts, seen, cluster)}`;

  // In maintenance mode, an administrator may have switched the node off on purpose. Report `unknown`,
  // because some clusters are configured to mark `lost` nodes offline.
  if (cluster.maintenanceMode || seen.maintenance) return unknownState(node, 'maintenance', text);

  if (!cluster.quorum) {
    return unknownState(
      node,
      'gone-without-quorum',
      `${text}; without quorum, this node itself may be isolated`,
    );
  }

  // Treat an unclean node without a fencing event as being fenced, because the event appears only about a
  // second after the node is lost.
  const isFirstAttempt = openFencing === undefined ? seen.unclean : openFencing.kind === 'first-try';
  const rule = cluster.stonithEnabled && isFirstAttempt ? 'fencing-under-way' : 'gone-unfenced';
  return { node, state: 'lost', reasons: [{ rule, text }] };
}

function explainMissingFencing(facts: NodeFacts, seen: CrmMonNode, cluster: ClusterOptions): string {
  if (cluster.maintenanceMode) return 'the cluster is in maintenance mode';
  if (seen.maintenance) return 'it is in maintenance mode';
  if (!cluster.stonithEnabled) return 'fencing is off (stonith-enabled=false)';
  if (facts.openFencing !== undefined) return facts.openFencing.text;
  return seen.unclean ? 'Pacemaker has to fence it' : 'no fencing is known since then';
}

function listSignsOfLife(seen: CrmMonNode, corosyncMember: boolean | undefined): readonly StateReason[] {
  const reasons: StateReason[] = [];
  if (seen.online) reasons.push({ rule: 'online', text: `${seen.name} is online` });
  if (seen.pending) {
    reasons.push({ rule: 'pending', text: `${seen.name} is joining, or Pacemaker stopped there` });
  }
  if (corosyncMember === true && !seen.online) {
    reasons.push({ rule: 'corosync-member', text: `${seen.name} is in corosync's membership` });
  }
  return reasons;
}

/** Describes the flags of a node, such as standby, that do not decide its state but help an administrator. */
function additionalReasons(seen: CrmMonNode): readonly StateReason[] {
  const { name } = seen;
  const reasons: StateReason[] = [];

  // Do not report standby for a joining node, which Pacemaker always shows that way (unpack.c, "not ready to
  // run resources").
  if (seen.standby && !seen.pending) reasons.push({ rule: 'standby', text: `${name} is in standby` });
  if (seen.maintenance) reasons.push({ rule: 'maintenance', text: `${name} is in maintenance mode` });
  if (seen.shutdown) reasons.push({ rule: 'shutting-down', text: `${name} is shutting down` });
  if (seen.attributes?.[SHUTTING_DOWN_ATTRIBUTE] !== undefined) {
    reasons.push({ rule: 'going-down', text: `${name} is about to reboot or power off` });
  }
  if (seen.online && seen.unclean) {
    reasons.push({ rule: 'unclean-online', text: `${name} is unclean: Pacemaker wants to fence it` });
  }

  return reasons;
}

/** Whether the node left without a clean shutdown. Only `isDead` says whether its guests are gone too. */
export function isLostOrFenced(state: NodeStateName | undefined): boolean {
  return state === 'fenced' || state === 'lost';
}

/**
 * The state reasons that merely display a Pacemaker flag, such as standby. `hasNodeStateReason` does not
 * accept them: read the flag from `ClusterNode` instead.
 */
type FlagRule = 'online' | 'pending' | 'standby' | 'shutting-down' | 'going-down' | 'unclean-online';

/** Whether any of the given reasons is among the reasons for the node's state. */
export function hasNodeStateReason(
  { reasons }: ObservedNodeState,
  ...rules: readonly Exclude<NodeStateReasonId, FlagRule>[]
): boolean {
  return reasons.some(({ rule }) => rules.some((wanted) => wanted === rule));
}

/** Returns all reasons for the state as one text. */
export function explainNodeState({ reasons }: ObservedNodeState): string {
  return reasons.map(({ text }) => text).join('; ') || 'Pacemaker reports nothing about it';
}

/** Whether the node has vanished without proof that it is off, so it may still run guests and daemons. */
export function isGoneWithoutFencingProof(observed: ObservedNodeState): boolean {
  if (observed.state !== 'unknown') return observed.state === 'lost';

  return hasNodeStateReason(
    observed,
    'maintenance',
    'gone-without-quorum',
    'fenced-but-unclean',
    'watchdog-broken',
    'remote-disconnected',
    'membership-not-known',
  );
}

function unknownState(node: string, rule: NodeStateReasonId, text: string): ObservedNodeState {
  return { node, state: 'unknown', reasons: [{ rule, text }] };
}

interface PacemakerSnapshot extends ClusterOptions {
  readonly nodes: readonly CrmMonNode[];
  readonly fenceEvents: readonly FenceHistoryEntry[];
}

/** An entry in Pacemaker's fencing history, with the details that messages show. */
export type FenceHistoryEntry = FenceEventSummary &
  Partial<Pick<FenceEvent, 'exitReason' | 'heldFor' | 'origin'>>;

/** The facts from which the states of all nodes are determined. */
export interface NodeStateInput {
  readonly ganetiNodes: readonly string[];
  /** The Pacemaker node of each Ganeti node. */
  readonly names: ReadonlyMap<string, Mapping>;
  readonly cluster: Result<PacemakerSnapshot, { readonly kind: 'unavailable'; readonly message: string }>;
  /** Pacemaker's names of the members in Corosync; undefined if Corosync was not asked or did not answer. */
  readonly corosyncMembers: readonly string[] | undefined;
  /** This host's fencing observations, already updated with the snapshot in `cluster`. */
  readonly observations: LocalFencingHistory | undefined;
  /** Pacemaker names of the nodes that were fenced according to the notification of this call. */
  readonly notifiedFenced: readonly string[];
  /** Pacemaker names of the nodes whose watchdog is known not to work. */
  readonly brokenWatchdogs?: readonly string[];
  readonly simulatedUnproven: boolean;
}

/** Returns the state of each Ganeti node, in the given order. */
export function determineNodeStates(input: NodeStateInput): readonly ObservedNodeState[] {
  const { cluster } = input;
  return input.ganetiNodes.map((node) => determineNodeState(collectNodeFacts(node, input), cluster));
}

/** Collects all facts about one node. */
export function collectNodeFacts(node: string, input: NodeStateInput): NodeFacts {
  const state = input.cluster.value;
  const mapping = input.names.get(node) ?? {
    kind: 'none',
    text: `${node} was not mapped to a Pacemaker node`,
  };
  const name = mapping.kind === 'mapped' ? mapping.pacemaker : '';
  const seen = state?.nodes.find((candidate) => candidate.name === name);

  return {
    node,
    mapping,
    seen,
    corosyncMember: input.corosyncMembers?.includes(name),
    fencing: limitRemoteEvidence(findFencingEvidence(input.observations, name), seen),
    openFencing: state === undefined ? undefined : findUnfinishedFencing(name, state.fenceEvents),
    notifiedFenced: input.notifiedFenced.includes(name),
    hasBrokenWatchdog: input.brokenWatchdogs?.includes(name),
    simulatedUnproven: input.simulatedUnproven,
  };
}

/**
 * Distrusts the fencing of a Pacemaker Remote node, unless Pacemaker shows that the node has not reconnected
 * since. Remote nodes are not in Corosync, so this host could have missed a rejoin.
 * Scenario: `an-old-fencing-of-a-remote-node-is-no-proof-after-it-rejoined`.
 */
function limitRemoteEvidence(fencing: FencingEvidence, seen: CrmMonNode | undefined): FencingEvidence {
  const mayHaveReconnected = seen?.type === 'remote' && seen.fencedSinceConnected !== true;
  if (fencing.kind !== 'proof' || !mayHaveReconnected) return fencing;

  return {
    ...fencing,
    kind: 'not-observed',
    text: `${fencing.text}, but a member may have connected to it since`,
  };
}

/**
 * Returns the fencing of a node that is pending, or has failed since the last success.
 *
 * @param history The events, newest first. A pending event has no time yet, so it may be at any position.
 */
function findUnfinishedFencing(
  name: string,
  history: readonly FenceHistoryEntry[],
): UnfinishedFencing | undefined {
  const events = history.filter(({ target }) => target === name);
  const pending = events.find(({ status }) => status === 'pending');
  if (pending?.heldFor !== undefined) {
    return {
      kind: 'first-try',
      text: `its fencing is held back ${FENCING_DELAY_REASON_TEXTS[pending.heldFor]}`,
    };
  }

  const lastSuccessIndex = events.findIndex(({ status }) => status === 'success');
  const sinceSuccess = lastSuccessIndex < 0 ? events : events.slice(0, lastSuccessIndex);
  const failed = sinceSuccess.find(({ status }) => status === 'failed');
  if (failed === undefined) {
    if (pending === undefined) return undefined;
    return { kind: 'first-try', text: 'its fencing is under way' };
  }

  const outcome = pending === undefined ? 'has failed' : 'has failed and is tried again';
  const why = failed.exitReason === undefined ? '' : `: ${failed.exitReason}`;
  return { kind: 'failing', text: `its fencing ${outcome}${why}` };
}

/** The result of checking whether a node is up, by contacting its ConfD and noded. */
export interface NodeLivenessAnswer {
  readonly node: string;
  /**
   * Whether the node answered, or undefined if there was no time to ask. The special cases are:
   * - `stranger`: a program accepts connections at the address, but cannot prove that it is the node.
   * - `shunned`: the node answered until all nodes began to drop its traffic.
   * - `rebooted`: the node answers, and `hasRebootedWithoutGuests` holds.
   */
  readonly answers: boolean | 'stranger' | 'shunned' | 'rebooted' | undefined;
  /** A description of the answer, for the evidence in the event log. */
  readonly what: string;
  /** When the node was asked, in milliseconds since the epoch. */
  readonly atMs: number;
}

/**
 * Changes the state of a fenced or lost node to `unknown` if it answers on the network, since it may be
 * running instances.
 * - For a lost node, any answer counts. Even one without the cluster's key may come from the hung node.
 * - For a fenced node, only `answers: true` counts, which requires the cluster's key. Another host may have
 *   taken over the address.
 */
export function markAnsweringNodesUnknown<Node extends ObservedNodeState>(
  states: readonly Node[],
  nodeAnswers: readonly Pick<NodeLivenessAnswer, 'node' | 'answers'>[],
): readonly Node[] {
  return states.map((state) => {
    const answers = nodeAnswers.find(({ node }) => node === state.node)?.answers;
    const contradictsFenced = state.state === 'fenced' && answers === true;
    const contradictsLost = state.state === 'lost' && answers !== false && answers !== undefined;
    if (!contradictsFenced && !contradictsLost) return state;

    const reason = explainContradiction(state, answers === 'shunned');
    return { ...state, state: 'unknown', reasons: [reason, ...state.reasons.slice(1)] };
  });
}

function explainContradiction({ node, state, reasons }: ObservedNodeState, isShunned: boolean): StateReason {
  const before = state === 'fenced' ? 'it was fenced' : (reasons[0]?.text ?? 'it is gone');
  const sign = isShunned ? 'was up when it was shunned' : 'answers over the network';
  return { rule: 'gone-but-answers', text: `${node} ${sign}, although ${before}` };
}
