// When luxid and wconfd need to start without Ganeti's vote, and when they may.

import { hasAcceptedMasterAndRunsNoGuests } from '../../cluster/rules/config-forks.ts';
import { findUnwritableDirectory } from '../../cluster/rules/host-fault-attributes.ts';
import { type ClusterNode, findNode } from '../../cluster/rules/node.ts';
import { type ClusterSnapshot, hasQuorum } from '../../cluster/rules/snapshot.ts';
import {
  describeVotesForOtherMaster,
  excludeNodes,
  findMasterNamedByNoded,
  findNewestConfiguration,
  hasEnoughNodesForMasterVote,
  type PeerConfdAnswer,
  type PeerRepliesWithOwnSerial,
  type WhoIsMasterQuery,
} from '../../cluster/rules/votes.ts';
import type { MasterNameAnswer } from '../../ganeti/noded.ts';
import type { Ssconf } from '../../ganeti/ssconf.ts';
import { Reason } from '../../problems/codes.ts';
import type { Problem } from '../../problems/problem.ts';
import { advise, type Remedy } from '../../problems/remedy.ts';
import type { OwnNodeIdentity } from './role.ts';

/**
 * Whether luxid and wconfd need to start without Ganeti's vote (`--no-voting --yes-do-it`), and whether they
 * may.
 */
export type NoVotingDecision =
  | { readonly kind: 'not-needed' }
  /**
   * Ganeti's vote must be skipped. `strayVoters` are running nodes that may still name an earlier master.
   * Their ssconf must first be changed to name this node.
   */
  | { readonly kind: 'needed'; readonly because: string; readonly strayVoters?: readonly string[] }
  | { readonly kind: 'refused'; readonly reason: Problem };

/** A preliminary decision on `--no-voting`, based only on Pacemaker's state and the local ssconf. */
export type PreliminaryNoVotingDecision =
  | Exclude<NoVotingDecision, { kind: 'needed' }>
  | (Extract<NoVotingDecision, { kind: 'needed' }> & NodesWithoutVote);

/**
 * Decides whether Ganeti's vote has to be skipped, and whether that is safe as far as Pacemaker knows.
 *
 * Ganeti's daemons vote at every start, and offline nodes still count in the total. If half of all nodes are
 * dead, nobody can win that vote (Daemon/Utils.hs:57). It may be skipped only with quorum, and only if no
 * other node can be master. For the old master, only fencing proves this.
 *
 * @param outdated Nodes that have missed the last failover, and therefore vote for an earlier master.
 */
export function decideNoVoting(
  cluster: ClusterSnapshot,
  ssconf: Ssconf,
  me: string,
  outdated: readonly string[] = [],
): PreliminaryNoVotingDecision {
  const members = cluster.states.filter(({ state }) => state === 'member').map(({ node }) => node);
  const voters = filterVotersForNewMaster([me, ...excludeNodes(members, ...outdated)], cluster, ssconf, me);
  const nodeCount = ssconf.nodeList.length;
  if (hasEnoughNodesForMasterVote(nodeCount, voters.size)) return { kind: 'not-needed' };

  const nonVoters = members.filter((node) => !voters.has(node));
  const excuses = nonVoters.map((node) => `${node} ${explainMissingVote(node, ssconf, outdated)}`);
  const offlineText = excuses.length === 0 ? '' : ` (${excuses.join(', ')})`;
  const counted = `${voters.size} of ${nodeCount} nodes are up${offlineText}, too few for Ganeti's vote`;

  if (!hasQuorum(cluster)) {
    return refuse(
      `${counted}, and there is no quorum; luxid and wconfd do not start.`,
      advise('Bring nodes back.'),
    );
  }

  const unproven = cluster.states.filter((other) => other.node !== me && mayBeHiddenMaster(other, ssconf));
  if (unproven.length > 0) {
    const names = unproven.map(({ node, state }) => `${node} (${state})`).join(', ');
    return refuse(
      `${names} may still be up, so luxid and wconfd do not start without Ganeti's vote; ${counted}.`,
    );
  }

  const nonMembers = cluster.states
    .filter(({ node, state }) => node !== me && state !== 'member' && state !== 'fenced')
    .map(({ node }) => node);

  // Skip the members that have announced in a node attribute that they run no master daemons. Their
  // configuration has diverged, so their noded would reject this node's certificate.
  // Scenario: `the-working-master-of-a-fork-can-restart-its-daemons`.
  const toAsk = nonVoters.filter(
    (node) => !hasAcceptedMasterAndRunsNoGuests(findNode(cluster, node), me, ssconf.masterNode),
  );
  const unwritable = toAsk.filter((node) => !canStoreName(cluster, node));
  const living = new Set([me, ...members]);
  return { kind: 'needed', because: counted, nonVoters: toAsk, unwritable, living, nonMembers };
}

/**
 * Whether a node could be acting as master unnoticed. It must then be fenced before `--no-voting` is used.
 */
function mayBeHiddenMaster({ node, state }: ClusterNode, ssconf: Ssconf): boolean {
  if (state === 'fenced') return false;
  if (node === ssconf.masterNode) return true;

  // A node that is offline in Ganeti cannot be master. Waiting for its fencing could take forever, because it
  // may have been removed from Pacemaker.
  return state !== 'member' && state !== 'left' && !ssconf.offlineNodes.includes(node);
}

function explainMissingVote(node: string, { offlineNodes }: Ssconf, outdated: readonly string[]): string {
  if (offlineNodes.includes(node)) {
    return 'offline in Ganeti';
  }

  return outdated.includes(node) ? 'names an earlier master' : 'cannot store the name of a new master';
}

/** Whether a node could store the name of a new master in its ssconf. */
export function canStoreName(cluster: ClusterSnapshot, node: string): boolean {
  return findUnwritableDirectory(findNode(cluster, node).pacemaker) !== '/var/lib';
}

function refuse(text: string, remedy?: Remedy): Extract<NoVotingDecision, { kind: 'refused' }> {
  return { kind: 'refused', reason: { code: Reason.oldMasterMayRun, text, remedy } };
}

/**
 * Returns those of `nodes` that would vote for a new master. `me` always does.
 *
 * Two kinds of nodes keep voting for an earlier master:
 * - offline nodes, to which Ganeti sends no updates;
 * - nodes with a full or read-only /var/lib, which cannot store updates.
 * Scenario: `the-successor-of-a-master-with-a-read-only-disk-dies`.
 */
export function filterVotersForNewMaster(
  nodes: readonly string[],
  cluster: ClusterSnapshot,
  { offlineNodes }: Ssconf,
  me?: string,
): ReadonlySet<string> {
  const getsUpdates = (node: string): boolean => !offlineNodes.includes(node) && canStoreName(cluster, node);
  return new Set(nodes.filter((node) => node === me || getsUpdates(node)));
}

/** The nodes that cannot be counted on to vote for this node, but may still run Ganeti's master daemons. */
interface NodesWithoutVote {
  /**
   * The cluster members that would vote for an earlier master, such as offline nodes. If the local ssconf is
   * outdated, one of them may be the real master.
   */
  readonly nonVoters: readonly string[];
  /** Those of `nonVoters` that cannot store the name of a new master. */
  readonly unwritable: readonly string[];
  /**
   * The nodes that are outside the Pacemaker cluster but not fenced. They may still run master daemons, which
   * survive a clean stop of Pacemaker.
   */
  readonly nonMembers: readonly string[];
  /** All members, and this node. */
  readonly living: ReadonlySet<string>;
}

/** What ConfD and noded on an offline, outdated or absent node say about who is master. */
interface VoterReport extends PeerConfdAnswer {
  /** The master that the node's noded names. */
  readonly noded: MasterNameAnswer;
}

/** Why luxid and wconfd must not start without Ganeti's vote. */
interface NoVotingObjection {
  readonly code: typeof Reason.newerConfiguration | typeof Reason.oldMasterMayRun;
  readonly what: string;
  readonly remedy: Remedy;
}

const BRING_NEWEST = advise('Bring the newest master back.');

/** The timeout for noded on nodes outside the cluster. It is short, because most of them are switched off. */
const NON_MEMBER_TIMEOUT_MS = 1_000;

/**
 * Returns the nodes to ask who is master before `--no-voting` is used. These are the members that would not
 * vote for this node, and the unfenced nodes outside the Pacemaker cluster.
 */
export function listNonVotersToQuery(proposal: PreliminaryNoVotingDecision): readonly string[] {
  return proposal.kind === 'needed' ? [...proposal.nonVoters, ...proposal.nonMembers] : [];
}

/** Returns the ConfD and noded queries that look for a second master before `--no-voting` is used. */
export function listQueriesForNonVoters(proposal: PreliminaryNoVotingDecision): readonly WhoIsMasterQuery[] {
  if (proposal.kind !== 'needed') {
    return [];
  }

  return [
    { ask: 'confd', nodes: listNonVotersToQuery(proposal) },
    { ask: 'noded', nodes: proposal.nonVoters },
    { ask: 'noded', nodes: proposal.nonMembers, timeoutMs: NON_MEMBER_TIMEOUT_MS },
  ];
}

/** The replies to the queries that look for a second master before `--no-voting` is used. */
export type NonVoterReplies = Omit<PeerRepliesWithOwnSerial, 'role'>;

/**
 * Makes the final decision on `--no-voting`, once the offline, outdated and absent nodes have been queried.
 *
 * Refuses if their replies point to a second master or a newer configuration. Also refuses if a running
 * offline node does not accept RPCs from this node.
 * Scenario: `a-candidate-that-missed-a-readmit-does-not-start-without-ganetis-vote`.
 */
export function finalizeNoVotingDecision(
  proposal: PreliminaryNoVotingDecision,
  poll: NonVoterReplies,
  self: OwnNodeIdentity,
): NoVotingDecision {
  if (proposal.kind !== 'needed') {
    return proposal;
  }

  const { because, unwritable } = proposal;
  const reports = listNonVotersToQuery(proposal).map((peer) => toVoterReport(peer, poll));
  const stuck = reports
    .filter(({ peer }) => unwritable.includes(peer))
    .map((report) => ({ peer: report.peer, master: masterNamedIn(report) }));

  const objection =
    findNewerVoter(proposal, poll, self) ??
    reports.map((report) => findVoterObjection(report, reports, proposal, self)).find(Boolean) ??
    findPossibleWinner(stuck, self);

  if (objection !== undefined) {
    const { code, what, remedy } = objection;
    const text = `${what}, so luxid and wconfd do not start without Ganeti's vote; ${because}.`;
    return { kind: 'refused', reason: { code, text, remedy } };
  }

  const answering = reports.filter(({ noded }) => noded.kind === 'names').map(({ peer }) => peer);
  const strayVoters = excludeNodes(answering, ...listInService(proposal, self), ...unwritable);
  return { kind: 'needed', because, strayVoters };
}

function toVoterReport(peer: string, { peerAnswers, noded }: NonVoterReplies): VoterReport {
  const answer = peerAnswers.find((found) => found.peer === peer);
  return {
    peer,
    report: answer?.report ?? { kind: 'no-reply', reason: 'not asked' },
    noded: noded.get(peer) ?? { kind: 'no-reply' },
  };
}

/**
 * Removes the ConfD answers of nodes that have abandoned a diverged configuration, because their serials are
 * not comparable with the local one.
 *
 * On such a node, config.data still names the rival master, while ssconf already names this node or this
 * node's master.
 */
export function dropSupersededConfdAnswers(
  poll: NonVoterReplies,
  { me, ssconf }: OwnNodeIdentity,
): readonly PeerConfdAnswer[] {
  return poll.peerAnswers.filter(({ peer, report }) => {
    const followed = findMasterNamedByNoded(poll, peer);
    const followsThisHistory = followed === me || followed === ssconf.masterNode;
    const isGivenUp = followsThisHistory && report.kind === 'answered' && report.master !== followed;
    return !isGivenUp;
  });
}

/** The nodes outside the cluster that are online in Ganeti, such as one whose Pacemaker was stopped. */
function listInService({ nonMembers }: NodesWithoutVote, { ssconf }: OwnNodeIdentity): readonly string[] {
  return excludeNodes(nonMembers, ...ssconf.offlineNodes);
}

function findNewerVoter(
  proposal: Extract<PreliminaryNoVotingDecision, { kind: 'needed' }>,
  poll: NonVoterReplies,
  self: OwnNodeIdentity,
): NoVotingObjection | undefined {
  const answers = dropSupersededConfdAnswers(poll, self).filter(({ peer }) =>
    listNonVotersToQuery(proposal).includes(peer),
  );
  const newest = findNewestConfiguration(poll.mySerial, self.me, answers);
  if (newest === undefined) {
    return undefined;
  }

  // Advise moving the role to the node with the newer configuration only if it is online in Ganeti. An
  // offline node may be an old master, with changes that reached no other node.
  const { peer, what } = newest;
  const remedy = listInService(proposal, self).includes(peer)
    ? advise(`Let ${peer} take the role.`)
    : BRING_NEWEST;
  return { code: Reason.newerConfiguration, what, remedy };
}

function findVoterObjection(
  voter: VoterReport,
  all: readonly VoterReport[],
  proposal: NodesWithoutVote,
  self: OwnNodeIdentity,
): NoVotingObjection | undefined {
  const { peer, noded } = voter;
  const isMember = proposal.nonVoters.includes(peer);
  const inService = listInService(proposal, self);

  // If the peer rejects our certificate, we can neither stop a master there nor see which guests it runs.
  // Scenario: `neither-side-of-a-fork-becomes-master-after-a-cold-start`.
  if (noded.kind === 'rejects-certificate') {
    const what = `${peer} does not accept ${self.me} as a master candidate`;
    return {
      code: Reason.oldMasterMayRun,
      what,
      remedy: advise(`Readmit ${peer}. If there is no master, see`, 'gnt-ha why GNH109'),
    };
  }

  // A peer that already votes for this node is harmless.
  if (masterNamedIn(voter) === self.me) {
    return undefined;
  }
  if (isMember && noded.kind === 'no-reply') {
    const remedy = advise('Run', 'systemctl restart ganeti', peer);
    return { code: Reason.oldMasterMayRun, what: `${peer} does not report which node is master`, remedy };
  }

  const what = isMember
    ? findMemberObjection(voter, all, proposal.living)
    : findNonMemberObjection(voter, inService);
  const remedy = inService.includes(peer) ? advise(`Start Pacemaker on ${peer}.`) : BRING_NEWEST;
  return what === undefined ? undefined : { code: Reason.oldMasterMayRun, what, remedy };
}

/**
 * Returns why a cluster member makes `--no-voting` unsafe, or undefined if it does not.
 *
 * It does if it names another running node as master but reports no serial. Its configuration could then be
 * newer than the local one. A node that is no master candidate never reports a serial, so that of its master
 * counts instead, which `findNewerVoter` has compared.
 * Scenario: `a-drained-node-that-names-an-old-master-does-not-block-the-newer-one`.
 */
function findMemberObjection(
  voter: VoterReport,
  all: readonly VoterReport[],
  living: ReadonlySet<string>,
): string | undefined {
  const master = masterNamedIn(voter);
  const namesLivingRival = [...living].some((node) => node === master);

  const hasSerial = all.some(
    (other) =>
      [voter.peer, master].includes(other.peer) &&
      other.report.kind === 'answered' &&
      masterNamedIn(other) === master,
  );

  return namesLivingRival && !hasSerial
    ? `${voter.peer} names ${master} as master, but does not report its serial`
    : undefined;
}

/**
 * Returns why a node outside the Pacemaker cluster makes `--no-voting` unsafe, or undefined if it does not.
 * - A silent node is accepted, because it is most likely switched off.
 * - An offline node whose ConfD answers is accepted only if noded answers too. Its master daemons can then be
 *   stopped.
 * - Any other node is unsafe if it names itself or a node in `inService` as master. Serials are ignored,
 *   because this node may have raised its own while isolated.
 */
function findNonMemberObjection(voter: VoterReport, inService: readonly string[]): string | undefined {
  const { peer, report, noded } = voter;
  const isOfflineAndUp = !inService.includes(peer) && report.kind === 'answered';
  if (isOfflineAndUp) {
    return noded.kind === 'names' ? undefined : `${peer} is up, but its noded does not answer`;
  }

  const master = masterNamedIn(voter);
  if (master === peer) {
    return `${peer} is not a member, and names itself as master`;
  }
  return inService.some((node) => node === master)
    ? `${peer} is not a member, and names ${master} as master`
    : undefined;
}

function masterNamedIn({ report, noded }: VoterReport): string | undefined {
  if (noded.kind === 'names') return noded.master;
  return report.kind === 'answered' ? report.master : undefined;
}

/**
 * Objects to `--no-voting` if a dead former master could boot and win Ganeti's vote. That can happen when
 * nodes with an unwritable /var/lib still name it as master.
 * Scenario: `a-full-disk-of-a-voter-ends-the-protection-on-the-master`.
 */
export function findPossibleWinner(
  stuck: readonly { readonly peer: string; readonly master: string | undefined }[],
  { me, ssconf }: OwnNodeIdentity,
): NoVotingObjection | undefined {
  for (const [rival = me, group] of Map.groupBy(stuck, ({ master }) => master)) {
    const voters = group.map(({ peer }) => peer).filter((peer) => peer !== rival);
    if (rival !== me && hasEnoughNodesForMasterVote(ssconf.nodeList.length, voters.length + 1)) {
      return {
        code: Reason.oldMasterMayRun,
        what: `${rival} would win Ganeti's vote when it boots: ${describeVotesForOtherMaster({ by: voters, master: rival })} as master`,
        remedy: advise(`Make /var/lib writable on ${voters.join(', ')}.`),
      };
    }
  }
  return undefined;
}
