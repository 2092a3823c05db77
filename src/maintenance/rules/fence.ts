// Decides whether an administrator's wish to fence a node could cost more than that node.

import { keepsQuorumWithout, listMayBeOff } from '../../cluster/rules/quorum.ts';
import { findNodeState, type Snapshot } from '../../cluster/rules/snapshot.ts';
import { nameRemedy, pacemakerNameOf } from '../../ganeti/names.ts';
import type { VotesAnswer } from '../../pacemaker/quorum.ts';

export interface FenceFacts extends Pick<Snapshot, 'cluster' | 'ganeti'> {
  readonly votes: VotesAnswer;
  /** Corosync has `two_node`. Then a node lacks the quorum only while it waits for the other one after its start. */
  readonly isTwoNode: boolean;
  /** The name of this host, in Ganeti or in Pacemaker. */
  readonly me: string;
}

/** Returns why this node must not be fenced from here. `node`: Ganeti's name. */
export function findFenceRefusal(node: string, facts: FenceFacts): string | undefined {
  const { cluster, votes, isTwoNode, me } = facts;
  const { answer, names } = cluster;
  if ([node, pacemakerNameOf(names, node)].includes(me))
    return 'This host cannot watch its own fencing. Run this on another node.';
  if (answer.kind === 'unavailable') return 'Pacemaker does not answer here. See: systemctl status pacemaker';
  if (pacemakerNameOf(names, node) === undefined)
    return `Pacemaker has no node that is certainly ${node}. ${nameRemedy(names, node)}`;
  if (!answer.state.stonithEnabled) return 'Fencing is off. See: gnt-ha status';
  if (!answer.state.quorum && !isTwoNode)
    return `This partition has no quorum, so ${node} may be well, and this host cut off. See: gnt-ha status`;
  if (findNodeState(cluster, node) !== 'member') return undefined;
  return votes.kind === 'known' && keepsQuorumWithout(votes, cluster, [node, ...listMayBeOff(facts)])
    ? undefined
    : `Without ${node} the cluster may have no quorum. See: gnt-ha status`;
}
