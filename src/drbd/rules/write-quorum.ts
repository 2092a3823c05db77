// Decides whether this partition has write quorum, which means that a change made to the CIB now will be
// visible to every later Ganeti master.

import { adviseFenceOrRecover } from '../../cluster/rules/dead.ts';
import type { ClusterState, PacemakerNode } from '../../pacemaker/crm-mon.ts';
import type { QuorumVotes } from '../../pacemaker/quorum.ts';
import { advise, type Remedy } from '../../problems/remedy.ts';

/** This node's partition, as Pacemaker and Corosync report it. */
export interface CibWriteQuorumFacts {
  /** Pacemaker's cluster state, which still shows the old membership for some time after a split. */
  readonly state: ClusterState;
  /** Whether Corosync reports quorum. */
  readonly hasQuorum: boolean;
  /** The nodes in Corosync's current membership. */
  readonly members: readonly string[];
}

function hasCurrentCib({ online, pending }: PacemakerNode): boolean {
  return online && !pending;
}

/**
 * Whether more than half of the cluster nodes keep a current copy of the CIB. Remote nodes are not counted.
 *
 * @param isPresent A further condition that a node must meet to be part of the majority.
 */
export function hasMajorityOfNodes(
  { nodes }: ClusterState,
  isPresent: (node: PacemakerNode) => boolean = () => true,
): boolean {
  const clusterNodes = nodes.filter(({ type }) => type === 'member');
  const current = clusterNodes.filter((node) => hasCurrentCib(node) && isPresent(node));
  return current.length * 2 > clusterNodes.length;
}

/**
 * Whether the absent nodes are a majority. They could then store records without fencing this partition.
 * Scenario: `the-last-of-three-nodes-does-not-trust-its-records`.
 */
export function isMajorityAbsent({ nodes }: ClusterState): boolean {
  const clusterNodes = nodes.filter(({ type }) => type === 'member');
  return clusterNodes.filter(hasCurrentCib).length * 2 < clusterNodes.length;
}

/** How many of the cluster's nodes this partition has. If neither field is true, it has exactly half. */
export interface PartitionSize {
  /** Whether more than half of the cluster's nodes are in this partition. */
  readonly hasMajority: boolean;
  /** Whether more than half of the cluster's nodes are outside this partition. */
  readonly isMajorityAbsent?: boolean;
}

/** Returns how many of the cluster's nodes this partition has. */
export function measurePartition(state: ClusterState): PartitionSize {
  return { hasMajority: hasMajorityOfNodes(state), isMajorityAbsent: isMajorityAbsent(state) };
}

/**
 * Whether this partition's CIB is sure to have all newer-data records. Either of these is enough:
 * - The partition has a majority of the nodes.
 * - It has half of them, and the node has been connected to a DRBD peer since it booted. The other half cannot
 *   store a record before it has fenced this one.
 *
 * Otherwise the absent nodes may have stored records while the node was down or cut off.
 * Scenario: `one-of-two-nodes-that-boots-alone-does-not-trust-its-old-records`.
 */
export function hasAllRecords(partition: PartitionSize, hasConnectedSinceBoot: boolean): boolean {
  return partition.hasMajority || (!partition.isMajorityAbsent && hasConnectedSinceBoot);
}

/**
 * Whether the loss of any node would end the quorum, so that no failover could follow it.
 *
 * A lost node that is not fenced yet may be back at any moment, so the answer is no until then.
 * Scenario: `a-guest-does-not-wait-for-a-failover-that-cannot-happen`.
 */
export function isFailoverImpossible(
  { nodes }: ClusterState,
  { total, needed, byNode }: QuorumVotes,
): boolean {
  const isFencingDue = nodes.some(
    ({ id, type, online, unclean }) => type === 'member' && !byNode.has(id) && (online || unclean),
  );
  return !isFencingDue && total - Math.min(...byNode.values()) < needed;
}

/** Why a partition has no write quorum, as a clause for a message, and what restores it. */
interface MissingWriteQuorum {
  readonly message: string;
  readonly remedy: Remedy;
}

/**
 * Returns why a CIB change made in this partition could be lost later, or undefined if the partition has
 * write quorum.
 *
 * Corosync's quorum is not enough: with two nodes both halves have it, and a quorum device keeps no CIB. A
 * partition without a majority of the nodes has write quorum only if each absent node is proven down.
 * Scenarios: `of-two-nodes-only-the-one-that-has-fenced-the-other-writes-alone`,
 * `one-of-three-nodes-does-not-write-alone-on-a-borrowed-quorum`.
 */
export function explainMissingCibWriteQuorum({
  state,
  hasQuorum,
  members,
}: CibWriteQuorumFacts): MissingWriteQuorum | undefined {
  const isInPartition = ({ name }: PacemakerNode): boolean => members.includes(name);

  if (!hasQuorum) {
    return {
      message: 'this node has no quorum',
      remedy: advise('Boot or reconnect the missing nodes. If they stay down, see', 'gnt-ha why GNH102'),
    };
  }
  if (hasMajorityOfNodes(state, isInPartition)) return undefined;

  // A node that runs Corosync without Pacemaker has a vote, but receives no CIB changes. Together with the
  // absent nodes it could later form a majority whose CIB lacks what is written now.
  const voterWithoutCib = state.nodes.find((node) => isInPartition(node) && !hasCurrentCib(node));
  const clusterNodes = state.nodes.filter(({ type }) => type === 'member');
  const current = clusterNodes.filter((node) => isInPartition(node) && hasCurrentCib(node));
  if (voterWithoutCib !== undefined && current.length * 2 < clusterNodes.length) {
    return {
      message: `Pacemaker does not run on ${voterWithoutCib.name}`,
      remedy: advise('Run', 'systemctl start pacemaker', voterWithoutCib.name),
    };
  }

  if (!state.quorum) {
    return {
      message: 'Pacemaker has not confirmed the quorum',
      remedy: advise('Wait until Pacemaker has elected a coordinator'),
    };
  }

  const unfenced = clusterNodes.find((node) => !isInPartition(node) && (node.online || node.unclean));
  if (unfenced === undefined) return undefined;

  return {
    message: `${unfenced.name} has left the cluster, and is not fenced yet`,
    remedy: [...advise(`Bring ${unfenced.name} back`), ...adviseFenceOrRecover(unfenced.name)],
  };
}
