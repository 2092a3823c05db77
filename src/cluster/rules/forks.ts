// Recognizes a fork: two nodes have been master in turn, and the later one lacked the changes of the earlier
// one.

import type { RoleAnswer } from '../../ganeti/confd.ts';
import type { Ssconf } from '../../ganeti/ssconf.ts';
import { YIELDED_TO_MASTER_ATTRIBUTE } from '../../pacemaker/attributes.ts';
import { isObserveOnly } from '../../permissions/rules/observe-only.ts';
import { Reason } from '../../problems/codes.ts';
import type { Problem } from '../../problems/problem.ts';
import { advise } from '../../problems/remedy.ts';
import { MAX_FENCING_TO_OFFLINE_MS } from './dead.ts';
import { type ClusterNode, findNode } from './node.ts';
import type { NodesSnapshot } from './snapshot.ts';
import type { RivalConfiguration } from './votes.ts';

/**
 * Whether noded here rejects the master that ssconf names. Ganeti always lists the master as a candidate, so
 * this state arises only when a node follows a master that its own configuration has demoted.
 */
export function rejectsOwnMaster({ masterNode, masterCandidates }: Ssconf): boolean {
  return masterCandidates.length > 0 && !masterCandidates.includes(masterNode);
}

/** Whether the node says that it follows one of these masters, and that it runs no guest. */
export function hasGivenWayToMaster({ pacemaker }: ClusterNode, ...masters: readonly string[]): boolean {
  return masters.some((master) => pacemaker?.attributes[YIELDED_TO_MASTER_ATTRIBUTE] === master);
}

/**
 * Whether a node that rejects this master may run guests that another master has started. A node that has
 * been fenced has lost its guests, and its gate refuses new ones.
 * Scenario: `no-guest-starts-while-the-other-side-of-a-fork-may-run-it`.
 * Scenario: `a-fenced-node-that-missed-new-certificates-blocks-no-failover`.
 *
 * @param role The role of this master in the node's configuration. Only master candidates have one.
 * @param changedMs When the node was last changed in this master's configuration, if that is known.
 */
export function mayServeOtherMaster(
  node: ClusterNode,
  role: RoleAnswer,
  ssconf: Ssconf,
  changedMs: number | undefined,
): boolean {
  const isMember = node.state === 'member';
  const isOffline = ssconf.offlineNodes.includes(node.node);
  const wasFenced = node.state === 'fenced' || (isOffline && isUnchangedSinceFencing(node, changedMs));
  const isKnownEmpty = isMember ? hasGivenWayToMaster(node, ...ssconf.nodeList) : wasFenced;

  if (isKnownEmpty) {
    return false;
  }
  if (role.kind === 'ok') {
    return role.value.role === 'offline';
  }

  // Nothing shows a fork. The node may only have missed `gnt-cluster renew-crypto`, and then it never gives
  // way.
  return isMember && isOffline && !wasFenced;
}

/**
 * Whether Ganeti has not changed the node since it was fenced and marked offline. The fencing of an earlier
 * outage proves nothing, because the node has been readmitted since.
 * Scenario: `the-fencing-of-an-earlier-outage-does-not-clear-a-node-that-rejects-the-master`.
 */
function isUnchangedSinceFencing({ fencings }: ClusterNode, changedMs = Infinity): boolean {
  return fencings.some(({ status, completedMs = 0 }) => {
    return status === 'success' && changedMs < completedMs + MAX_FENCING_TO_OFFLINE_MS;
  });
}

type ForkFacts = Pick<NodesSnapshot, 'cluster' | 'ssconf' | 'ganeti' | 'rivals'>;

/**
 * Returns one critical problem for each member whose configuration the master cannot simply replace.
 * Scenario: `the-working-master-of-two-nodes-keeps-its-role-in-a-fork`.
 *
 * @param me This node.
 * @param holders The nodes on which Pacemaker runs the master role. The advice must never be to fence one of
 *   them.
 */
export function listForks(facts: ForkFacts, me: string, holders: readonly string[]): readonly Problem[] {
  const { cluster, ssconf, ganeti, rivals = [] } = facts;
  if (rejectsOwnMaster(ssconf)) {
    return [describeFork(me, ssconf.masterNode)];
  }

  const hasRole = holders.includes(ssconf.masterNode);
  const isMasterWorking = hasRole || ganeti !== undefined;

  const isFork = ({ node, lead, role }: RivalConfiguration): boolean => {
    const hasMasterOffline = role.kind === 'ok' && role.value.role === 'offline';
    const hasOwnChanges = lead > 0 && isMasterWorking && ssconf.offlineNodes.includes(node);
    return hasMasterOffline || hasOwnChanges;
  };

  const forked = rivals.filter(isFork);

  // If Pacemaker runs the role elsewhere, this node is the returning master and has yet to give way.
  const [holder] = holders;
  if (forked.length > 0 && holder !== undefined && !hasRole) {
    return [describeFork(me, holder)];
  }

  return forked.map((rival) => {
    const isDecided =
      isMasterWorking || hasGivenWayToMaster(findNode(cluster, rival.node), ssconf.masterNode);
    return isDecided ? describeFork(rival.node, ssconf.masterNode) : describeUndecidedFork(rival, ssconf);
  });
}

/** The problems that a fork causes on a node as side effects. Their usual remedies fail during a fork. */
const SYMPTOMS: readonly Problem['code'][] = [
  Reason.nodedSilent,
  Reason.nodeBackWithOldConfiguration,
  Reason.nodeBackButOffline,
  Reason.diagnosisFailed,
];

/** Whether the problem is only a symptom of one of these forks. */
export function isSymptomOfFork({ code, node }: Problem, forks: readonly Problem[]): boolean {
  return SYMPTOMS.includes(code) && forks.some((fork) => fork.node === node);
}

/** Describes a fork in which `node` has given way to `master`. */
export function describeFork(node: string, master: string): Problem {
  return {
    code: Reason.masterDisputed,
    node,
    topic: 'fork',
    cause: `fork of ${master}`,
    text: `Ganeti's configuration has forked: the copy on ${node} conflicts with that of the master ${master}, and may have changes that the master lacks.`,
    remedy: [
      ...advise('To compare the copies, see', 'gnt-ha why GNH109'),
      ...advise("To keep the master's copy, run", `gnt-ha readmit ${node}`, node),
    ],
  };
}

/** Describes a fork without a working master. Both sides advise keeping the copy with more changes. */
function describeUndecidedFork({ node, lead }: RivalConfiguration, ssconf: Ssconf): Problem {
  const me = ssconf.masterNode;
  const isRivalKept = lead > 0 || (lead === 0 && node < me);
  const kept = isRivalKept ? node : me;
  const dropped = isRivalKept ? me : node;

  const goal = 'To keep the one with more changes';
  const switchOff = isObserveOnly(ssconf.clusterTags)
    ? advise(`${goal}, power off ${dropped}, then run`, `gnt-ha recover ${dropped} && gnt-ha resume`, kept)
    : advise(`${goal}, run`, `gnt-ha fence ${dropped} && gnt-ha resume`, kept);

  return {
    code: Reason.masterDisputed,
    node,
    topic: 'fork',
    text: `Ganeti's configuration has forked: ${me} and ${node} have marked each other offline, so neither becomes master.`,
    remedy: [...advise('To compare the copies, see', 'gnt-ha why GNH109'), ...switchOff],
  };
}
