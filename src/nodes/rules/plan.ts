// Plans what the master does about failed and rejoined nodes: one decision for each node, and the actions in
// order.

import { isPoweredOffByFencing } from '../../cluster/rules/dead.ts';
import { isFullyJoinedMember } from '../../cluster/rules/members.ts';
import { checkForNewerMaster } from '../../cluster/rules/newer-master.ts';
import type { ClusterNode } from '../../cluster/rules/node.ts';
import { isLostOrFenced, markAnsweringNodesUnknown } from '../../cluster/rules/node-state.ts';
import {
  type GanetiSnapshot,
  hasQuorum,
  type NodesSnapshot,
  permissionContextFromSnapshot,
} from '../../cluster/rules/snapshot.ts';
import {
  checkPeersAgreeOnMaster,
  excludeNodes,
  listPeerNames,
  type PeerAgreementOnMaster,
} from '../../cluster/rules/votes.ts';
import { addForbiddingConditions, toQueueDrainedCondition } from '../../permissions/rules/context.ts';
import {
  attributeActionToFailedNodes,
  type PermissionContext,
  predictPermissionRefusal,
} from '../../permissions/rules/table.ts';
import type { NodeStateEvidence } from '../../state/event-log.ts';
import {
  findMarkOfflineDecisionsWithoutJob,
  findMarkOfflineJobsWithoutPowerOff,
  listNodesBeingMarkedOffline,
  listPendingJobs,
  type PendingJob,
} from './jobs.ts';
import {
  buildMarkOfflineFacts,
  decideWhetherToMarkOffline,
  isOfflineLimitRule,
  type MarkOfflineDecision,
  type MarkOfflineFacts,
} from './offline.ts';
import { decideReadmit, type ReadmitDecision } from './readmit.ts';
import { isReturnWanted } from './returns.ts';

/** What happens to a node: it is marked offline, set online again, or nothing changes. */
export type MarkOfflineOrReadmitDecision = MarkOfflineDecision | ReadmitDecision;

/** An action that the master takes after checking the nodes. All except `block-traffic` are Ganeti jobs. */
export type PlannedNodeAction =
  | { readonly do: 'block-traffic'; readonly states: readonly ClusterNode[] }
  | {
      readonly do: 'mark-offline';
      readonly node: string;
      readonly because: string;
      readonly evidence: readonly NodeStateEvidence[];
    }
  /**
   * Powers a failed node off. `offlineJob` is the ID of the job that marks the node offline. It is unset if
   * that job is part of the same plan.
   */
  | { readonly do: 'power'; readonly node: string; readonly offlineJob?: number }
  | { readonly do: 'push-config'; readonly nodes: readonly string[]; readonly because: string }
  | { readonly do: 'activate-master-ip' }
  | { readonly do: 'readmit'; readonly node: string; readonly because: string };

/**
 * What the master is to do about failed and rejoined nodes, and why. The resource agents carry out the plan,
 * and `gnt-ha` commands print it.
 */
export interface NodePassPlan {
  /** Whether the other master candidates still name this node as master. */
  readonly master: PeerAgreementOnMaster;
  /** The cluster state, such as quorum and pauses, that determines whether each action is permitted. */
  readonly permissionContext: PermissionContext;
  /** The actions in order. The list is empty until luxid has answered and the failed nodes were probed. */
  readonly actions: readonly PlannedNodeAction[];
  /**
   * The node states from Pacemaker, corrected by the results of probing the failed nodes over the network.
   */
  readonly states: readonly ClusterNode[];
  /** The decision for each node on whether to mark it offline. */
  readonly offline: readonly MarkOfflineDecision[];
  /**
   * The final decision for each node. For an offline node that has rejoined, it says whether to set the node
   * online. For any other node, it is the entry from the field `offline`.
   */
  readonly nodes: readonly MarkOfflineOrReadmitDecision[];
  /** The input from which `decideWhetherToMarkOffline` has chosen the nodes to mark offline. */
  readonly input: MarkOfflineFacts;
  /** Nodes that must be probed over the network before they can be marked offline or powered off. */
  readonly unasked: readonly string[];
  /** Nodes that must pass the readmission checks before they can be set online. */
  readonly unchecked: readonly string[];
}

/**
 * Decides for every node whether to mark it offline or set it online, and lists the resulting actions. The
 * same snapshot always gives the same plan.
 */
export function planNodePass(snapshot: NodesSnapshot): NodePassPlan {
  const states = markAnsweringNodesUnknown(snapshot.cluster.states, snapshot.network);
  const input = buildMarkOfflineFacts(snapshot, states);
  const offline = decideWhetherToMarkOffline(input);
  const nodes = states.map((state) => decideNode(state, offline, snapshot));

  const toOffline = nodes.filter(({ kind }) => kind === 'offline');
  const toAsk = [...toOffline, ...listLatePowerOffs(states, snapshot)];
  const unasked = [...new Set(excludeNodes(listNodeNames(toAsk), ...listNodeNames(snapshot.network)))];

  const toReadmit = nodes.filter(({ kind }) => kind === 'readmit');
  const unchecked = excludeNodes(listNodeNames(toReadmit), ...listNodeNames(snapshot.checks));

  const master = assessPeers(snapshot, input);
  const permissionContext = addForbiddingConditions(input.permissionContext, {
    ...checkForNewerMaster(snapshot.ssconf.masterNode, snapshot.peers, 'proof'),
    ...toQueueDrainedCondition(snapshot.ganeti?.queueDrained),
  });

  const decisions = { permissionContext, master, states, offline, nodes, input, unasked, unchecked };
  return { ...decisions, actions: planActions(decisions, snapshot) };
}

/**
 * Checks whether the other master candidates name this node as master.
 *
 * The result's `outdated` lists the candidates that need the current configuration. It omits those that this
 * master is forbidden to update now.
 */
function assessPeers(
  snapshot: NodesSnapshot,
  { permissionContext }: MarkOfflineFacts,
): PeerAgreementOnMaster {
  const { masterNode } = snapshot.ssconf;
  const peers = snapshot.peers ?? { peerAnswers: [], mySerial: undefined };
  const agreement = checkPeersAgreeOnMaster({ me: masterNode, ssconfMaster: masterNode, ...peers });

  const outdated = agreement.outdated.filter(
    ({ master }) =>
      predictPermissionRefusal(attributeActionToFailedNodes(permissionContext, master), 'assert-master') ===
      undefined,
  );
  return { ...agreement, outdated };
}

function decideNode(
  state: ClusterNode,
  offline: readonly MarkOfflineDecision[],
  snapshot: NodesSnapshot,
): MarkOfflineOrReadmitDecision {
  const decision = offline.find(({ node }) => node === state.node);
  if (decision === undefined) throw new Error(`no decision about ${state.node}`);

  const hasRejoined = state.state === 'member' && isOfflineInGaneti(state.node, snapshot);
  return hasRejoined ? decideReadmit(state, snapshot) : decision;
}

/** Whether the node has Ganeti's offline flag. luxid's answer is preferred, because ssconf lags behind. */
function isOfflineInGaneti(node: string, { ganeti, ssconf }: NodesSnapshot): boolean {
  return ganeti?.nodes.find(({ name }) => name === node)?.offline ?? ssconf.offlineNodes.includes(node);
}

/**
 * Whether a connection to luxid is needed to submit jobs or to check earlier ones. Setting rejoined nodes
 * online is not considered here: see `needsLuxidForReadmission`.
 */
export function needsLuxidForJobs(snapshot: NodesSnapshot, plan: NodePassPlan): boolean {
  const { entries, nowMs, trigger } = snapshot;

  // A master that has just started needs luxid too, to cancel its predecessor's offline jobs for nodes that
  // have rejoined.
  const hasEarlierWork =
    listPendingJobs(entries).length > 0 ||
    findMarkOfflineDecisionsWithoutJob(entries, nowMs).length > 0 ||
    trigger === 'master-start';
  const hasNewWork =
    listLatePowerOffs(plan.states, snapshot).length > 0 ||
    plan.master.outdated.length > 0 ||
    needsMasterIpActivation(snapshot) ||
    plan.offline.some(dependsOnLuxid);

  return hasEarlierWork || (hasNewWork && !plan.master.isReplaced);
}

/**
 * Whether luxid is needed for this decision on a failed node:
 * - To mark the node offline, luxid must accept a job.
 * - To check the cooldown after a mass failure, luxid must list the offline nodes.
 */
function dependsOnLuxid(decision: MarkOfflineDecision): boolean {
  return decision.kind === 'offline' || (decision.kind === 'blocked' && decision.rule === 'cooldown');
}

/** Whether luxid must be asked, because a living node may have to be set online. */
export function needsLuxidForReadmission(snapshot: NodesSnapshot): boolean {
  const { cluster, ssconf } = snapshot;
  if (!hasQuorum(cluster)) return false;

  return cluster.states.some(
    (state) =>
      ssconf.offlineNodes.includes(state.node) &&
      isFullyJoinedMember(state) &&
      isReturnWanted(state, snapshot),
  );
}

type Decisions = Omit<NodePassPlan, 'actions'>;

/** Returns the plan's actions of one kind, in order. */
export function listPlannedActionsOfKind<Kind extends PlannedNodeAction['do']>(
  { actions }: NodePassPlan,
  kind: Kind,
): readonly (PlannedNodeAction & { readonly do: Kind })[] {
  return actions.filter((action): action is PlannedNodeAction & { readonly do: Kind } => action.do === kind);
}

export function listNodeNames(items: readonly { readonly node: string }[]): readonly string[] {
  return items.map(({ node }) => node);
}

/** Returns the decisions that mark a node offline now. */
export function listNodesToMarkOffline({ offline }: Decisions): readonly MarkOfflineDecision[] {
  return offline.filter(({ kind }) => kind === 'offline');
}

/**
 * Whether this master has to activate the master IP. Right after a failover or a boot, a missing address is
 * ignored, because Ganeti may still be activating it.
 */
export function needsMasterIpActivation({ isMasterIpMissing, trigger }: NodesSnapshot): boolean {
  return isMasterIpMissing === true && trigger !== 'master-start' && trigger !== 'start';
}

/**
 * Whether this master may submit any Ganeti job at all. Changing tags is the least restricted job, so it
 * serves as the test.
 */
export function maySubmitJobs({ permissionContext }: Decisions): boolean {
  const refusal = predictPermissionRefusal(permissionContext, 'change-tags');
  // Return true for a drained queue, so that the caller still reports the jobs that it cannot submit, and
  // cancels jobs that block an offline job.
  return refusal === undefined || refusal.kind === 'queue-drained';
}

function planActions(plan: Decisions, snapshot: NodesSnapshot): readonly PlannedNodeAction[] {
  const { ganeti } = snapshot;
  const wereAllAsked =
    plan.unasked.length === 0 && snapshot.network.every(({ answers }) => answers !== undefined);
  if (ganeti === undefined || !maySubmitJobs(plan) || !wereAllAsked) return [];

  // A drained queue accepts no jobs. Still plan to set rejoined nodes online, because that attempt tells the
  // administrator why they stay offline.
  const readmissions = planReadmissions(plan);
  if (ganeti.queueDrained) return readmissions;

  const actions = [...planTrafficBlock(plan, snapshot, ganeti), ...planOfflineJobs(plan, snapshot, ganeti)];
  for (const { node, job } of listLatePowerOffs(plan.states, snapshot)) {
    if (isOfflineInGaneti(node, snapshot) || listNodesBeingMarkedOffline(ganeti).includes(node)) {
      actions.push({ do: 'power', node, offlineJob: job });
    }
  }

  const { outdated } = plan.master;
  if (outdated.length > 0) {
    const because = outdated.map(({ peer, master }) => `${peer} still names ${master} as master`).join(', ');
    actions.push({ do: 'push-config', nodes: listPeerNames(outdated), because });
  }

  if (needsMasterIpActivation(snapshot)) actions.push({ do: 'activate-master-ip' });
  return [...actions, ...readmissions];
}

function planReadmissions(plan: Decisions): readonly PlannedNodeAction[] {
  // Set no node online while another is being marked offline. The offline job may make Ganeti promote other
  // nodes to master candidates, so the node list has to be read again first.
  if (listNodesToMarkOffline(plan).length > 0) return [];

  return plan.nodes
    .filter(({ kind }) => kind === 'readmit')
    .map(({ node, text }) => ({ do: 'readmit', node, because: text }));
}

/**
 * Plans firewall rules that reject this host's traffic to fenced nodes.
 *
 * This speeds up marking nodes offline: luxid copies each job and each configuration change to all
 * candidates, and waits for dead ones. A fenced node causes that delay even if the limit on offline nodes
 * keeps it online, so it is blocked too.
 */
function planTrafficBlock(
  plan: Decisions,
  { cluster }: NodesSnapshot,
  ganeti: GanetiSnapshot,
): readonly PlannedNodeAction[] {
  if (listNodesToMarkOffline(plan).length === 0 && listNodesBeingMarkedOffline(ganeti).length === 0) {
    return [];
  }

  const isToBeMarked = (decision: MarkOfflineDecision): boolean =>
    decision.kind === 'offline' || (decision.kind === 'blocked' && isOfflineLimitRule(decision.rule));
  const delaying = listNodeNames(plan.offline.filter(isToBeMarked));

  // Block only nodes that are powered off. A power-cycled node is up again, so it causes no timeouts, and
  // instance repairs have to query it.
  const states = cluster.states.filter(
    (state) => isPoweredOffByFencing(state) && delaying.includes(state.node),
  );
  return states.length === 0 ? [] : [{ do: 'block-traffic', states }];
}

/**
 * Plans the jobs that mark failed nodes offline and power them off. Skips nodes that are already
 * offline, or about to be.
 */
function planOfflineJobs(
  plan: Decisions,
  snapshot: NodesSnapshot,
  ganeti: GanetiSnapshot,
): readonly PlannedNodeAction[] {
  const { usePoweroff } = snapshot.settings;
  const beingMarked = listNodesBeingMarkedOffline(ganeti);
  const nodes = listNodesToMarkOffline(plan)
    .flatMap(({ node, text }) =>
      ganeti.nodes.filter(({ name }) => name === node).map((entry) => ({ ...entry, node, text })),
    )
    .filter(({ node, offline, role }) => !offline && role !== 'master' && !beingMarked.includes(node))
    // Master candidates last: Ganeti replaces each of them with an online node, which must not be a dead one.
    .toSorted((first, second) => Number(first.masterCandidate) - Number(second.masterCandidate));

  const actions = nodes.map(
    ({ node, text }): PlannedNodeAction => ({
      do: 'mark-offline',
      node,
      because: text,
      evidence: evidenceOf(node, snapshot),
    }),
  );

  if (usePoweroff) {
    for (const { node } of nodes) actions.push({ do: 'power', node });
  }
  return actions;
}

/**
 * Finds the failed nodes whose power-off was postponed because luxid was slow. Returns the jobs that marked
 * them offline.
 *
 * This is the usual case in a cluster without fencing, where the power-off isolates a node with
 * `ganeti-shun`.
 * Scenario: `after-a-slow-luxid-the-next-pass-submits-the-poweroff-job`.
 */
function listLatePowerOffs(states: readonly ClusterNode[], snapshot: NodesSnapshot): readonly PendingJob[] {
  const { settings, entries, nowMs } = snapshot;
  if (
    !settings.usePoweroff ||
    predictPermissionRefusal(permissionContextFromSnapshot(snapshot), 'power-job')
  ) {
    return [];
  }

  const gone = listNodeNames(states.filter(({ state }) => isLostOrFenced(state)));
  return findMarkOfflineJobsWithoutPowerOff(entries, nowMs).filter(({ node }) => gone.includes(node));
}

function evidenceOf(node: string, { cluster, network }: NodesSnapshot): readonly NodeStateEvidence[] {
  const answers = network.filter((answer) => answer.node === node);
  return [
    ...(cluster.evidence.get(node) ?? []),
    ...answers.map(({ what, atMs }): NodeStateEvidence => ({ source: 'network', what, atMs })),
  ];
}
