// When a master stops the master daemons on another node.

import {
  listReports,
  majorityMaster,
  masterByNoded,
  type PeerQuestion,
  type Peers,
  without,
} from '../../cluster/rules/votes.ts';
import type { Ssconf } from '../../ganeti/ssconf.ts';
import { advise, type Remedy } from '../../problems/remedy.ts';

/** What the master knows about another candidate. What is undefined was not asked yet. */
export interface OldMasterFacts {
  readonly node: string;
  readonly ssconf: Pick<Ssconf, 'masterNode' | 'nodeList'>;
  /** No round of stops has reached the node, so it may have missed the failover. */
  readonly isRetry: boolean;
  /** The old master of the failover to this node. Undefined if the role was found here. */
  readonly takenFrom: string | undefined;
  readonly answers?: Peers;
  readonly ownNoded?: Peers;
  readonly allNodes?: Peers;
  /** The serial is undefined if the configuration here cannot be read. */
  readonly own?: { readonly serial: number | undefined };
}

/** `wait`: the node is asked again later. */
export type OldMasterDecision =
  | { readonly kind: 'stop' }
  | { readonly kind: 'wait'; readonly problem?: string; readonly remedy?: Remedy };

type MissingFact =
  | { readonly missing: 'own' }
  | { readonly missing: 'answers' | 'ownNoded' | 'allNodes'; readonly questions: readonly PeerQuestion[] };

/** Short, because most of the nodes that do not answer are switched off. */
const NODED_TIMEOUT_MS = 1_000;

/** If too few nodes answer, master daemons may be stopped. So slow nodes get a longer timeout. */
const MAJORITY_TIMEOUT_MS = 4_000;

function askNoded(nodes: readonly string[], timeoutMs = NODED_TIMEOUT_MS): PeerQuestion {
  return { ask: 'noded', nodes, timeoutMs };
}

/**
 * A node that names this master must not run master daemons. An old master that was isolated during the failover
 * still names itself, and has the master IP. If it has left Pacemaker or is in standby, no agent stops it.
 * Scenario: `an-isolated-old-master-is-stopped-as-soon-as-it-is-reachable-again`.
 */
export function decideOldMaster(facts: OldMasterFacts): OldMasterDecision | MissingFact {
  const { node, ssconf, isRetry, answers } = facts;
  if (answers === undefined) {
    const confd: readonly PeerQuestion[] = isRetry ? [{ ask: 'confd', nodes: [node] }] : [];
    return { missing: 'answers', questions: [askNoded([node]), ...confd] };
  }
  const named = masterByNoded(answers, node);
  if (named === ssconf.masterNode) return { kind: 'stop' };
  if (!isRetry) return { kind: 'wait' };
  // The health reports such a node as the other side of a fork.
  const isFork =
    answers.noded.get(node)?.kind === 'rejects-certificate' && answers.peerAnswers[0]?.isReturning;
  if (isFork) return { kind: 'wait' };
  if (named === undefined) return decideWithoutNoded(facts, answers);
  const isOlder = hasOlderConfiguration(facts, answers, named);
  if (typeof isOlder !== 'boolean') return isOlder;
  const problem = `${node} names ${named} as master, and its configuration may be newer than the one here; its master daemons were not stopped.`;
  return isOlder ? { kind: 'stop' } : { kind: 'wait', problem };
}

/** If ConfD answers, the node is up, and its master daemons may still run. Only an administrator can stop them. */
function decideWithoutNoded(
  { node, ssconf: { masterNode }, takenFrom = node, ownNoded }: OldMasterFacts,
  { peerAnswers }: Peers,
): OldMasterDecision | MissingFact {
  if (takenFrom !== node || peerAnswers.every(({ report }) => report.kind === 'no-reply')) {
    return { kind: 'wait' };
  }
  if (ownNoded === undefined) return { missing: 'ownNoded', questions: [askNoded([masterNode])] };
  // The problem is on this host: a wrong certificate, or no time left.
  if (masterByNoded(ownNoded, masterNode) === undefined) return { kind: 'wait' };
  const problem = `${node} is up, but its noded does not answer; master daemons that may still run there could not be stopped.`;
  return {
    kind: 'wait',
    problem,
    remedy: advise('Run', '/usr/lib/ganeti/daemon-util start ganeti-noded', node),
  };
}

/**
 * Without an answer from ConfD the serial is not known. Then only the old master of our own failover counts as older,
 * unless most nodes agree with it.
 */
function hasOlderConfiguration(
  { node, ssconf: { masterNode, nodeList }, takenFrom, own, allNodes }: OldMasterFacts,
  { peerAnswers }: Peers,
  named: string,
): boolean | MissingFact {
  const [report] = listReports(peerAnswers);
  if (report !== undefined) {
    if (own === undefined) return { missing: 'own' };
    return own.serial !== undefined && report.serial < own.serial;
  }
  if (node !== takenFrom) return false;
  if (allNodes === undefined) {
    return { missing: 'allNodes', questions: [askNoded(without(nodeList, masterNode), MAJORITY_TIMEOUT_MS)] };
  }
  return majorityMaster(allNodes, nodeList) !== named;
}
