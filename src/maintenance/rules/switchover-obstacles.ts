// Decides whether the master role can move now, by running in advance the checks that the successor makes
// when it starts the role.

import { describeSuccessorObstacles, type MasterSuccessors } from '../../cluster/rules/successors.ts';
import {
  explainSilentConfd,
  findMasterNamedByNoded,
  type PeerRepliesWithOwnSerial,
} from '../../cluster/rules/votes.ts';
import type { UnfinishedJob } from '../../ganeti/jobs.ts';
import { formatWithRemedy } from '../../problems/remedy.ts';

/** The input of `decidePlannedSwitchover`. All node names are Ganeti's. */
export interface PlannedSwitchoverFacts {
  readonly master: string;
  /** The requested successor, or undefined if any node will do. */
  readonly wanted: string | undefined;
  /** Whether Pacemaker runs the role on the master, and is not starting, stopping or fencing anything. */
  readonly isAtRest: boolean;
  readonly successors: MasterSuccessors;
  /** The possible next masters that can be selected by setting a Pacemaker node attribute. */
  readonly preferable: readonly string[];
  /**
   * Whether the CIB offers a way to steer the master role to a chosen node: either promotion scores, or the
   * location rule for the node attribute `ganeti-master-moved`.
   */
  readonly hasRule: boolean;
  /** The answers of confd on the other living candidates, and of noded on each possible successor. */
  readonly poll: PeerRepliesWithOwnSerial;
  readonly jobs: readonly Pick<UnfinishedJob, 'id' | 'status'>[];
}

/** The successor of a planned switchover, or why the switchover waits or is refused. */
export type PlannedSwitchoverDecision =
  | { readonly kind: 'move'; readonly to: string }
  | { readonly kind: 'wait' | 'refuse'; readonly text: string };

/** Decides whether a planned switchover can start now, and chooses the successor. */
export function decidePlannedSwitchover(facts: PlannedSwitchoverFacts): PlannedSwitchoverDecision {
  const refusal = findObstacle(facts);
  if (refusal !== undefined) return { kind: 'refuse', text: refusal };

  const { wanted, successors, preferable, poll, master, jobs } = facts;
  const candidates = wanted === undefined ? successors.able : [wanted];
  const answering = candidates.filter((node) => findMasterNamedByNoded(poll, node) === master);
  if (answering.length === 0) {
    return {
      kind: 'refuse',
      text: `noded on ${wanted ?? 'each successor'} does not answer, or names another master. See: gnt-cluster verify`,
    };
  }

  if (!facts.isAtRest) return { kind: 'wait', text: 'Pacemaker is busy' };

  // A running job fails when the role moves. Queued jobs are safe, because the next master starts them.
  const job = jobs.find(({ status }) => status !== 'queued');
  if (job !== undefined) return { kind: 'wait', text: `job ${job.id} has to end` };

  const to = answering.find((node) => preferable.includes(node) && hasNewestConfiguration(node, poll));
  if (to === undefined) {
    const text = `${answering[0]} needs the newest configuration. If this lasts: gnt-cluster redist-conf`;
    return { kind: 'wait', text };
  }
  return { kind: 'move', to };
}

function findObstacle({ wanted, successors, hasRule, poll }: PlannedSwitchoverFacts): string | undefined {
  if (successors.able.length === 0) {
    return formatWithRemedy(
      `No other node can take the role: ${describeSuccessorObstacles(successors)}`,
      successors.remedy ?? [],
    );
  }

  if (wanted !== undefined && !successors.able.includes(wanted)) {
    const why = successors.unable.find(({ node }) => node === wanted)?.why ?? 'a remote node';
    return `${wanted} cannot take the role (${why}). These can: ${successors.able.join(', ')}`;
  }

  if (!hasRule) return 'Pacemaker lacks the rule on ganeti-master-moved. See: gnt-ha check';

  const silent = poll.peerAnswers.filter(({ report }) => report.kind === 'no-reply');
  if (silent.length === 0) return undefined;

  const { cause = 'its ConfD does not answer', remedy } = explainSilentConfd(silent);
  const peers = silent.map(({ peer }) => peer).join(', ');
  return formatWithRemedy(
    `No node would take the role while the configuration of ${peers} is not known: ${cause}`,
    remedy,
  );
}

function hasNewestConfiguration(node: string, { peerAnswers, mySerial }: PeerRepliesWithOwnSerial): boolean {
  const report = peerAnswers.find(({ peer }) => peer === node)?.report;
  return report?.kind === 'answered' && mySerial !== undefined && report.serial >= mySerial;
}
