// Which failed nodes are marked offline now, and which rule blocks the others.

import { explainNodeState, hasReason, type ObservedNodeState } from '../../cluster/rules/node-state.ts';
import { OFFLINE_LIMIT_WINDOW_MS, type OfflineLimit } from '../../cluster/rules/pass-settings.ts';
import { type NodesSnapshot, situationFromSnapshot } from '../../cluster/rules/snapshot.ts';
import { formatTimeOfDay } from '../../env/format.ts';
import { listNodesWithLiftedLimit, type Overrides } from '../../permissions/rules/overrides.ts';
import type { SituationFrom } from '../../permissions/rules/situation.ts';
import {
  narrowRefusalKind,
  predictRefusal,
  type Refusal,
  withFailedNodes,
} from '../../permissions/rules/table.ts';
import { hasEvacuationIncident } from '../../state/incident-tags.ts';
import {
  findLastOfflineFailure,
  findScheduledOfflineRetries,
  listNodesBeingMarkedOffline,
  listPendingJobs,
  listSubmittedOfflineJobs,
} from './jobs.ts';
import {
  countAllowedOfflineNodes,
  findCooldownEnd,
  listRecentlyOfflinedNodes,
  type MassFailure,
  type OfflineEvent,
  readMassFailureState,
} from './limits.ts';

/** The input of `decideOffline`. */
export interface OfflineFacts {
  readonly states: readonly ObservedNodeState[];
  readonly situation: SituationFrom<'cluster' | 'overrides'>;
  /**
   * The state from which a node is marked offline. An administrator can choose `lost`, which needs no proof.
   */
  readonly evidenceWanted: 'fenced' | 'lost';
  /** Ganeti's name of the current master. If it is not known, no node is marked offline. */
  readonly master: string | undefined;
  readonly offlineInGaneti: readonly string[];
  /** Nodes with an offline job that has not ended, or that failed and is tried again later. */
  readonly pendingJobs: readonly string[];
  /** Nodes with an offline job that has not ended. */
  readonly beingMarked: readonly string[];
  /** Nodes with an offline job that failed. They are tried again and keep their slot. */
  readonly retries: readonly string[];
  readonly recentOfflinings: readonly OfflineEvent[];
  readonly limit: OfflineLimit | undefined;
  readonly massFailure: MassFailure;
  /** How long no further node is marked offline after a mass failure. With 0, free slots are used at once. */
  readonly cooldownMs: number;
  /** Ganeti's master candidates that are not offline, including the master. */
  readonly candidates: readonly string[];
  readonly overrides: Overrides;
  readonly nowMs: number;
  /** All Ganeti nodes. A limit as a fraction refers to them, and nothing is done to any other node. */
  readonly knownNodes: readonly string[];
}

/**
 * Why a failed node is not marked offline. Each blocker is reported as a problem, except `fencing`, where the
 * proof normally follows within seconds.
 */
export type OfflineBlocker =
  | 'name'
  | 'unknown'
  | 'answers'
  | 'evidence'
  | 'fencing'
  | 'no-quorum'
  | 'not-allowed'
  | 'master'
  | 'pause'
  | 'pause-unknown'
  | 'limit'
  | 'cooldown'
  | 'candidates';

/**
 * Whether the node is blocked only because other nodes failed at the same time.
 * `gnt-ha recover --ignore-limit` lifts this.
 */
export function isOfflineLimitBlocker(rule: string): boolean {
  return rule === 'limit' || rule === 'cooldown' || rule === 'candidates';
}

/**
 * Whether the decision is a block that can end without this host noticing a change. A wrong name is not
 * temporary, because it stays wrong until an administrator corrects it.
 */
export function isTemporaryBlock(decision: OfflineDecision): boolean {
  return decision.kind === 'blocked' && decision.rule !== 'name';
}

/** The decision whether to mark one node offline. */
export type OfflineDecision = {
  readonly about: 'offline';
  readonly node: string;
  /** The reason for the decision, in sentences without the final period. */
  readonly text: string;
} & (
  | { readonly kind: 'offline' }
  | { readonly kind: 'blocked'; readonly rule: OfflineBlocker }
  | { readonly kind: 'nothing'; readonly rule: 'member' | 'left' | 'already-offline' | 'job-pending' }
);

/** A decision to mark a node offline, before the limits are applied. */
type OfflineRequest = Extract<OfflineDecision, { kind: 'offline' }>;

/** A limit that keeps a failed node from being marked offline. */
interface SlotBlock {
  readonly rule: OfflineBlocker;
  readonly why: string;
}

/**
 * Decides which nodes are marked offline now. Returns exactly one decision for each node, sorted by name, so
 * that the offline limit always selects the same nodes.
 */
export function decideOffline(input: OfflineFacts): readonly OfflineDecision[] {
  const names = [...new Set(input.states.map(({ node }) => node))].sort();
  const decisions = names.map((node) => decideNode(node, input));

  const wanted = decisions.filter((decision) => decision.kind === 'offline');
  const selected = new Map(selectWithinLimits(wanted, input).map((decision) => [decision.node, decision]));
  return decisions.map((decision) => selected.get(decision.node) ?? decision);
}

/** Decides on one node, without the limits. */
function decideNode(node: string, input: OfflineFacts): OfflineDecision {
  const [state, ...duplicates] = input.states.filter((candidate) => candidate.node === node);
  const isGanetiNode = node !== '' && input.knownNodes.includes(node);
  if (state === undefined || duplicates.length > 0 || !isGanetiNode) {
    return blocked(node, 'name', `"${node}" is not exactly one Ganeti node; nothing is done to it`);
  }

  const because = explainNodeState(state);
  if (state.state === 'member') return nothing(node, 'member', because);
  if (input.offlineInGaneti.includes(node)) {
    return nothing(node, 'already-offline', 'it is marked offline in Ganeti');
  }

  switch (state.state) {
    case 'left':
      return nothing(node, 'left', because);
    case 'unknown':
      return blocked(node, blockerOfUnknown(state), because);
    case 'lost':
      // The proof follows within seconds, so even `evidence:lost` waits for it.
      if (hasReason(state, 'fencing-under-way')) {
        return blocked(node, 'fencing', `${because}; it is marked offline once that has succeeded`);
      }
      return input.evidenceWanted === 'lost'
        ? decideFailedNode(node, because, input)
        : blocked(node, 'evidence', `${because}; marking it offline needs proof that it was fenced`);
    case 'fenced':
      return decideFailedNode(node, because, input);
  }
}

function blockerOfUnknown(state: ObservedNodeState): OfflineBlocker {
  // Without a Pacemaker node nothing is known about this node, and only an administrator can change that.
  if (hasReason(state, 'not-mapped', 'ambiguous-name')) return 'name';
  return hasReason(state, 'gone-but-answers') ? 'answers' : 'unknown';
}

/**
 * Decides on a node whose failure is sufficiently proven, by checking what else forbids marking it offline.
 */
function decideFailedNode(node: string, because: string, input: OfflineFacts): OfflineDecision {
  // A pause is reported last, because it neither withdraws a job nor changes which node is the master.
  const refusal = predictRefusal(withFailedNodes(input.situation, node), 'mark-offline');
  if (refusal !== undefined && refusal.kind !== 'pause') return refuse(node, because, refusal);

  if (input.master === undefined) {
    return blocked(node, 'master', `${because}; but it is not known which node is Ganeti's master`);
  }
  if (input.master === node) {
    return blocked(node, 'master', `${because}; but Ganeti still calls it the master`);
  }
  if (input.pendingJobs.includes(node)) {
    return nothing(node, 'job-pending', 'a job to mark it offline is under way');
  }

  if (refusal !== undefined) return refuse(node, because, refusal);
  return { about: 'offline', node, kind: 'offline', text: because };
}

/**
 * Applies the offline limit, the cooldown and the protection of master candidates. Nodes with a lifted limit
 * are always selected, followed by as many others as there are free slots. Nodes with a failed job come
 * before new ones, because they already have a slot.
 */
function selectWithinLimits(
  wanted: readonly OfflineRequest[],
  input: OfflineFacts,
): readonly OfflineDecision[] {
  const exempt = listNodesWithLiftedLimit(input.overrides, input.nowMs);
  const rank = ({ node }: OfflineRequest): number => {
    if (exempt.has(node)) return 0;
    return input.retries.includes(node) ? 1 : 2;
  };
  const inOrder = wanted.toSorted((first, second) => rank(first) - rank(second));

  const beingMarked = [...input.beingMarked];
  const decisions: OfflineDecision[] = [];
  for (const [index, request] of inOrder.entries()) {
    const { node, text } = request;
    const block =
      findLimitBlock(index, input) ??
      findCooldownBlock(node, input) ??
      findCandidateBlock(node, beingMarked, input);

    if (exempt.has(node)) {
      beingMarked.push(node);
      decisions.push({ ...request, text: `${text}; an administrator overrode the offline limit for it` });
    } else if (block === undefined) {
      beingMarked.push(node);
      decisions.push(request);
    } else {
      decisions.push(blocked(node, block.rule, `${text}; but ${block.why}`));
    }
  }
  return decisions;
}

/** Blocks a node if no slot is left after the `nodesAhead` that come before it in this pass. */
function findLimitBlock(nodesAhead: number, input: OfflineFacts): SlotBlock | undefined {
  const taken = listNodesCountedAgainstLimit(input);
  const slots = computeOfflineLimit(input);
  if (taken.length + nodesAhead < slots) return undefined;

  const used = taken.length === 0 ? '' : ` (${taken.join(', ')})`;
  const minutes = OFFLINE_LIMIT_WINDOW_MS / 60_000;
  return {
    rule: 'limit',
    why: `no more than ${slots} may be marked offline within ${minutes} minutes${used}`,
  };
}

/** Blocks a node during a mass failure and its cooldown, unless the node's offline job is being retried. */
function findCooldownBlock(
  node: string,
  { retries, massFailure, cooldownMs, nowMs }: OfflineFacts,
): SlotBlock | undefined {
  if (retries.includes(node)) return undefined;

  const untilMs = findCooldownEnd(massFailure, cooldownMs, nowMs);
  if (untilMs === undefined) return undefined;

  const endText =
    untilMs === 'unknown'
      ? `until all failed nodes have a slot, and ${Math.round(cooldownMs / 1000)} s after that`
      : `before ${formatTimeOfDay(untilMs)}`;
  const why = `more nodes failed than the offline limit allows; no more are marked offline ${endText}`;
  return { rule: 'cooldown', why };
}

/**
 * Blocks a master candidate while other candidates are being marked offline, unless more than half of the
 * candidates remain. Ganeti needs their copies of the configuration to promote others. If no other candidate
 * is affected, the node is never blocked, because it is dead anyway.
 * Scenario: `two-of-three-candidates-that-fail-are-marked-offline-one-after-the-other`.
 */
function findCandidateBlock(
  node: string,
  beingMarked: readonly string[],
  input: OfflineFacts,
): SlotBlock | undefined {
  const { candidates } = input;
  if (!candidates.includes(node)) return undefined;

  const others = candidates.filter((other) => beingMarked.includes(other) && other !== node);
  const remaining = candidates.length - others.length - 1;
  const isMajorityLeft = 2 * remaining > candidates.length;
  if (others.length === 0 || isMajorityLeft) return undefined;

  const why = `a majority of the ${candidates.length} master candidates must stay; it is marked offline after the job for ${others.join(', ')} has ended`;
  return { rule: 'candidates', why };
}

function refuse(node: string, because: string, refusal: Refusal): OfflineDecision {
  const kind = narrowRefusalKind(refusal, 'no-quorum', 'pause');
  const rule = kind === 'pause' && refusal.isUnknown ? 'pause-unknown' : kind;
  return blocked(node, rule, `${because}; but ${refusal.text}`);
}

function blocked(node: string, rule: OfflineBlocker, text: string): OfflineDecision {
  return { about: 'offline', node, kind: 'blocked', rule, text };
}

function nothing(
  node: string,
  rule: Extract<OfflineDecision, { kind: 'nothing' }>['rule'],
  text: string,
): OfflineDecision {
  return { about: 'offline', node, kind: 'nothing', rule, text };
}

/**
 * Builds the input of `decideOffline` from what luxid, ssconf and the event log know.
 *
 * @param states The node states after the check over the network.
 */
export function buildOfflineFacts(
  snapshot: NodesSnapshot,
  states: readonly ObservedNodeState[],
): OfflineFacts {
  const { ssconf, settings, entries, ganeti, nowMs } = snapshot;
  const justFailed = findScheduledOfflineRetries(entries, ssconf.nodeList, nowMs).map(({ node }) => node);

  // A former master never logs the end of the jobs that outlived its role.
  const pending = listPendingJobs(snapshot.onMaster ? entries : [])
    .filter(({ what }) => what === 'offline')
    .map(({ node }) => node);
  const beingMarked = [...pending, ...listNodesBeingMarkedOffline(ganeti)];

  const offline = ganeti?.nodes.filter((node) => node.offline).map(({ name }) => name) ?? [];
  const candidates = ganeti?.nodes.filter((node) => node.masterCandidate).map(({ name }) => name);

  return {
    states,
    situation: situationFromSnapshot(snapshot),
    evidenceWanted: settings.evidence,
    master: ssconf.masterNode,
    offlineInGaneti: [...ssconf.offlineNodes, ...offline],
    pendingJobs: [...beingMarked, ...justFailed],
    beingMarked,
    retries: ssconf.nodeList.filter((node) => findLastOfflineFailure(entries, node) !== undefined),
    recentOfflinings: [
      ...listSubmittedOfflineJobs(entries),
      ...offlineEvents(snapshot),
      ...offlinedByPreviousMaster(snapshot),
    ].map(({ node, atMs }) => ({ node, atMs: atMs + snapshot.setForwardMs })),
    limit: settings.limit,
    massFailure: readMassFailureState(entries),
    cooldownMs: settings.cooldownMs,
    candidates: candidates ?? ssconf.masterCandidates,
    overrides: snapshot.overrides,
    nowMs,
    knownNodes: ssconf.nodeList,
  };
}

/**
 * Returns the nodes that luxid lists as offline or about to be, and since when. A node without a known time
 * counts as changed now, so the offline limit may allow too few nodes, but never too many.
 */
function offlineEvents({ ganeti, nowMs }: Pick<NodesSnapshot, 'ganeti' | 'nowMs'>): readonly OfflineEvent[] {
  const nodes = ganeti?.nodes ?? [];
  const offline = nodes
    .filter((node) => node.offline)
    .map(({ name, changedMs }) => ({ node: name, atMs: changedMs ?? nowMs }));
  const beingMarked = listNodesBeingMarkedOffline(ganeti).map((node) => ({ node, atMs: nowMs }));

  // Nodes that the maintenance daemon has emptied have not failed, and must not delay the next failover.
  const emptied = nodes.filter(({ tags }) => hasEvacuationIncident(tags)).map(({ name }) => name);
  return [...offline, ...beingMarked].filter(({ node }) => !emptied.includes(node));
}

/**
 * Returns the nodes that the previous master marked offline, with the time at which this host saw their
 * fencing. Ganeti's own time comes from the clock of that master, and a wrong clock could hide them from the
 * limit. Only a new master needs this; later its own event log has them. An old offline node may be fenced
 * again, and must not use a slot then.
 * Scenario: `a-wrong-clock-on-the-old-master-does-not-reset-the-offline-limit`.
 */
function offlinedByPreviousMaster(snapshot: NodesSnapshot): readonly OfflineEvent[] {
  const { cluster, entries, trigger, nowMs } = snapshot;
  const isNewMaster =
    trigger === 'master-start' ||
    entries.some(({ event, at }) => event === 'master-taken' && nowMs - at < OFFLINE_LIMIT_WINDOW_MS);
  if (!isNewMaster) return [];

  return offlineEvents(snapshot).flatMap(({ node }) => {
    const evidence = cluster.evidence.get(node) ?? [];
    return evidence.filter(({ source }) => source === 'own-memory').map(({ atMs }) => ({ node, atMs }));
  });
}

/** Whether all slots of the offline limit are in use. A limit of zero never counts as reached. */
export function isLimitReached(input: OfflineFacts): boolean {
  const slots = computeOfflineLimit(input);
  return slots > 0 && listNodesCountedAgainstLimit(input).length >= slots;
}

/** Returns how many nodes of this cluster may be marked offline within the window of the offline limit. */
export function computeOfflineLimit({ limit, knownNodes }: OfflineFacts): number {
  return countAllowedOfflineNodes(limit, new Set(knownNodes).size);
}

/** Returns the nodes that use a slot: marked within the window, and still offline or about to be. */
export function listNodesCountedAgainstLimit(input: OfflineFacts): readonly string[] {
  const offlineOrPending = new Set([...input.offlineInGaneti, ...input.pendingJobs]);
  return listRecentlyOfflinedNodes(input.recentOfflinings, offlineOrPending, input.nowMs);
}
