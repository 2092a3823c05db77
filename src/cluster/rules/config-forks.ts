// Detects a fork of Ganeti's configuration: two nodes have been master in turn, and the later one lacked the
// changes of the earlier one, so their copies have diverged.

import { shell } from '../../env/quote.ts';
import type { ConfdNodeRoleAnswer } from '../../ganeti/confd.ts';
import type { Ssconf } from '../../ganeti/ssconf.ts';
import { YIELDED_TO_MASTER_ATTRIBUTE } from '../../pacemaker/attributes.ts';
import { isObserveOnly } from '../../permissions/rules/observe-only.ts';
import { Reason } from '../../problems/codes.ts';
import type { Problem } from '../../problems/problem.ts';
import { advise } from '../../problems/remedy.ts';
import { MAX_FENCING_TO_OFFLINE_MS } from './dead.ts';
import { type ClusterNode, findNode } from './node.ts';
import type { NodesSnapshot } from './snapshot.ts';
import type { ConfigNamingOtherMaster } from './votes.ts';

/**
 * Whether the local ssconf names a master that is not in its list of master candidates. The local noded then
 * rejects that master's requests.
 *
 * Ganeti never writes such an ssconf. It can arise after a fork, when ganeti-ha changes only the master's
 * name. It also arises on a node that has merely missed the readmission of that master. Ganeti keeps no history
 * of its configuration that could tell the two apart, so both are reported as a fork.
 * Scenario: `a-fork-can-look-like-a-missed-readmission`.
 */
export function isMasterMissingFromCandidates({ masterNode, masterCandidates }: Ssconf): boolean {
  return masterCandidates.length > 0 && !masterCandidates.includes(masterNode);
}

/**
 * Whether a node has yielded to one of `masters`. It announces that in a Pacemaker node attribute, once it
 * runs neither guests nor master daemons.
 */
export function hasAcceptedMasterAndRunsNoGuests(
  { pacemaker }: ClusterNode,
  ...masters: readonly string[]
): boolean {
  return masters.some((master) => pacemaker?.attributes[YIELDED_TO_MASTER_ATTRIBUTE] === master);
}

/** The last change of a node in this master's configuration. */
interface LastNodeChange {
  readonly atMs: number | undefined;
  /**
   * Whether ganeti-ha made the change, by marking the node offline on proof of its fencing. A pause can delay
   * that job for hours.
   * Scenario: `a-node-that-was-marked-offline-long-after-its-fencing-blocks-no-failover`.
   */
  readonly isOwnOfflineJob: boolean;
}

/**
 * Whether `node` might be running guests that a rival master started. Call it for a node that rejects this
 * master's certificate, and so cannot be asked for its guests.
 *
 * False for a fenced node: the fencing stopped its guests, and ganeti-ha blocks new starts there.
 * Scenario: `no-guest-starts-while-the-other-side-of-a-fork-may-run-it`.
 * Scenario: `a-fenced-node-that-missed-new-certificates-blocks-no-failover`.
 *
 * @param role The role of this master in the node's configuration, which only master candidates can report.
 */
export function mayRunGuestsOfOtherMaster(
  node: ClusterNode,
  role: ConfdNodeRoleAnswer,
  ssconf: Ssconf,
  lastChange: LastNodeChange,
): boolean {
  const isMember = node.state === 'member';
  const isOffline = ssconf.offlineNodes.includes(node.node);
  const wasFenced = node.state === 'fenced' || (isOffline && isUnchangedSinceFencing(node, lastChange));
  const isKnownEmpty = isMember ? hasAcceptedMasterAndRunsNoGuests(node, ...ssconf.nodeList) : wasFenced;

  if (isKnownEmpty) {
    return false;
  }
  if (role.kind === 'ok') {
    return role.value.role === 'offline';
  }

  // Without the node's configuration, a fork cannot be told from a missed `gnt-cluster renew-crypto`. Always
  // assuming a fork would block instance failovers forever. So assume one only for an unfenced cluster member
  // that is offline in Ganeti.
  return isMember && isOffline && !wasFenced;
}

/**
 * Whether the node's entry in Ganeti is unchanged since the node was fenced and marked offline. A later
 * change suggests that the node was readmitted, so that the fencing belongs to an earlier outage.
 * Scenario: `the-fencing-of-an-earlier-outage-does-not-clear-a-node-that-rejects-the-master`.
 */
function isUnchangedSinceFencing(
  { fencings }: ClusterNode,
  { atMs = Infinity, isOwnOfflineJob }: LastNodeChange,
): boolean {
  return fencings.some(({ status, completedMs = 0 }) => {
    return status === 'success' && (isOwnOfflineJob || atMs < completedMs + MAX_FENCING_TO_OFFLINE_MS);
  });
}

type ForkFacts = Pick<NodesSnapshot, 'cluster' | 'ssconf' | 'ganeti' | 'rivals'>;

/**
 * Returns one critical problem for each member whose Ganeti configuration has diverged from the master's.
 * Scenario: `the-working-master-of-two-nodes-keeps-its-role-in-a-fork`.
 *
 * @param me This node.
 * @param holders The nodes on which Pacemaker runs the master role. The advice must never be to fence one of
 *   them.
 */
export function listConfigForkProblems(
  facts: ForkFacts,
  me: string,
  holders: readonly string[],
): readonly Problem[] {
  const { cluster, ssconf, ganeti, rivals = [] } = facts;
  if (isMasterMissingFromCandidates(ssconf)) {
    return [describeConfigFork(me, ssconf.masterNode)];
  }

  const hasRole = holders.includes(ssconf.masterNode);
  const isMasterWorking = hasRole || ganeti !== undefined;

  const isFork = ({ node, lead, role }: ConfigNamingOtherMaster): boolean => {
    const hasMasterOffline = role.kind === 'ok' && role.value.role === 'offline';
    const hasOwnChanges = lead > 0 && isMasterWorking && ssconf.offlineNodes.includes(node);
    return hasMasterOffline || hasOwnChanges;
  };

  const forked = rivals.filter(isFork);

  // If Pacemaker runs the master role on another node, that node's configuration wins. Report the local
  // configuration as the diverged one.
  const [holder] = holders;
  if (forked.length > 0 && holder !== undefined && !hasRole) {
    return [describeConfigFork(me, holder)];
  }

  return forked.map((rival) => {
    const isDecided =
      isMasterWorking || hasAcceptedMasterAndRunsNoGuests(findNode(cluster, rival.node), ssconf.masterNode);
    return isDecided
      ? describeConfigFork(rival.node, ssconf.masterNode)
      : describeUndecidedFork(rival, ssconf);
  });
}

/**
 * The problems that are mere side effects on a node whose Ganeti configuration has forked. Their usual
 * remedies do not work until the fork is resolved.
 */
const SYMPTOMS: readonly Problem['code'][] = [
  Reason.nodedSilent,
  Reason.nodeBackWithOldConfiguration,
  Reason.nodeBackButOffline,
  Reason.diagnosisFailed,
];

/**
 * Whether the problem is only a side effect of a forked configuration that `forks` reports for the same node.
 */
export function isSymptomOfFork({ code, node }: Problem, forks: readonly Problem[]): boolean {
  return SYMPTOMS.includes(code) && forks.some((fork) => fork.node === node);
}

/**
 * Returns the problem that the Ganeti configuration on `node` has diverged from that of the working `master`.
 */
export function describeConfigFork(node: string, master: string): Problem {
  return {
    code: Reason.masterDisputed,
    node,
    topic: 'fork',
    cause: `fork of ${master}`,
    text: `Ganeti's configuration has forked: the copy on ${node} conflicts with that of the master ${master}, and may have changes that the master lacks.`,
    remedy: [
      ...advise('To compare the copies, see', 'gnt-ha why GNH109'),
      ...advise("To keep the master's copy, run", shell`gnt-ha readmit ${node}`, node),
    ],
  };
}

/**
 * Returns the problem of two diverged configurations when neither node works as master. The advice is the
 * same on both nodes: keep the configuration with the higher serial.
 */
function describeUndecidedFork({ node, lead }: ConfigNamingOtherMaster, ssconf: Ssconf): Problem {
  const me = ssconf.masterNode;
  const isRivalKept = lead > 0 || (lead === 0 && node < me);
  const kept = isRivalKept ? node : me;
  const dropped = isRivalKept ? me : node;

  const goal = 'To keep the one with more changes';
  const switchOff = isObserveOnly(ssconf.clusterTags)
    ? advise(
        `${goal}, power off ${dropped}, then run`,
        shell`gnt-ha recover ${dropped} && gnt-ha resume`,
        kept,
      )
    : advise(`${goal}, run`, shell`gnt-ha fence ${dropped} && gnt-ha resume`, kept);

  return {
    code: Reason.masterDisputed,
    node,
    topic: 'fork',
    text: `Ganeti's configuration has forked: ${me} and ${node} have marked each other offline, so neither becomes master.`,
    remedy: [...advise('To compare the copies, see', 'gnt-ha why GNH109'), ...switchOff],
  };
}
