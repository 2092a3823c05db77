// Whether quorum survives the loss of nodes. A node that may be switched off counts as off.

import type { QuorumVotes, VotesAnswer } from '../../pacemaker/quorum.ts';
import { isInMaintenance } from '../../state/maintenance-tags.ts';
import type { ClusterSnapshot, NodesSnapshot } from './snapshot.ts';

type Voters = Pick<ClusterSnapshot, 'answer' | 'states'>;

/** The votes of the nodes that are up, and not among these Ganeti nodes. With a quorum device the total is higher. */
function leaveOut({ total, byNode }: QuorumVotes, cluster: Voters, off: readonly string[]) {
  const ids = cluster.states.flatMap(({ node, pacemaker }) =>
    pacemaker && off.includes(node) ? [pacemaker.id] : [],
  );
  return {
    total: ids.reduce((sum, id) => sum - (byNode.get(id) ?? 0), total),
    others: [...byNode].flatMap(([id, votes]) => (ids.includes(id) ? [] : [votes])),
  };
}

export function keepsQuorumWithout(votes: QuorumVotes, cluster: Voters, off: readonly string[]): boolean {
  return leaveOut(votes, cluster, off).total >= votes.needed;
}

/** Only the master knows the tags. On another node a standby is the sign of a maintenance. */
export function listMayBeOff({
  ganeti,
  cluster,
}: Pick<NodesSnapshot, 'ganeti' | 'cluster'>): readonly string[] {
  if (ganeti !== undefined) {
    return ganeti.nodes.flatMap(({ name, tags }) => (isInMaintenance(tags) ? [name] : []));
  }
  return cluster.states.flatMap(({ node, pacemaker }) => (pacemaker?.standby ? [node] : []));
}

/** How many more nodes may fail, whichever they are, before quorum is lost. Null if that is not known. */
export function countTolerableFailures(
  votes: VotesAnswer,
  cluster: Voters,
  off: readonly string[],
): number | null {
  if (votes.kind === 'unknown' || cluster.answer.kind === 'unavailable') return null;
  let { total, others } = leaveOut(votes, cluster, off);
  // The last node does not count: a quorum device alone is no cluster.
  const losses = others.toSorted((left, right) => right - left).slice(0, -1);
  return losses.filter((lost) => {
    total -= lost;
    return total >= votes.needed;
  }).length;
}
