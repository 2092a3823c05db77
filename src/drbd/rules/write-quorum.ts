// Decides whether this partition has write quorum, which means that a change made to the CIB now will be
// visible to every later Ganeti master.

import type { ClusterState, PacemakerNode } from '../../pacemaker/crm-mon.ts';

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
 * Returns why a CIB change made in this partition could be lost later, as a clause for a message, or
 * undefined if the partition has write quorum.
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
}: CibWriteQuorumFacts): string | undefined {
  const isInPartition = ({ name }: PacemakerNode): boolean => members.includes(name);

  if (!hasQuorum) return 'this node has no quorum';
  if (hasMajorityOfNodes(state, isInPartition)) return undefined;

  // A node that runs Corosync without Pacemaker has a vote, but receives no CIB changes. Together with the
  // absent nodes it could later form a majority whose CIB lacks what is written now.
  const voterWithoutCib = state.nodes.find((node) => isInPartition(node) && !hasCurrentCib(node));
  const clusterNodes = state.nodes.filter(({ type }) => type === 'member');
  const current = clusterNodes.filter((node) => isInPartition(node) && hasCurrentCib(node));
  if (voterWithoutCib !== undefined && current.length * 2 < clusterNodes.length) {
    return `Pacemaker does not run on ${voterWithoutCib.name}`;
  }

  if (!state.quorum) return 'Pacemaker has not confirmed the quorum';

  const unfenced = clusterNodes.find((node) => !isInPartition(node) && (node.online || node.unclean));
  return unfenced && `${unfenced.name} has left the cluster, and is not fenced yet`;
}
