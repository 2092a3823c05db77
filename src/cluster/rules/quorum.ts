// Calculates whether quorum survives the loss of nodes. Nodes in maintenance are assumed to be off already,
// because an administrator may switch them off at any time.

import type { QuorumVotes, QuorumVotesResult } from '../../pacemaker/quorum.ts';
import { isInMaintenance } from '../../state/maintenance-tags.ts';
import type { ClusterSnapshot, NodesSnapshot } from './snapshot.ts';

type Voters = Pick<ClusterSnapshot, 'answer' | 'states'>;

interface RemainingVotes {
  /** The sum of the votes, including those of a quorum device. */
  readonly total: number;
  /** The number of votes of each remaining node. */
  readonly perNode: readonly number[];
}

/** Returns the votes that remain if the Ganeti nodes in `off` are switched off. */
function leaveOut({ total, byNode }: QuorumVotes, cluster: Voters, off: readonly string[]): RemainingVotes {
  const offIds = cluster.states
    .filter(({ node }) => off.includes(node))
    .map(({ pacemaker }) => pacemaker?.id)
    .filter((id) => id !== undefined);

  return {
    total: offIds.reduce((sum, id) => sum - (byNode.get(id) ?? 0), total),
    perNode: [...byNode].filter(([id]) => !offIds.includes(id)).map(([, votes]) => votes),
  };
}

/** Whether the cluster keeps quorum if the Ganeti nodes in `off` are switched off. */
export function keepsQuorumWithout(votes: QuorumVotes, cluster: Voters, off: readonly string[]): boolean {
  return leaveOut(votes, cluster, off).total >= votes.needed;
}

/** Returns the nodes in maintenance, which an administrator may switch off at any time. */
export function listNodesUnderMaintenance({
  ganeti,
  cluster,
}: Pick<NodesSnapshot, 'ganeti' | 'cluster'>): readonly string[] {
  if (ganeti !== undefined) {
    return ganeti.nodes.filter(({ tags }) => isInMaintenance(tags)).map(({ name }) => name);
  }

  // Only the master knows the node tags. On other nodes, standby is the best sign of maintenance.
  return cluster.states.filter(({ pacemaker }) => pacemaker?.standby).map(({ node }) => node);
}

/** Returns how many more nodes may fail in the worst case without a loss of quorum, or null if unknown. */
export function countTolerableFailures(
  answer: QuorumVotesResult,
  cluster: Voters,
  off: readonly string[],
): number | null {
  if (answer.kind === 'unknown' || cluster.answer.kind === 'unavailable') return null;
  const votes = answer.value;

  // Assume the worst case, in which the nodes with the most votes fail first. The last node is left out,
  // because a quorum device alone is not a cluster.
  const { total, perNode } = leaveOut(votes, cluster, off);
  const losses = perNode.toSorted((left, right) => right - left).slice(0, -1);

  let remaining = total;
  let failures = 0;
  for (const lost of losses) {
    remaining -= lost;
    if (remaining >= votes.needed) failures += 1;
  }
  return failures;
}
