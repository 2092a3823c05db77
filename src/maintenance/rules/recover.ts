// Decides whether `gnt-ha recover` may confirm that nodes are off, before anything is changed.

import { assumeState, findNode } from '../../cluster/rules/node.ts';
import { explainNodeState, hasReason } from '../../cluster/rules/node-state.ts';
import { describeDrainedQueue, listLoweredProtection } from '../../cluster/rules/protection.ts';
import { findNodeState, type NodesSnapshot } from '../../cluster/rules/snapshot.ts';
import { successorsOf } from '../../cluster/rules/successors.ts';
import { failure, type Result } from '../../env/attempt.ts';
import { decideNoVoting } from '../../master/rules/no-voting.ts';
import { buildOfflineInput, decideOffline } from '../../nodes/rules/offline.ts';
import { describeBlocked, describeNoSuccessor, describeSilentPacemaker } from '../../nodes/rules/problems.ts';
import type { ResourcePlacement } from '../../pacemaker/cib.ts';
import { assessSituation } from '../../permissions/rules/situation.ts';
import { isAllowed, type Situation } from '../../permissions/rules/table.ts';
import { Reason } from '../../problems/codes.ts';
import { describeProblem } from '../../problems/problem.ts';

export interface RecoveryFacts {
  readonly snapshot: NodesSnapshot;
  /** Undefined if Pacemaker did not answer. */
  readonly placement: ResourcePlacement | undefined;
  /** Whether Pacemaker runs the master role on Ganeti's master. Null if that is not known. */
  readonly mastersAgree: boolean | null;
  /** Also known without a master: each candidate has that flag. */
  readonly isQueueDrained: boolean;
  /** Corosync has `two_node`. Then a node lacks the quorum only while it waits for the other one after its start. */
  readonly isTwoNode: boolean;
}

/** Returns all that would stop the recovery of these nodes, each with its remedy. `nodes`: Ganeti's names. */
export function listRecoveryObstacles(nodes: readonly string[], facts: RecoveryFacts): readonly string[] {
  const { snapshot, isQueueDrained } = facts;
  const { answer } = snapshot.cluster;
  if (answer.kind === 'unavailable') return [describeProblem(describeSilentPacemaker(answer.message))];
  const situation = assessSituation('person', {
    ...snapshot,
    clusterTags: snapshot.ssconf.clusterTags,
    observedMs: snapshot.cluster.observedMs,
    isTwoNode: facts.isTwoNode,
  });
  if (!isAllowed(situation, 'confirm-off')) {
    return [
      'This node has no quorum, so it may be the one that is cut off. Run this on another node, or bring nodes back. If they stay down, see: gnt-ha why GNH102',
    ];
  }
  const ofNodes = nodes.flatMap((node) => findNodeObstacle(node, snapshot) ?? []);
  if (ofNodes.length > 0) return ofNodes;
  const ofCluster = [
    ...listPauseObstacles(situation),
    ...(isQueueDrained ? [describeProblem(describeDrainedQueue())] : []),
    ...listLoweredProtection(snapshot)
      .filter(({ code }) => code === Reason.repairsOff)
      .map(describeProblem),
  ];
  // Without quorum no agent runs, so their rules cannot be asked yet.
  return ofCluster.length > 0 || !answer.state.quorum ? ofCluster : listLaterObstacles(nodes, facts);
}

/** The author of a pause may be about to boot the node. Returns one text during a pause, and none otherwise. */
export function listPauseObstacles({ conditions }: Situation<'pause'>): readonly string[] {
  const pause = conditions.find(({ kind }) => kind === 'pause');
  return pause ? [`No recovery can start now (${pause.text}). To end the pause: gnt-ha resume`] : [];
}

type AgentFacts = Pick<RecoveryFacts, 'snapshot' | 'placement'>;

/** On how many members ganeti-node runs. Pacemaker also lists it as started on a lost node, which does not count. */
export function countRunningAgents({ snapshot, placement }: AgentFacts): 'none' | 'some' | 'all' {
  const started = placement?.instances.filter(
    ({ type, role }) => type === 'ganeti-node' && role === 'Started',
  );
  const members = snapshot.cluster.states.filter(({ state }) => state === 'member');
  const running = members.filter(({ pacemaker }) =>
    started?.some(({ nodes }) => nodes[0] === pacemaker?.name),
  );
  return running.length === 0 ? 'none' : running.length < members.length ? 'some' : 'all';
}

/** After a cold start or a loss of quorum, Pacemaker starts no agent until it has fenced all lost nodes. */
export function areAgentsWaiting(nodes: readonly string[], facts: AgentFacts): boolean {
  const unclean = facts.snapshot.cluster.states.filter(({ pacemaker }) => pacemaker?.unclean);
  const isForThese = unclean.length > 0 && unclean.every(({ node }) => nodes.includes(node));
  return isForThese && facts.placement !== undefined && countRunningAgents(facts) === 'none';
}

function findNodeObstacle(node: string, { cluster }: NodesSnapshot): string | undefined {
  const seen = findNode(cluster, node);
  const why = explainNodeState(seen);
  if (seen.state === 'member') {
    return `${node} is up: ${why}. If you have just switched it off, wait ten seconds`;
  }
  return hasReason(seen, 'maintenance') || seen.pacemaker === undefined
    ? `${why}. See: gnt-ha check`
    : undefined;
}

/** Asks the rules of the master role and of the offline mark, as if the nodes were fenced. */
function listLaterObstacles(nodes: readonly string[], facts: RecoveryFacts): readonly string[] {
  const { snapshot } = facts;
  const states = snapshot.cluster.states.map((seen) =>
    nodes.includes(seen.node) ? assumeState(seen, 'fenced', `${seen.node} would count as fenced`) : seen,
  );
  const after = { ...snapshot, cluster: { ...snapshot.cluster, states } };
  const next = findNextMaster(nodes, { ...facts, snapshot: after }, areAgentsWaiting(nodes, facts));
  if (next.kind === 'failed') return [next.message];
  return decideOffline({ ...buildOfflineInput(after, states), master: next.value }).flatMap((decision) =>
    decision.kind === 'blocked' && nodes.includes(decision.node)
      ? [describeProblem(describeBlocked(decision, after.cluster))]
      : [],
  );
}

function findNextMaster(
  nodes: readonly string[],
  { snapshot, placement, mastersAgree }: RecoveryFacts,
  isWaiting: boolean,
): Result<string> {
  const { ssconf, cluster, onMaster, ganeti } = snapshot;
  const { masterNode: master } = ssconf;
  const state = findNodeState(cluster, master);
  if (state === 'member') {
    if (isWaiting) return { kind: 'ok', value: master };
    // One of two nodes cannot win Ganeti's vote, so its luxid starts only after the confirmation.
    // Scenario: `recover-lets-the-master-of-two-nodes-go-on-that-has-booted-alone`.
    if (onMaster && ganeti === undefined) {
      return decideNoVoting(cluster, ssconf, master).kind === 'needed'
        ? { kind: 'ok', value: master }
        : failure('luxid does not answer. See: gnt-cluster master-ping');
    }
    // The role may be starting, after an earlier call has replaced the master.
    const isStarting = placement?.instances.some(({ role }) => role === 'Starting') === true;
    return mastersAgree === true || isStarting
      ? { kind: 'ok', value: master }
      : failure(`Pacemaker does not run the master role on ${master}. See: gnt-ha status`);
  }
  if (state !== 'fenced') {
    return failure(
      `The master ${master} is gone, too. If it is off as well, run: gnt-ha recover ${[master, ...nodes].join(' ')}`,
    );
  }
  // The recovery makes Pacemaker forget failed starts, and start the agents that wait for it.
  const retried = placement && {
    ...placement,
    bans: placement.bans.filter(({ kind }) => kind !== 'failed'),
    instances: placement.instances.filter(({ type }) => !isWaiting || type !== 'ganeti-node'),
  };
  const successors = successorsOf(ssconf, cluster, retried);
  if (successors === undefined) return failure('Pacemaker reports no master role. See: gnt-ha check');
  const [next] = successors.able;
  if (next === undefined) return failure(describeProblem(describeNoSuccessor(successors)));
  const vote = decideNoVoting(cluster, ssconf, next);
  return vote.kind === 'refused' ? failure(describeProblem(vote.reason)) : { kind: 'ok', value: next };
}
