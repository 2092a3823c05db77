// Which failed nodes are marked offline now, and which rule blocks the others.

import { explainNodeState, hasReason, type ObservedNodeState } from '../../cluster/rules/node-state.ts';
import { OFFLINE_LIMIT_WINDOW_MS, type OfflineLimit } from '../../cluster/rules/pass-settings.ts';
import { type NodesSnapshot, situationOf } from '../../cluster/rules/snapshot.ts';
import { timeOfDay } from '../../env/format.ts';
import { nodesWithLiftedLimit, type Overrides } from '../../permissions/rules/overrides.ts';
import type { SituationFrom } from '../../permissions/rules/situation.ts';
import { causedBy, kindAmong, predictRefusal, type Refusal } from '../../permissions/rules/table.ts';
import { isEmptied } from '../../state/incident-tags.ts';
import {
  findWaitingRetries,
  lastOfflineFailure,
  nodesBeingMarked,
  pendingJobs,
  submittedOfflineJobs,
} from './jobs.ts';
import {
  cooldownEnd,
  type MassFailure,
  massFailureIn,
  type OfflineEvent,
  offlineSlots,
  usedSlots,
} from './limits.ts';

type Wanted = Extract<OfflineDecision, { kind: 'offline' }>;

/**
 * Selects the nodes that are marked offline now. Nodes with a lifted limit are always
 * included, then as many others as there are free slots. Nodes with a failed job come before new ones, because they
 * already have a slot.
 */
function selectWithinLimits(wanted: readonly Wanted[], input: OfflineInput): readonly OfflineDecision[] {
  const exempt = nodesWithLiftedLimit(input.overrides, input.nowMs);
  const rank = ({ node }: Wanted): number => (exempt.has(node) ? 0 : input.retries.includes(node) ? 1 : 2);
  const unfinished = [...input.beingMarked];
  return wanted
    .toSorted((first, second) => rank(first) - rank(second))
    .map((request, index) => {
      const { node, text } = request;
      const isExempt = rank(request) === 0;
      const block =
        findLimitBlock(index, input) ??
        findCooldownBlock(node, input) ??
        findCandidateBlock(node, unfinished, input);
      if (block !== undefined && !isExempt) return blocked(node, block.rule, `${text}; but ${block.why}`);
      unfinished.push(node);
      return isExempt
        ? { ...request, text: `${text}; an administrator overrode the offline limit for it` }
        : request;
    });
}

type SlotBlock = { readonly rule: OfflineBlocker; readonly why: string } | undefined;

/** `ahead`: how many nodes get a slot before this one. */
function findLimitBlock(ahead: number, input: OfflineInput): SlotBlock {
  const taken = takenSlots(input);
  const slots = slotsOf(input);
  if (taken.length + ahead < slots) return undefined;
  const used = taken.length === 0 ? '' : ` (${taken.join(', ')})`;
  const minutes = OFFLINE_LIMIT_WINDOW_MS / 60_000;
  return {
    rule: 'limit',
    why: `no more than ${slots} may be marked offline within ${minutes} minutes${used}`,
  };
}

function findCooldownBlock(
  node: string,
  { retries, massFailure, cooldownMs, nowMs }: OfflineInput,
): SlotBlock {
  const untilMs = retries.includes(node) ? undefined : cooldownEnd(massFailure, cooldownMs, nowMs);
  if (untilMs === undefined) return undefined;
  const endText =
    untilMs === 'unknown'
      ? `until all failed nodes have a slot, and ${Math.round(cooldownMs / 1000)} s after that`
      : `before ${timeOfDay(untilMs)}`;
  const why = `more nodes failed than the offline limit allows; no more are marked offline ${endText}`;
  return { rule: 'cooldown', why };
}

/**
 * Blocks a master candidate while offline jobs of other candidates run (`unfinished`), unless more than half of the
 * candidates stay. Ganeti needs their copies of the configuration to promote others. If no other candidate is affected,
 * the node is never blocked, because it is dead anyway.
 * Scenario: `two-of-three-candidates-that-fail-are-marked-offline-one-after-the-other`.
 */
function findCandidateBlock(node: string, unfinished: readonly string[], input: OfflineInput): SlotBlock {
  const { candidates } = input;
  if (!candidates.includes(node)) return undefined;
  const others = candidates.filter((other) => unfinished.includes(other) && other !== node);
  if (others.length === 0 || 2 * (candidates.length - others.length - 1) > candidates.length) {
    return undefined;
  }
  const why = `a majority of the ${candidates.length} master candidates must stay; it is marked offline after the job for ${others.join(', ')} has ended`;
  return { rule: 'candidates', why };
}

export interface OfflineInput {
  readonly states: readonly ObservedNodeState[];
  readonly situation: SituationFrom<'cluster' | 'overrides'>;
  /** `lost` marks nodes offline without proof that they are down. Only an administrator can choose this. */
  readonly evidenceWanted: 'fenced' | 'lost';
  /** Ganeti's name of the current master. If it is not known, no node is marked offline. */
  readonly master: string | undefined;
  readonly offlineInGaneti: readonly string[];
  /** Nodes with an offline job that has not ended, or that failed and is tried again later. */
  readonly pendingJobs: readonly string[];
  /** Only the nodes with an offline job that has not ended. */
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
 * Why a failed node is not marked offline. All of these are problems to report, except `fencing`: its proof normally
 * follows within seconds.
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

/** Whether the node is blocked only because other nodes failed at the same time. `gnt-ha recover --ignore-limit` lifts this. */
export function waitsForSlot(rule: string): boolean {
  return rule === 'limit' || rule === 'cooldown' || rule === 'candidates';
}

/**
 * Whether a blocked node can become free without a change that this node notices. A wrong name stays wrong until an
 * administrator corrects it.
 */
export function isTemporaryBlock(decision: OfflineDecision): boolean {
  return decision.kind === 'blocked' && decision.rule !== 'name';
}

/** Whether a node is marked offline. */
export type OfflineDecision = {
  readonly about: 'offline';
  readonly node: string;
  /** Why, in sentences without the last full stop. */
  readonly text: string;
} & (
  | { readonly kind: 'offline' }
  | { readonly kind: 'blocked'; readonly rule: OfflineBlocker }
  | { readonly kind: 'nothing'; readonly rule: 'member' | 'left' | 'already-offline' | 'job-pending' }
);

/**
 * Returns exactly one decision for each node, sorted by name, so that the offline limit always selects the same
 * nodes.
 */
export function decideOffline(input: OfflineInput): readonly OfflineDecision[] {
  const names = [...new Set(input.states.map(({ node }) => node))].sort();
  const decisions = names.map((node) => decideNode(node, input));
  const wanted = decisions.filter((decision) => decision.kind === 'offline');
  const selected = new Map(selectWithinLimits(wanted, input).map((decision) => [decision.node, decision]));
  return decisions.map((decision) => selected.get(decision.node) ?? decision);
}

/** Decides on one node, without the limits. */
function decideNode(node: string, input: OfflineInput): OfflineDecision {
  const [state, ...more] = input.states.filter((candidate) => candidate.node === node);
  if (state === undefined || more.length > 0 || node === '' || !input.knownNodes.includes(node)) {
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

/** The evidence is sufficient. Checks whether anything else forbids marking the node offline. */
function decideFailedNode(node: string, because: string, input: OfflineInput): OfflineDecision {
  const refusal = predictRefusal(causedBy(input.situation, node), 'mark-offline');
  // A pause does not take back a job, and does not make another node the master.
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
  return refusal
    ? refuse(node, because, refusal)
    : { about: 'offline', node, kind: 'offline', text: because };
}

function refuse(node: string, because: string, refusal: Refusal): OfflineDecision {
  const rule = kindAmong(refusal, 'no-quorum', 'pause');
  return blocked(
    node,
    rule === 'pause' && refusal.isUnknown ? 'pause-unknown' : rule,
    `${because}; but ${refusal.text}`,
  );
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

/** Combines what luxid, ssconf and the event log know. `states`: the node states after the check over the network. */
export function buildOfflineInput(
  snapshot: NodesSnapshot,
  states: readonly ObservedNodeState[],
): OfflineInput {
  const { ssconf, settings, entries, ganeti, nowMs } = snapshot;
  const justFailed = findWaitingRetries(entries, ssconf.nodeList, nowMs).map(({ node }) => node);
  // A former master never logs the end of the jobs that outlived its role.
  const pending = pendingJobs(snapshot.onMaster ? entries : [])
    .filter(({ what }) => what === 'offline')
    .map(({ node }) => node);
  const beingMarked = [...pending, ...nodesBeingMarked(ganeti)];
  const offline = ganeti?.nodes.filter((node) => node.offline).map(({ name }) => name) ?? [];
  const candidates = ganeti?.nodes.filter((node) => node.masterCandidate).map(({ name }) => name);
  return {
    states,
    situation: situationOf(snapshot),
    evidenceWanted: settings.evidence,
    master: ssconf.masterNode,
    offlineInGaneti: [...ssconf.offlineNodes, ...offline],
    pendingJobs: [...beingMarked, ...justFailed],
    beingMarked,
    retries: ssconf.nodeList.filter((node) => lastOfflineFailure(entries, node) !== undefined),
    recentOfflinings: [
      ...submittedOfflineJobs(entries),
      ...offlineEvents(snapshot),
      ...offlinedByPreviousMaster(snapshot),
    ].map(({ node, atMs }) => ({ node, atMs: atMs + snapshot.setForwardMs })),
    limit: settings.limit,
    massFailure: massFailureIn(entries),
    cooldownMs: settings.cooldownMs,
    candidates: candidates ?? ssconf.masterCandidates,
    overrides: snapshot.overrides,
    nowMs,
    knownNodes: ssconf.nodeList,
  };
}

/**
 * Returns the nodes that luxid lists as offline or about to be, and since when. A node without a known time counts as
 * changed now. So the offline limit may allow too few nodes, but never too many.
 */
function offlineEvents({ ganeti, nowMs }: Pick<NodesSnapshot, 'ganeti' | 'nowMs'>): readonly OfflineEvent[] {
  const nodes = ganeti?.nodes ?? [];
  // The maintenance daemon emptied these nodes. They are no failures, and must not delay the next failover.
  const emptied = nodes.flatMap(({ name, tags }) => (isEmptied(tags) ? [name] : []));
  return [
    ...nodes.flatMap(({ name, offline, changedMs }) =>
      offline ? [{ node: name, atMs: changedMs ?? nowMs }] : [],
    ),
    ...nodesBeingMarked(ganeti).map((node) => ({ node, atMs: nowMs })),
  ].filter(({ node }) => !emptied.includes(node));
}

/**
 * Returns the nodes that the previous master marked offline, with the time at which this host saw their fencing.
 * Ganeti's own time comes from the clock of that master, and a wrong clock could hide them from the limit. Only a new
 * master needs this; later its own event log has them. An old offline node may be fenced again, and must not use a
 * slot then.
 * Scenario: `a-wrong-clock-on-the-old-master-does-not-reset-the-offline-limit`.
 */
function offlinedByPreviousMaster(snapshot: NodesSnapshot): readonly OfflineEvent[] {
  const { cluster, entries, trigger, nowMs } = snapshot;
  const isNew =
    trigger === 'master-start' ||
    entries.some(({ event, at }) => event === 'master-taken' && nowMs - at < OFFLINE_LIMIT_WINDOW_MS);
  if (!isNew) return [];
  return offlineEvents(snapshot).flatMap(({ node }) =>
    (cluster.evidence.get(node) ?? []).flatMap(({ source, atMs }) =>
      source === 'own-memory' ? [{ node, atMs }] : [],
    ),
  );
}

/** Whether all slots are in use. False if the administrator allows no slots at all. */
export function isLimitReached(input: OfflineInput): boolean {
  const slots = slotsOf(input);
  return slots > 0 && takenSlots(input).length >= slots;
}

export function slotsOf({ limit, knownNodes }: OfflineInput): number {
  return offlineSlots(limit, new Set(knownNodes).size);
}

/** Returns the nodes that use a slot: marked within the window, and still offline or about to be. */
export function takenSlots(input: OfflineInput): readonly string[] {
  const onTheWay = new Set([...input.offlineInGaneti, ...input.pendingJobs]);
  return usedSlots(input.recentOfflinings, onTheWay, input.nowMs);
}
