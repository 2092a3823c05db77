// Decides when a failed probe of the primary network or of a daemon counts as a fault of the host, and
// describes faults of the network.

import { hasLostPrimaryNetwork } from '../../cluster/rules/host-fault-attributes.ts';
import { type ClusterSnapshot, findNodesWithState } from '../../cluster/rules/snapshot.ts';
import { formatTruncatedList } from '../../env/format.ts';
import { shell } from '../../env/quote.ts';
import type { Ssconf } from '../../ganeti/ssconf.ts';
import { Reason } from '../../problems/codes.ts';
import type { Problem } from '../../problems/problem.ts';
import { DEFAULT_REMEDIES } from '../../problems/remedies.ts';
import { advise } from '../../problems/remedy.ts';

/**
 * How long a probe must keep failing.
 * - `normal` exceeds the time for which a dead node still counts as a member.
 * - `stoppedDaemon` leaves time for an upgrade of Ganeti, and for ganeti-watcher to start the daemon.
 * - `slowDaemon` applies while a recovery waits. At other times, a slow daemon is no fault of the host.
 */
const GRACE_MS = { normal: 15_000, stoppedDaemon: 600_000, slowDaemon: 150_000 } as const;

/** Returns how long a probe must have failed before the host counts as sick. */
export function findGracePeriodMs(facts: {
  readonly isStoppedDaemon: boolean;
  readonly isSlowDaemon: boolean;
  readonly isRecoveryWaiting: boolean;
}): number {
  // Scenario: `a-luxid-that-stays-too-slow-for-a-recovery-costs-the-role`.
  if (facts.isSlowDaemon) return facts.isRecoveryWaiting ? GRACE_MS.slowDaemon : Infinity;

  return facts.isStoppedDaemon && !facts.isRecoveryWaiting ? GRACE_MS.stoppedDaemon : GRACE_MS.normal;
}

/** For how long after the loss of a node its instances are assumed to need the master. */
const RECOVERY_MS = 600_000;

/** Whether a fenced node has yet to be marked offline, or may still have instances to fail over. */
export function isRecoveryWaiting(
  cluster: ClusterSnapshot,
  { offlineNodes }: Pick<Ssconf, 'offlineNodes'>,
  ringAgeMs: number,
): boolean {
  const fenced = [...findNodesWithState(cluster, 'fenced')];
  return fenced.some((node) => !offlineNodes.includes(node) || ringAgeMs < RECOVERY_MS);
}

const REPAIR_NETWORK = DEFAULT_REMEDIES[Reason.primaryNetworkLost];

/** Returns the problem of a member that is cut off from most other members on the primary network. */
export function describeLostPrimaryNetwork(node: string, { primaryIps, masterNode }: Ssconf): Problem {
  const effect = node === masterNode ? ' No instance is repaired while it has the master role.' : '';
  return {
    code: Reason.primaryNetworkLost,
    node,
    text: `${node} has lost its link to the primary network (${primaryIps.get(node)}); only Corosync still reaches it.${effect}`,
  };
}

/**
 * Reports the members that have lost the primary network. If they are half of all members or more, no single
 * node is blamed, and fencing is not advised.
 */
export function listPrimaryNetworkProblems(cluster: ClusterSnapshot, ssconf: Ssconf): readonly Problem[] {
  const members = cluster.states.filter(
    ({ state, pacemaker }) => state === 'member' && pacemaker?.type === 'member',
  );
  const cutOff = members.filter(({ pacemaker }) => hasLostPrimaryNetwork(pacemaker)).map(({ node }) => node);
  if (cutOff.length === 0) return [];

  if (2 * cutOff.length < members.length) {
    return cutOff.map((node) => ({
      ...describeLostPrimaryNetwork(node, ssconf),
      remedy: [
        ...REPAIR_NETWORK,
        ...advise(
          'Or, to cut its power so that protected instances fail over, run',
          shell`gnt-ha fence ${node}`,
          'another node',
        ),
      ],
    }));
  }

  const names = formatTruncatedList(members.map(({ node }) => node));
  const text = `The primary network has failed between ${names}; it is unclear whose link is down, so no node is fenced.`;
  return [{ code: Reason.primaryNetworkLost, text }];
}

/** The problems that blame a daemon when a node does not answer. */
const SILENCES: readonly Problem['code'][] = [
  Reason.nodedSilent,
  Reason.confdSilent,
  Reason.diagnosisFailed,
  Reason.instanceStateUnknown,
];

/** Whether a problem reports a silent node that one of the `faults` of the primary network explains. */
export function isSymptomOfLostNetwork(
  problem: Problem,
  faults: readonly Problem[],
  master: string,
): boolean {
  const isExplained = faults.some(({ node = master }) => node === master || node === problem.node);
  return isExplained && SILENCES.includes(problem.code);
}
