// Whether this partition may store a record that all later masters will find.

import type { ClusterState, PacemakerNode } from '../../pacemaker/crm-mon.ts';

export interface PartitionFacts {
  readonly state: ClusterState;
  /** These two come from Corosync. After a split, the CIB still shows the old membership for some time. */
  readonly hasQuorum: boolean;
  readonly members: readonly string[];
}

/** Whether more than half of all members keep a current copy of the CIB. `isPresent`: selects those that count. */
export function hasMajority(
  { nodes }: ClusterState,
  isPresent: (node: PacemakerNode) => boolean = () => true,
): boolean {
  const members = nodes.filter(({ type }) => type === 'member');
  return (
    members.filter((node) => node.online && !node.pending && isPresent(node)).length * 2 > members.length
  );
}

/**
 * Returns why no record counts that is stored now, as a clause. Quorum alone is not enough: with two nodes both halves
 * have it, and a quorum device keeps no CIB. Without a majority of the nodes, each absent one must be proven down.
 * Scenarios: `of-two-nodes-only-the-one-that-has-fenced-the-other-writes-alone`,
 * `one-of-three-nodes-does-not-write-alone-on-a-borrowed-quorum`.
 */
export function findWhyNoAuthority({ state, hasQuorum, members }: PartitionFacts): string | undefined {
  if (!hasQuorum) return 'this node has no quorum';
  if (hasMajority(state, ({ name }) => members.includes(name))) return undefined;
  // A node that runs only Corosync votes, but keeps no CIB. With the absent ones it could later be a majority without the record.
  const idle = state.nodes.find(
    ({ name, online, pending }) => members.includes(name) && (!online || pending),
  );
  const all = state.nodes.filter(({ type }) => type === 'member');
  const current = all.filter(({ name, online, pending }) => members.includes(name) && online && !pending);
  if (idle !== undefined && current.length * 2 < all.length) return `Pacemaker does not run on ${idle.name}`;
  if (!state.quorum) return 'Pacemaker has not confirmed the quorum';
  const unproven = state.nodes.find(
    ({ name, type, online, unclean }) => type === 'member' && !members.includes(name) && (online || unclean),
  );
  return unproven && `${unproven.name} has left the cluster, and is not fenced yet`;
}
