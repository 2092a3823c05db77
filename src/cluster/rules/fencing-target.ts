// Describes a node whose power is to be cut, for the table of permissions.

import type { VotesAnswer } from '../../pacemaker/quorum.ts';
import type { FencingTarget } from '../../permissions/rules/situation.ts';
import { formatRemedy } from '../../problems/remedy.ts';
import { findNode } from './node.ts';
import { keepsQuorumWithout } from './quorum.ts';
import type { ClusterSnapshot } from './snapshot.ts';

export interface TargetFacts {
  readonly cluster: Pick<ClusterSnapshot, 'answer' | 'states'>;
  /** Ganeti's nodes that are in maintenance. They may be switched off at any time. */
  readonly resting: readonly string[];
  /** Without them no member may be fenced. */
  readonly votes?: VotesAnswer;
}

/** `node`: Ganeti's name. */
export function describeTarget(node: string, { cluster, votes, resting }: TargetFacts): FencingTarget {
  const { pacemaker, unmapped } = findNode(cluster, node);
  const { name, maintenance = false, standby = false, online = false, pending = false } = pacemaker ?? {};
  const keepsQuorum = votes?.kind === 'known' && keepsQuorumWithout(votes, cluster, [node, ...resting]);
  return {
    name: name ?? '',
    unknown: name === undefined && `Pacemaker does not know it. ${formatRemedy(unmapped?.remedy ?? [])}`,
    isInMaintenance: maintenance || resting.includes(node),
    isInStandby: standby,
    costsQuorum: (online || pending) && !keepsQuorum,
  };
}
