// Makes the plan of a pass from a snapshot: one decision for each node, and the actions in order.

import { isOff } from '../../cluster/rules/dead.ts';
import { isFullMember } from '../../cluster/rules/members.ts';
import { examineMaster } from '../../cluster/rules/newer-master.ts';
import type { ClusterNode } from '../../cluster/rules/node.ts';
import { applyNetworkAnswers, hasVanished } from '../../cluster/rules/node-state.ts';
import {
  type GanetiSnapshot,
  hasQuorum,
  type NodesSnapshot,
  situationOf,
} from '../../cluster/rules/snapshot.ts';
import { candidatesOf, checkPeerAgreement, type PeerAgreement, without } from '../../cluster/rules/votes.ts';
import { examineQueue, withConditions } from '../../permissions/rules/situation.ts';
import { causedBy, predictRefusal, type Situation } from '../../permissions/rules/table.ts';
import type { Evidence } from '../../state/event-log.ts';
import {
  findDecisionsWithoutJob,
  findOfflinesWithoutPowerJob,
  nodesBeingMarked,
  type PendingJob,
  pendingJobs,
} from './jobs.ts';
import {
  buildOfflineInput,
  decideOffline,
  type OfflineDecision,
  type OfflineInput,
  waitsForSlot,
} from './offline.ts';
import { decideReadmit, type ReadmitDecision } from './readmit.ts';

/** What happens to a node: it is marked offline, set online again, or nothing changes. */
export type NodeDecision = OfflineDecision | ReadmitDecision;

/** Something that the master does. All but `block-traffic` are jobs of Ganeti. */
export type PassAction =
  | { readonly do: 'block-traffic'; readonly states: readonly ClusterNode[] }
  | {
      readonly do: 'mark-offline';
      readonly node: string;
      readonly because: string;
      readonly evidence: readonly Evidence[];
    }
  /** `offlineJob`: only if an earlier pass has submitted it. */
  | { readonly do: 'power'; readonly node: string; readonly offlineJob?: number }
  /** `serial`: of the node, before its offline job. */
  | { readonly do: 'tag-offline'; readonly node: string; readonly serial: number }
  | { readonly do: 'push-config'; readonly nodes: readonly string[]; readonly because: string }
  | { readonly do: 'activate-master-ip' }
  | { readonly do: 'readmit'; readonly node: string; readonly because: string };

/** What a pass does with this snapshot, and why. The agents carry it out, and the commands print it. */
export interface Plan {
  /** Whether the other candidates still agree with this master. */
  readonly master: PeerAgreement;
  /** What the table of permissions decides on. */
  readonly situation: Situation;
  /** In their order. Empty until luxid has answered, and all nodes to mark offline were asked. */
  readonly actions: readonly PassAction[];
  /** The node states after the check over the network. */
  readonly states: readonly ClusterNode[];
  /** One for each node: whether it is marked offline. */
  readonly offline: readonly OfflineDecision[];
  /** One for each node: the decision that applies to it. */
  readonly nodes: readonly NodeDecision[];
  /** The facts behind the offline limit. */
  readonly input: OfflineInput;
  /** Nodes to mark offline or to power off that were not asked over the network yet. Nothing is done to them before. */
  readonly unasked: readonly string[];
  /** Nodes to set online that were not checked yet. Nothing is done to them before. */
  readonly unchecked: readonly string[];
}

/** Decides on every node. Pure: the same snapshot always gives the same plan. */
export function decide(snapshot: NodesSnapshot): Plan {
  const states = applyNetworkAnswers(snapshot.cluster.states, snapshot.network);
  const input = buildOfflineInput(snapshot, states);
  const offline = decideOffline(input);
  const nodes = states.map((state) => decideNode(state, offline, snapshot));
  const wanted = (kind: NodeDecision['kind']) => nodes.filter((decision) => decision.kind === kind);
  const toAsk = [...wanted('offline'), ...listLatePowerOffs(states, snapshot)];
  const { ssconf, peers = { peerAnswers: [], mySerial: undefined } } = snapshot;
  const agreement = checkPeerAgreement({ me: ssconf.masterNode, ssconfMaster: ssconf.masterNode, ...peers });
  const outdated = agreement.outdated.filter(
    ({ master }) => predictRefusal(causedBy(input.situation, master), 'assert-master') === undefined,
  );
  const master = { ...agreement, outdated };
  const decisions = {
    situation: withConditions(input.situation, {
      ...examineMaster(ssconf.masterNode, snapshot.peers, 'proof'),
      ...examineQueue(snapshot.ganeti?.queueDrained),
    }),
    master,
    states,
    offline,
    nodes,
    input,
    unasked: [...new Set(without(nodesOf(toAsk), ...nodesOf(snapshot.network)))],
    unchecked: without(nodesOf(wanted('readmit')), ...nodesOf(snapshot.checks)),
  };
  return { ...decisions, actions: planActions(decisions, snapshot) };
}

function decideNode(
  state: ClusterNode,
  offline: readonly OfflineDecision[],
  snapshot: NodesSnapshot,
): NodeDecision {
  const decision = offline.find(({ node }) => node === state.node);
  if (decision === undefined) throw new Error(`no decision about ${state.node}`);
  const hasRejoined = state.state === 'member' && isOfflineInGaneti(state.node, snapshot);
  return hasRejoined ? decideReadmit(state, snapshot) : decision;
}

/** luxid is more up to date than ssconf. */
function isOfflineInGaneti(node: string, { ganeti, ssconf }: NodesSnapshot): boolean {
  return ganeti?.nodes.find(({ name }) => name === node)?.offline ?? ssconf.offlineNodes.includes(node);
}

/** Whether luxid must be asked to submit or follow jobs. `needsLuxidForMembers` covers the jobs for living nodes. */
export function needsLuxidForJobs(snapshot: NodesSnapshot, plan: Plan): boolean {
  const { entries, nowMs, trigger } = snapshot;
  // A new master cancels the offline jobs of its predecessor for nodes that have rejoined.
  const hasEarlierWork =
    pendingJobs(entries).length > 0 ||
    findDecisionsWithoutJob(entries, nowMs).length > 0 ||
    trigger === 'master-start';
  const hasNewWork =
    listLatePowerOffs(plan.states, snapshot).length > 0 ||
    plan.master.outdated.length > 0 ||
    needsMasterIp(snapshot) ||
    plan.offline.some(dependsOnLuxid);
  return hasEarlierWork || (hasNewWork && !plan.master.isReplaced);
}

/** The cooldown after a mass failure also depends on the nodes that are already offline in Ganeti. */
function dependsOnLuxid(decision: OfflineDecision): boolean {
  return decision.kind === 'offline' || (decision.kind === 'blocked' && decision.rule === 'cooldown');
}

/** Whether luxid must be asked, because a living node may have to be set online. */
export function needsLuxidForMembers(snapshot: NodesSnapshot): boolean {
  const { cluster, settings, ssconf } = snapshot;
  if (!hasQuorum(cluster)) return false;
  const hasRejoined = cluster.states.some(
    (state) => ssconf.offlineNodes.includes(state.node) && isFullMember(state),
  );
  return hasRejoined && settings.onReturn === 'readmit';
}

type Decisions = Omit<Plan, 'actions'>;

export function actionsOf<Kind extends PassAction['do']>({ actions }: Plan, kind: Kind) {
  return actions.filter((action): action is PassAction & { readonly do: Kind } => action.do === kind);
}

export function nodesOf(items: readonly { readonly node: string }[]): readonly string[] {
  return items.map(({ node }) => node);
}

export function toMark({ offline }: Decisions): readonly OfflineDecision[] {
  return offline.filter(({ kind }) => kind === 'offline');
}

/** Right after a failover or a boot, Ganeti may still be activating the master IP. That is no problem yet. */
export function needsMasterIp({ isMasterIpMissing, trigger }: NodesSnapshot): boolean {
  return isMasterIpMissing === true && trigger !== 'master-start' && trigger !== 'start';
}

/** Whether this master may submit any job at all. No job needs less permission than one that changes tags. */
export function maySubmit({ situation }: Decisions): boolean {
  const refusal = predictRefusal(situation, 'change-tags');
  // With a drained queue, the pass still reports the jobs that it cannot submit, and frees those that hang.
  return refusal === undefined || refusal.kind === 'queue-drained';
}

function planActions(plan: Decisions, snapshot: NodesSnapshot): readonly PassAction[] {
  const { ganeti } = snapshot;
  const { outdated } = plan.master;
  const wereAllAsked =
    plan.unasked.length === 0 && snapshot.network.every(({ answers }) => answers !== undefined);
  if (ganeti === undefined || !maySubmit(plan) || !wereAllAsked) return [];
  // After an offline job, Ganeti may make a living node a master candidate. So the next pass handles these nodes.
  const living = (toMark(plan).length > 0 ? [] : plan.nodes).flatMap(({ kind, node, text }) =>
    kind === 'readmit' ? [{ do: kind, node, because: text }] : [],
  );
  // The check before a readmit reports the drained queue.
  if (ganeti.queueDrained) return living;
  const actions = [...planTrafficBlock(plan, snapshot, ganeti), ...planOfflineJobs(plan, snapshot, ganeti)];
  for (const { node, job } of listLatePowerOffs(plan.states, snapshot)) {
    if (isOfflineInGaneti(node, snapshot) || nodesBeingMarked(ganeti).includes(node)) {
      actions.push({ do: 'power', node, offlineJob: job });
    }
  }
  const because = outdated.map(({ peer, master }) => `${peer} still names ${master} as master`).join(', ');
  if (outdated.length > 0) actions.push({ do: 'push-config', nodes: candidatesOf(outdated), because });
  if (needsMasterIp(snapshot)) actions.push({ do: 'activate-master-ip' });
  return [...actions, ...living];
}

/**
 * Fenced nodes delay the offline jobs. luxid copies each job and each configuration change to all candidates, and
 * waits for dead ones. A node that only waits for a slot under the offline limit delays them, too.
 */
function planTrafficBlock(
  plan: Decisions,
  { cluster }: NodesSnapshot,
  ganeti: GanetiSnapshot,
): readonly PassAction[] {
  if (toMark(plan).length === 0 && nodesBeingMarked(ganeti).length === 0) return [];
  const delaying = plan.offline.flatMap((decision) =>
    decision.kind === 'offline' || (decision.kind === 'blocked' && waitsForSlot(decision.rule))
      ? [decision.node]
      : [],
  );
  // A node that was power-cycled delays nothing, and the repairs must be able to ask it.
  const states = cluster.states.filter((seen) => isOff(seen) && delaying.includes(seen.node));
  return states.length === 0 ? [] : [{ do: 'block-traffic', states }];
}

/** Skips nodes that are already offline, or that any unfinished job marks offline. */
function planOfflineJobs(
  plan: Decisions,
  snapshot: NodesSnapshot,
  ganeti: GanetiSnapshot,
): readonly PassAction[] {
  const { usePoweroff, onReturn } = snapshot.settings;
  const beingMarked = nodesBeingMarked(ganeti);
  const nodes = toMark(plan)
    .flatMap(({ node, text }) =>
      ganeti.nodes.flatMap((entry) => (entry.name === node ? [{ ...entry, node, text }] : [])),
    )
    .filter(({ node, offline, role }) => !offline && role !== 'master' && !beingMarked.includes(node))
    // Master candidates last: Ganeti replaces each of them with an online node, which must not be a dead one.
    .toSorted((first, second) => Number(first.masterCandidate) - Number(second.masterCandidate));
  const actions = nodes.map(
    ({ node, text }): PassAction => ({
      do: 'mark-offline',
      node,
      because: text,
      evidence: evidenceOf(node, snapshot),
    }),
  );
  if (usePoweroff) for (const { node } of nodes) actions.push({ do: 'power', node });
  if (onReturn === 'readmit') {
    for (const { node, serial } of nodes) actions.push({ do: 'tag-offline', node, serial });
  }
  return actions;
}

/**
 * A slow luxid leaves a pass time only for the offline job. Without fencing that is the rule, and there the power job
 * shuns the node. So a later pass submits it, if the node is still gone.
 * Scenario: `after-a-slow-luxid-the-next-pass-submits-the-poweroff-job`.
 */
function listLatePowerOffs(states: readonly ClusterNode[], snapshot: NodesSnapshot): readonly PendingJob[] {
  const { settings, entries, nowMs } = snapshot;
  if (!settings.usePoweroff || predictRefusal(situationOf(snapshot), 'power-job')) return [];
  const gone = states.flatMap(({ node, state }) => (hasVanished(state) ? [node] : []));
  return findOfflinesWithoutPowerJob(entries, nowMs).filter(({ node }) => gone.includes(node));
}

function evidenceOf(node: string, { cluster, network }: NodesSnapshot): readonly Evidence[] {
  const answers = network.filter((answer) => answer.node === node);
  return [
    ...(cluster.evidence.get(node) ?? []),
    ...answers.map(({ what, atMs }): Evidence => ({ source: 'network', what, atMs })),
  ];
}
