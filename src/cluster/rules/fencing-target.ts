// Collects the facts about a node that are needed to decide whether it may be fenced.

import type { QuorumVotesResult } from '../../pacemaker/quorum.ts';
import type { FencingTarget } from '../../permissions/rules/context.ts';
import { formatRemedy } from '../../problems/remedy.ts';
import { findNode } from './node.ts';
import { keepsQuorumWithout } from './quorum.ts';
import type { ClusterSnapshot } from './snapshot.ts';

/** The facts about the cluster that decide whether one of its nodes may be fenced. */
export interface FencingTargetFacts {
  readonly cluster: Pick<ClusterSnapshot, 'answer' | 'states'>;
  /**
   * The Ganeti nodes in maintenance. Their quorum votes are not counted, as they may be switched off at any
   * time.
   */
  readonly resting: readonly string[];
  /** Corosync's votes. If they are missing, fencing any member is assumed to cost the quorum. */
  readonly votes?: QuorumVotesResult;
}

/** Returns what the permissions table must know about a Ganeti node before that node is fenced. */
export function toFencingTarget(
  node: string,
  { cluster, votes, resting }: FencingTargetFacts,
): FencingTarget {
  const { state, pacemaker, unmapped } = findNode(cluster, node);
  const isMember = pacemaker !== undefined && (pacemaker.online || pacemaker.pending);
  const keepsQuorum = votes?.kind === 'ok' && keepsQuorumWithout(votes.value, cluster, [node, ...resting]);

  return {
    name: pacemaker?.name ?? '',
    unknown: pacemaker === undefined && `Pacemaker does not know it. ${formatRemedy(unmapped?.remedy ?? [])}`,
    isInMaintenance: pacemaker?.maintenance === true || resting.includes(node),
    isInStandby: pacemaker?.standby === true,
    ...(state === 'left' && { wasShutDown: true }),
    costsQuorum: isMember && !keepsQuorum,
  };
}
