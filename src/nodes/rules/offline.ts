// Which failed nodes are marked offline now, and which rule blocks the others.

import {
  explainNodeState,
  hasNodeStateReason,
  type ObservedNodeState,
} from '../../cluster/rules/node-state.ts';
import { OFFLINE_LIMIT_WINDOW_MS, type OfflineNodeLimit } from '../../cluster/rules/pass-settings.ts';
import { type NodesSnapshot, permissionContextFromSnapshot } from '../../cluster/rules/snapshot.ts';
import { formatTimeOfDay } from '../../env/format.ts';
import type { PermissionContextFromFacts } from '../../permissions/rules/context.ts';
import { type AdminOverrides, listNodesExemptFromOfflineLimit } from '../../permissions/rules/overrides.ts';
import {
  attributeActionToFailedNodes,
  narrowRefusalKind,
  type PermissionRefusal,
  predictPermissionRefusal,
} from '../../permissions/rules/table.ts';
import { hasEvacuationIncident } from '../../state/incident-tags.ts';
import {
  findLastFailedMarkOfflineJob,
  findScheduledMarkOfflineRetries,
  listNodesBeingMarkedOffline,
  listPendingJobs,
  listSubmittedMarkOfflineJobs,
} from './jobs.ts';
import {
  countAllowedOfflineNodes,
  findMassFailureCooldownEnd,
  listRecentlyOfflinedNodes,
  type MassNodeFailureState,
  type NodeMarkedOfflineEvent,
  readMassFailureState,
} from './offline-limit.ts';

/** The input of `decideWhetherToMarkOffline`. */
export interface MarkOfflineFacts {
  readonly states: readonly ObservedNodeState[];
  readonly permissionContext: PermissionContextFromFacts<'cluster' | 'overrides'>;
  /**
   * The state that a failed node must have to be marked offline. With `lost`, leaving the cluster is enough,
   * and no fencing is required.
   */
  readonly evidenceWanted: 'fenced' | 'lost';
  /** Ganeti's name of the current master. If it is not known, no node is marked offline. */
  readonly master: string | undefined;
  readonly offlineInGaneti: readonly string[];
  /** The nodes that already have a job to mark them offline: either unfinished, or awaiting a retry. */
  readonly pendingJobs: readonly string[];
  /** The nodes that an unfinished job is marking offline. */
  readonly beingMarked: readonly string[];
  /**
   * The nodes that an earlier job has failed to mark offline. They go first if the limit on offline nodes
   * does not cover all failed nodes.
   */
  readonly retries: readonly string[];
  readonly recentOfflinings: readonly NodeMarkedOfflineEvent[];
  readonly limit: OfflineNodeLimit | undefined;
  readonly massFailure: MassNodeFailureState;
  /** How long to stop marking nodes offline after too many have failed at once. 0 disables this cooldown. */
  readonly cooldownMs: number;
  /** Ganeti's master candidates that are not offline, including the master. */
  readonly candidates: readonly string[];
  readonly overrides: AdminOverrides;
  readonly nowMs: number;
  /**
   * The names of all Ganeti nodes. Only these can be marked offline, and an offline limit such as 1/3 is a
   * fraction of their number.
   */
  readonly knownNodes: readonly string[];
}

/**
 * Why a failed node is not marked offline. Each blocker is reported as a problem, except `fencing`, which
 * means that fencing is under way and normally ends within seconds.
 */
export type ReasonNotToMarkOffline =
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
 * Whether `rule` is one of the safeguards against marking too many nodes offline at once.
 * `gnt-ha recover --ignore-limit` overrides these.
 */
export function isOfflineLimitRule(rule: string): boolean {
  return rule === 'limit' || rule === 'cooldown' || rule === 'candidates';
}

/**
 * Whether a node cannot be marked offline now, but should be checked again later.
 *
 * Every obstacle may clear by itself, except a node name that differs between Ganeti and Pacemaker.
 */
export function isOffliningTemporarilyBlocked(decision: MarkOfflineDecision): boolean {
  return decision.kind === 'blocked' && decision.rule !== 'name';
}

/** Whether a job to mark the node offline is about to be submitted, is under way, or will be tried again. */
export function isOfflineJobDueOrPending(decision: MarkOfflineDecision): boolean {
  return decision.kind === 'offline' || decision.rule === 'job-pending';
}

/** The decision whether to mark one node offline. */
export type MarkOfflineDecision = {
  readonly about: 'offline';
  readonly node: string;
  /** The reason for the decision, in sentences without the final period. */
  readonly text: string;
} & (
  | { readonly kind: 'offline' }
  | { readonly kind: 'blocked'; readonly rule: ReasonNotToMarkOffline }
  | { readonly kind: 'nothing'; readonly rule: 'member' | 'left' | 'already-offline' | 'job-pending' }
);

/** A decision to mark a node offline, before the limits are applied. */
type OfflineRequest = Extract<MarkOfflineDecision, { kind: 'offline' }>;

/** A limit that keeps a failed node from being marked offline. */
interface SlotBlock {
  readonly rule: ReasonNotToMarkOffline;
  readonly why: string;
}

/**
 * Decides which nodes are marked offline now. Returns exactly one decision for each node, sorted by name, so
 * that the offline limit always selects the same nodes.
 */
export function decideWhetherToMarkOffline(input: MarkOfflineFacts): readonly MarkOfflineDecision[] {
  const names = [...new Set(input.states.map(({ node }) => node))].sort();
  const decisions = names.map((node) => decideNode(node, input));

  const wanted = decisions.filter((decision) => decision.kind === 'offline');
  const selected = new Map(selectWithinLimits(wanted, input).map((decision) => [decision.node, decision]));
  return decisions.map((decision) => selected.get(decision.node) ?? decision);
}

/** Decides whether to mark one node offline, ignoring the limits on how many nodes may be marked. */
function decideNode(node: string, input: MarkOfflineFacts): MarkOfflineDecision {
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
      // A running fencing operation ends within seconds, so wait for it even if the setting `evidence:lost`
      // does not require fencing.
      if (hasNodeStateReason(state, 'fencing-under-way')) {
        return blocked(node, 'fencing', `${because}; it is marked offline once that has succeeded`);
      }
      return input.evidenceWanted === 'lost'
        ? decideFailedNode(node, because, input)
        : blocked(node, 'evidence', `${because}; marking it offline needs proof that it was fenced`);
    case 'fenced':
      return decideFailedNode(node, because, input);
  }
}

function blockerOfUnknown(state: ObservedNodeState): ReasonNotToMarkOffline {
  // A Ganeti node whose name matches no Pacemaker node, or several, has an unknown state until an
  // administrator corrects the name.
  if (hasNodeStateReason(state, 'not-mapped', 'ambiguous-name')) return 'name';
  return hasNodeStateReason(state, 'gone-but-answers') ? 'answers' : 'unknown';
}

/**
 * Decides whether to mark a node offline that is known to have failed. A lost quorum, a pause, the master
 * role or a pending job can still prevent that.
 */
function decideFailedNode(node: string, because: string, input: MarkOfflineFacts): MarkOfflineDecision {
  // A pause of ganeti-ha is handled further down, so that more specific reasons come first, such as "the node
  // is the master".
  const refusal = predictPermissionRefusal(
    attributeActionToFailedNodes(input.permissionContext, node),
    'mark-offline',
  );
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
 * Selects the failed nodes that may be marked offline now, without taking too many offline at once.
 *
 * Nodes are considered in this order:
 * 1. Nodes from `gnt-ha recover --ignore-limit`, which are always selected.
 * 2. Nodes that an earlier job has failed to mark offline.
 * 3. Newly failed nodes.
 */
function selectWithinLimits(
  wanted: readonly OfflineRequest[],
  input: MarkOfflineFacts,
): readonly MarkOfflineDecision[] {
  const exempt = listNodesExemptFromOfflineLimit(input.overrides, input.nowMs);
  const rank = ({ node }: OfflineRequest): number => {
    if (exempt.has(node)) return 0;
    return input.retries.includes(node) ? 1 : 2;
  };
  const inOrder = wanted.toSorted((first, second) => rank(first) - rank(second));

  const beingMarked = [...input.beingMarked];
  const decisions: MarkOfflineDecision[] = [];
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

/**
 * Returns a refusal if marking one more node offline would exceed the limit on offline nodes.
 *
 * @param nodesAhead How many other failed nodes are in line before this one.
 */
function findLimitBlock(nodesAhead: number, input: MarkOfflineFacts): SlotBlock | undefined {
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

/**
 * Refuses to mark a node offline during a mass failure, and during the cooldown after it. Retrying a failed
 * job is still allowed.
 */
function findCooldownBlock(
  node: string,
  { retries, massFailure, cooldownMs, nowMs }: MarkOfflineFacts,
): SlotBlock | undefined {
  if (retries.includes(node)) return undefined;

  const untilMs = findMassFailureCooldownEnd(massFailure, cooldownMs, nowMs);
  if (untilMs === undefined) return undefined;

  const endText =
    untilMs === 'unknown'
      ? `until all failed nodes have a slot, and ${Math.round(cooldownMs / 1000)} s after that`
      : `before ${formatTimeOfDay(untilMs)}`;
  const why = `more nodes failed than the offline limit allows; no more are marked offline ${endText}`;
  return { rule: 'cooldown', why };
}

/**
 * Returns a reason to wait if too many master candidates would be marked offline at the same time.
 *
 * More than half must remain, because Ganeti needs their copies of the configuration to promote other nodes.
 * Marking one candidate at a time is always allowed, since it is dead anyway.
 * Scenario: `two-of-three-candidates-that-fail-are-marked-offline-one-after-the-other`.
 */
function findCandidateBlock(
  node: string,
  beingMarked: readonly string[],
  input: MarkOfflineFacts,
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

function refuse(node: string, because: string, refusal: PermissionRefusal): MarkOfflineDecision {
  const kind = narrowRefusalKind(refusal, 'no-quorum', 'pause');
  const rule = kind === 'pause' && refusal.isUnknown ? 'pause-unknown' : kind;
  return blocked(node, rule, `${because}; but ${refusal.text}`);
}

function blocked(node: string, rule: ReasonNotToMarkOffline, text: string): MarkOfflineDecision {
  return { about: 'offline', node, kind: 'blocked', rule, text };
}

function nothing(
  node: string,
  rule: Extract<MarkOfflineDecision, { kind: 'nothing' }>['rule'],
  text: string,
): MarkOfflineDecision {
  return { about: 'offline', node, kind: 'nothing', rule, text };
}

/**
 * Builds the input of `decideWhetherToMarkOffline` from what luxid, ssconf and the event log know.
 *
 * @param states The node states after the check over the network.
 */
export function buildMarkOfflineFacts(
  snapshot: NodesSnapshot,
  states: readonly ObservedNodeState[],
): MarkOfflineFacts {
  const { ssconf, settings, entries, ganeti, nowMs } = snapshot;
  const justFailed = findScheduledMarkOfflineRetries(entries, ssconf.nodeList, nowMs).map(({ node }) => node);

  // Use the event log's pending jobs only on the master. On a former master, jobs that ended after it lost
  // the role would look pending forever.
  const pending = listPendingJobs(snapshot.onMaster ? entries : [])
    .filter(({ what }) => what === 'offline')
    .map(({ node }) => node);
  const beingMarked = [...pending, ...listNodesBeingMarkedOffline(ganeti)];

  const offline = ganeti?.nodes.filter((node) => node.offline).map(({ name }) => name) ?? [];
  const candidates = ganeti?.nodes.filter((node) => node.masterCandidate).map(({ name }) => name);

  return {
    states,
    permissionContext: permissionContextFromSnapshot(snapshot),
    evidenceWanted: settings.evidence,
    master: ssconf.masterNode,
    offlineInGaneti: [...ssconf.offlineNodes, ...offline],
    pendingJobs: [...beingMarked, ...justFailed],
    beingMarked,
    retries: ssconf.nodeList.filter((node) => findLastFailedMarkOfflineJob(entries, node) !== undefined),
    recentOfflinings: [
      ...listSubmittedMarkOfflineJobs(entries),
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
 * Returns the nodes that luxid lists as offline or about to be, and since when. If that time is unknown, the
 * current time is used, which is the cautious choice: the node then counts against the offline limit.
 */
function offlineEvents({
  ganeti,
  nowMs,
}: Pick<NodesSnapshot, 'ganeti' | 'nowMs'>): readonly NodeMarkedOfflineEvent[] {
  const nodes = ganeti?.nodes ?? [];
  const offline = nodes
    .filter((node) => node.offline)
    .map(({ name, changedMs }) => ({ node: name, atMs: changedMs ?? nowMs }));
  const beingMarked = listNodesBeingMarkedOffline(ganeti).map((node) => ({ node, atMs: nowMs }));

  // Nodes that were evacuated because they reported a fault do not count against the offline limit. They have
  // not crashed, and must not delay the handling of a node that does.
  const emptied = nodes.filter(({ tags }) => hasEvacuationIncident(tags)).map(({ name }) => name);
  return [...offline, ...beingMarked].filter(({ node }) => !emptied.includes(node));
}

/**
 * Returns the nodes that the previous master has marked offline, so that they count against the limit on
 * offline nodes.
 *
 * Each node gets the time at which this host saw it fenced. Ganeti's timestamp is not used, because the
 * previous master's clock may have been wrong.
 *
 * The list is empty unless this host has recently become master. Later its own event log is sufficient, and
 * this list would wrongly count a long-offline node that is fenced again.
 * Scenario: `a-wrong-clock-on-the-old-master-does-not-reset-the-offline-limit`.
 */
function offlinedByPreviousMaster(snapshot: NodesSnapshot): readonly NodeMarkedOfflineEvent[] {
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

/**
 * Whether as many nodes were marked offline recently as the offline limit allows. Returns false for a limit
 * of zero.
 */
export function isOfflineLimitReached(input: MarkOfflineFacts): boolean {
  const slots = computeOfflineLimit(input);
  return slots > 0 && listNodesCountedAgainstLimit(input).length >= slots;
}

/** Returns how many nodes of this cluster may be marked offline within the window of the offline limit. */
export function computeOfflineLimit({ limit, knownNodes }: MarkOfflineFacts): number {
  return countAllowedOfflineNodes(limit, new Set(knownNodes).size);
}

/**
 * Returns the nodes that count against the offline limit: marked offline within its time window, and still
 * offline or about to be.
 *
 * The default limit only keeps half of the nodes from being given up while they are missing. A node that has
 * rejoined does not count there, because the wait would prolong an outage without protecting any data.
 * Scenario: `the-default-limit-does-not-count-a-node-that-has-rejoined`.
 */
export function listNodesCountedAgainstLimit(input: MarkOfflineFacts): readonly string[] {
  const offlineOrPending = new Set([...input.offlineInGaneti, ...input.pendingJobs]);
  const recent = listRecentlyOfflinedNodes(input.recentOfflinings, offlineOrPending, input.nowMs);
  if (input.limit !== undefined) return recent;

  const members = input.states.filter(({ state }) => state === 'member').map(({ node }) => node);
  return recent.filter((node) => !members.includes(node));
}
