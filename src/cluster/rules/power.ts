// The one rule that says whether ganeti-ha may cut the power of a node.

import type { VotesAnswer } from '../../pacemaker/quorum.ts';
import { findNode } from './node.ts';
import { isObserveOnly, ONLY_OBSERVES } from './observe-only.ts';
import { type Overrides, pauseReason } from './overrides.ts';
import { keepsQuorumWithout } from './quorum.ts';
import type { ClusterSnapshot } from './snapshot.ts';

/** What forbids a fencing, by who asks for it. The first one that holds is told. */
const FORBIDDEN_BY = {
  missing: ['no-quorum', 'fencing-off', 'observe-only', 'maintenance-mode', 'resting', 'standby', 'pause'],
  fault: ['no-quorum', 'fencing-off', 'observe-only', 'maintenance-mode', 'resting', 'pause', 'costs-quorum'],
  rehearsal: ['no-quorum', 'fencing-off', 'observe-only', 'maintenance-mode', 'pause', 'costs-quorum'],
  person: ['fencing-off', 'minority', 'costs-quorum'],
} as const;

export type PowerPurpose = keyof typeof FORBIDDEN_BY;

type Ban = (typeof FORBIDDEN_BY)[PowerPurpose][number];

export interface PowerFacts {
  readonly cluster: Pick<ClusterSnapshot, 'answer' | 'states'>;
  readonly clusterTags: readonly string[];
  readonly overrides: Overrides;
  readonly nowMs: number;
  /** Ganeti's nodes that are in maintenance. They may be switched off at any time. */
  readonly resting: readonly string[];
  /** Without them no member may be fenced. */
  readonly votes?: VotesAnswer;
  /** Corosync has `two_node`. Then a node lacks the quorum only while it waits for the other one after its start. */
  readonly isTwoNode?: boolean;
}

/** Returns a clause that says why the node keeps its power. Undefined if it may be fenced. `node`: Ganeti's name. */
export function findPowerBan(node: string, purpose: PowerPurpose, facts: PowerFacts): string | undefined {
  const { cluster, votes, resting } = facts;
  const { answer } = cluster;
  if (answer.kind !== 'ok') return 'Pacemaker does not answer';
  const { quorum, stonithEnabled, maintenanceMode } = answer.state;
  const { pacemaker: seen, unmapped } = findNode(cluster, node);
  if (seen === undefined) return `Pacemaker does not know it. ${unmapped?.remedy ?? ''}`;
  const keepsQuorum = votes?.kind === 'known' && keepsQuorumWithout(votes, cluster, [node, ...resting]);
  const bans: Record<Ban, string | false> = {
    'no-quorum': !quorum && 'this partition has no quorum',
    minority: !quorum && facts.isTwoNode !== true && 'this partition has no quorum, so it may be well',
    // Scenario: `a-node-with-a-fault-is-not-fenced-while-fencing-is-off`.
    'fencing-off': !stonithEnabled && 'fencing is off',
    // Scenario: `observe-only-fences-no-missing-node-although-fencing-is-on`.
    'observe-only': isObserveOnly(facts.clusterTags) && ONLY_OBSERVES,
    'maintenance-mode': maintenanceMode && 'the cluster is in maintenance mode',
    resting: (seen.maintenance || resting.includes(node)) && 'it is in maintenance',
    standby: seen.standby && 'it is in standby',
    pause: pauseReason(facts.overrides, facts.nowMs) ?? false,
    'costs-quorum':
      (seen.online || seen.pending) && !keepsQuorum && 'without it the cluster may have no quorum',
  };
  return FORBIDDEN_BY[purpose].map((ban) => bans[ban]).find((text) => text !== false);
}
