// Decides whether `gnt-ha recover` may confirm that nodes are off, before anything is changed.

import { copyNodeWithSimulatedState, findNode } from '../../cluster/rules/node.ts';
import { explainNodeState, hasNodeStateReason } from '../../cluster/rules/node-state.ts';
import { describeDrainedQueue, listReducedHaWarnings } from '../../cluster/rules/protection.ts';
import { findNodeState, type NodesSnapshot } from '../../cluster/rules/snapshot.ts';
import { findMasterSuccessors } from '../../cluster/rules/successors.ts';
import { failure, type Result } from '../../env/attempt.ts';
import { shell } from '../../env/quote.ts';
import { decideNoVoting } from '../../master/rules/no-voting.ts';
import { buildMarkOfflineFacts, decideWhetherToMarkOffline } from '../../nodes/rules/offline.ts';
import {
  describeNodeNotMarkedOffline,
  describeNoMasterSuccessor,
  describeUnresponsivePacemaker,
} from '../../nodes/rules/problems.ts';
import type { ResourcePlacement } from '../../pacemaker/cib.ts';
import { buildPermissionContext } from '../../permissions/rules/context.ts';
import { isAllowed, type PermissionContext } from '../../permissions/rules/table.ts';
import { Reason } from '../../problems/codes.ts';
import { formatProblemForTerminal } from '../../problems/problem.ts';
import { advise, formatWithRemedy } from '../../problems/remedy.ts';

/** The input of `listRecoveryObstacles`. */
export interface DeadNodeRecoveryFacts {
  readonly snapshot: NodesSnapshot;
  /** Where Pacemaker runs our resources, or undefined if Pacemaker did not answer. */
  readonly placement: ResourcePlacement | undefined;
  /** Whether Pacemaker runs the master role on Ganeti's master, or null if that is not known. */
  readonly mastersAgree: boolean | null;
  /**
   * Whether the job queue is drained. Each candidate has a copy of that flag, so it can be read while the
   * master is dead.
   */
  readonly isQueueDrained: boolean;
  /**
   * Whether corosync.conf sets `two_node`. A node that boots alone then has no quorum until it sees its peer.
   */
  readonly isTwoNode: boolean;
}

/** Returns everything that would stop the recovery of these Ganeti nodes, each with its remedy. */
export function listRecoveryObstacles(
  nodes: readonly string[],
  facts: DeadNodeRecoveryFacts,
): readonly string[] {
  const { snapshot, isQueueDrained } = facts;
  const { answer } = snapshot.cluster;
  if (answer.kind === 'unavailable') {
    return [formatProblemForTerminal(describeUnresponsivePacemaker(answer.message))];
  }

  const permissionContext = buildPermissionContext('person', {
    ...snapshot,
    clusterTags: snapshot.ssconf.clusterTags,
    observedMs: snapshot.cluster.observedMs,
    isTwoNode: facts.isTwoNode,
  });
  if (!isAllowed(permissionContext, 'confirm-off')) {
    return [
      formatWithRemedy(
        'This node has no quorum, so it may be the one that is cut off. Run this on another node, or bring nodes back',
        advise('If they stay down, see', 'gnt-ha why GNH102'),
      ),
    ];
  }

  const nodeObstacles = nodes
    .map((node) => findNodeObstacle(node, snapshot))
    .filter((text) => text !== undefined);
  if (nodeObstacles.length > 0) return nodeObstacles;

  const clusterObstacles = [...explainRecoveryBlockedByPause(permissionContext)];
  if (isQueueDrained) clusterObstacles.push(formatProblemForTerminal(describeDrainedQueue()));
  for (const problem of listReducedHaWarnings(snapshot)) {
    if (problem.code === Reason.repairsOff) clusterObstacles.push(formatProblemForTerminal(problem));
  }
  if (clusterObstacles.length > 0) return clusterObstacles;

  // The remaining checks predict what the resource agents will do. Skip them without quorum, when no agent
  // runs.
  return answer.value.quorum ? listLaterObstacles(nodes, facts) : [];
}

/**
 * Returns a reason to refuse the recovery if an administrator has paused ganeti-ha, because that
 * administrator may be about to boot the node.
 */
export function explainRecoveryBlockedByPause({ conditions }: PermissionContext<'pause'>): readonly string[] {
  const pause = conditions.find(({ kind }) => kind === 'pause');
  return pause
    ? [
        formatWithRemedy(
          `No recovery can start now (${pause.text})`,
          advise('To end the pause', 'gnt-ha resume'),
        ),
      ]
    : [];
}

type AgentFacts = Pick<DeadNodeRecoveryFacts, 'snapshot' | 'placement'>;

/**
 * Returns whether none, some or all of the cluster members run `ganeti-node`. Nodes that have dropped out are
 * ignored, although Pacemaker still shows the agent as started there.
 */
export function summarizeRunningNodeAgents({ snapshot, placement }: AgentFacts): 'none' | 'some' | 'all' {
  const started = placement?.instances.filter(
    ({ type, role }) => type === 'ganeti-node' && role === 'Started',
  );
  const members = snapshot.cluster.states.filter(({ state }) => state === 'member');
  const running = members.filter(({ pacemaker }) =>
    started?.some(({ nodes }) => nodes[0] === pacemaker?.name),
  );

  if (running.length === 0) return 'none';
  return running.length < members.length ? 'some' : 'all';
}

/**
 * Whether Pacemaker holds back all agents only because these nodes are not fenced. After a cold start or a
 * loss of quorum, Pacemaker starts no agent until it has fenced all lost nodes.
 */
export function areAgentsWaitingForFencing(nodes: readonly string[], facts: AgentFacts): boolean {
  const unclean = facts.snapshot.cluster.states.filter(({ pacemaker }) => pacemaker?.unclean);
  const areOnlyTheseUnclean = unclean.length > 0 && unclean.every(({ node }) => nodes.includes(node));
  return areOnlyTheseUnclean && facts.placement !== undefined && summarizeRunningNodeAgents(facts) === 'none';
}

function findNodeObstacle(node: string, { cluster }: NodesSnapshot): string | undefined {
  const observed = findNode(cluster, node);
  const why = explainNodeState(observed);
  if (observed.state === 'member') {
    return `${node} is up: ${why}. If you have just switched it off, wait ten seconds`;
  }

  const isUnmanaged = hasNodeStateReason(observed, 'maintenance') || observed.pacemaker === undefined;
  return isUnmanaged ? formatWithRemedy(why, advise('See', 'gnt-ha check')) : undefined;
}

/**
 * Assumes that `nodes` are fenced, and returns what would still stop their recovery. Either there would be no
 * working master, or it could not mark the nodes offline.
 */
function listLaterObstacles(nodes: readonly string[], facts: DeadNodeRecoveryFacts): readonly string[] {
  const { snapshot } = facts;
  const states = snapshot.cluster.states.map((state) =>
    nodes.includes(state.node)
      ? copyNodeWithSimulatedState(state, 'fenced', `${state.node} would count as fenced`)
      : state,
  );
  const after = { ...snapshot, cluster: { ...snapshot.cluster, states } };

  const nextMaster = findNextMaster(
    nodes,
    { ...facts, snapshot: after },
    areAgentsWaitingForFencing(nodes, facts),
  );
  if (nextMaster.kind === 'failed') return [nextMaster.message];

  return decideWhetherToMarkOffline({ ...buildMarkOfflineFacts(after, states), master: nextMaster.value })
    .filter((decision) => decision.kind === 'blocked')
    .filter(({ node }) => nodes.includes(node))
    .map((decision) => formatProblemForTerminal(describeNodeNotMarkedOffline(decision, after.cluster)));
}

/** Returns the node that will be the master after the recovery, or why there will be no working master. */
function findNextMaster(
  nodes: readonly string[],
  facts: DeadNodeRecoveryFacts,
  areAgentsHeld: boolean,
): Result<string> {
  const master = facts.snapshot.ssconf.masterNode;

  switch (findNodeState(facts.snapshot.cluster, master)) {
    case 'member': {
      const obstacle = areAgentsHeld ? undefined : findMasterObstacle(facts);
      return obstacle === undefined ? { kind: 'ok', value: master } : failure(obstacle);
    }
    case 'fenced':
      return findSuccessor(facts, areAgentsHeld);
    default: {
      const allNodes = [master, ...nodes];
      return failure(
        formatWithRemedy(
          `The master ${master} is gone, too`,
          advise('If it is off as well, run', shell`gnt-ha recover ${allNodes}`),
        ),
      );
    }
  }
}

/** Returns why a master that is still a member could not carry out the recovery. */
function findMasterObstacle({
  snapshot,
  placement,
  mastersAgree,
}: DeadNodeRecoveryFacts): string | undefined {
  const { ssconf, cluster, onMaster, ganeti } = snapshot;

  // An unresponsive luxid is acceptable on the lone survivor of two nodes. That node cannot win Ganeti's
  // vote, so luxid starts only after its peer is confirmed as off.
  // Scenario: `recover-lets-the-master-of-two-nodes-go-on-that-has-booted-alone`.
  const isLuxidSilent = onMaster && ganeti === undefined;
  if (isLuxidSilent) {
    const willSkipVote = decideNoVoting(cluster, ssconf, ssconf.masterNode).kind === 'needed';
    return willSkipVote
      ? undefined
      : formatWithRemedy('luxid does not answer', advise('See', 'gnt-cluster master-ping'));
  }

  // Accept a master role that is still starting, because an earlier `gnt-ha recover` may have just triggered
  // a master failover.
  const isStarting = placement?.instances.some(({ role }) => role === 'Starting') === true;
  if (mastersAgree === true || isStarting) return undefined;

  return formatWithRemedy(
    `Pacemaker does not run the master role on ${ssconf.masterNode}`,
    advise('See', 'gnt-ha status'),
  );
}

/** Returns the node that will take over from a fenced master, or why none can. */
function findSuccessor(
  { snapshot, placement }: DeadNodeRecoveryFacts,
  areAgentsHeld: boolean,
): Result<string> {
  const { ssconf, cluster } = snapshot;

  // Look ahead to Pacemaker's state after `gnt-ha recover`. By then, failed starts are cleared, and the
  // `ganeti-node` agents no longer wait for the fencing.
  const placementAfter = placement && {
    ...placement,
    bans: placement.bans.filter(({ kind }) => kind !== 'failed'),
    instances: placement.instances.filter(({ type }) => !areAgentsHeld || type !== 'ganeti-node'),
  };
  const successors = findMasterSuccessors(ssconf, cluster, placementAfter);
  if (successors === undefined) {
    return failure(formatWithRemedy('Pacemaker reports no master role', advise('See', 'gnt-ha check')));
  }

  const [next] = successors.able;
  if (next === undefined) return failure(formatProblemForTerminal(describeNoMasterSuccessor(successors)));

  const vote = decideNoVoting(cluster, ssconf, next);
  return vote.kind === 'refused'
    ? failure(formatProblemForTerminal(vote.reason))
    : { kind: 'ok', value: next };
}
