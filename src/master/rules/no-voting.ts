// When luxid and wconfd need to start without Ganeti's vote, and when they may.

import { hasGivenWayToMaster } from '../../cluster/rules/forks.ts';
import { type ClusterNode, findNode } from '../../cluster/rules/node.ts';
import { findUnwritableDirectory } from '../../cluster/rules/sickness-attributes.ts';
import { type ClusterSnapshot, hasQuorum } from '../../cluster/rules/snapshot.ts';
import {
  canWinVote,
  describeVotesForOtherMaster,
  excludeNodes,
  findMasterNamedByNoded,
  findNewestConfiguration,
  type PeerAnswer,
  type PeerPoll,
  type PeerQuestion,
} from '../../cluster/rules/votes.ts';
import type { MasterAnswer } from '../../ganeti/noded.ts';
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
  /** The vote must be skipped. First the `strayVoters`, live nodes without a vote, must name this node. */
  | { readonly kind: 'needed'; readonly because: string; readonly strayVoters?: readonly string[] }
  | { readonly kind: 'refused'; readonly reason: Problem };

/**
 * A preliminary decision on skipping the vote, from Pacemaker's state and ssconf, before any node is asked.
 */
export type NoVotingProposal =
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
): NoVotingProposal {
  const members = cluster.states.filter(({ state }) => state === 'member').map(({ node }) => node);
  const voters = filterVoters([me, ...excludeNodes(members, ...outdated)], cluster, ssconf, me);
  const nodeCount = ssconf.nodeList.length;
  if (canWinVote(nodeCount, voters.size)) return { kind: 'not-needed' };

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

  // A member that has given way in a fork rejects our certificate, but has declared that it runs no master.
  // Scenario: `the-working-master-of-a-fork-can-restart-its-daemons`.
  const toAsk = nonVoters.filter(
    (node) => !hasGivenWayToMaster(findNode(cluster, node), me, ssconf.masterNode),
  );
  const unwritable = toAsk.filter((node) => !canStoreName(cluster, node));
  const living = new Set([me, ...members]);
  return { kind: 'needed', because: counted, nonVoters: toAsk, unwritable, living, nonMembers };
}

/**
 * Whether a node must be fenced before the vote is skipped, because asking it cannot rule out a master there.
 */
function mayBeHiddenMaster({ node, state }: ClusterNode, ssconf: Ssconf): boolean {
  if (state === 'fenced') return false;
  if (node === ssconf.masterNode) return true;

  // A node that is offline in Ganeti cannot be master. Pacemaker may not know it any more, so nobody could
  // fence it.
  return state !== 'member' && state !== 'left' && !ssconf.offlineNodes.includes(node);
}

function explainMissingVote(node: string, { offlineNodes }: Ssconf, outdated: readonly string[]): string {
  if (offlineNodes.includes(node)) {
    return 'offline in Ganeti';
  }
  return outdated.includes(node) ? 'names an earlier master' : 'cannot store the name of a new master';
}

function canStoreName(cluster: ClusterSnapshot, node: string): boolean {
  return findUnwritableDirectory(findNode(cluster, node).pacemaker) !== '/var/lib';
}

function refuse(text: string, remedy?: Remedy): Extract<NoVotingDecision, { kind: 'refused' }> {
  return { kind: 'refused', reason: { code: Reason.oldMasterMayRun, text, remedy } };
}

/**
 * Returns those of `nodes` that would vote for a new master.
 *
 * Ganeti sends no updates to offline nodes, and a node with a full or read-only /var/lib cannot store them.
 * Such nodes still name an earlier master, and an old master names itself. They therefore count in the total,
 * but not as votes for `me`.
 * Scenario: `the-successor-of-a-master-with-a-read-only-disk-dies`.
 */
export function filterVoters(
  nodes: readonly string[],
  cluster: ClusterSnapshot,
  { offlineNodes }: Ssconf,
  me?: string,
): ReadonlySet<string> {
  const getsUpdates = (node: string): boolean => !offlineNodes.includes(node) && canStoreName(cluster, node);
  return new Set(nodes.filter((node) => node === me || getsUpdates(node)));
}

/** Nodes that have no vote, but may still run Ganeti's master daemons. */
interface NodesWithoutVote {
  /**
   * Members without a vote: see `filterVoters`. If the ssconf here is old, such a node may be the master now.
   */
  readonly nonVoters: readonly string[];
  /** Those of `nonVoters` that cannot store the name of a new master. */
  readonly unwritable: readonly string[];
  /** Nodes outside the cluster that are not proven dead. Master daemons survive a clean stop of Pacemaker. */
  readonly nonMembers: readonly string[];
  /** All members, and this node. */
  readonly living: ReadonlySet<string>;
}

/** What ConfD and noded on a node without a vote have answered. */
interface VoterReport extends PeerAnswer {
  /** The master that the node's noded names. */
  readonly noded: MasterAnswer;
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

/** Returns the nodes that have no vote but may be up, and so must be asked before the vote is skipped. */
export function listExcludedVoters(proposal: NoVotingProposal): readonly string[] {
  return proposal.kind === 'needed' ? [...proposal.nonVoters, ...proposal.nonMembers] : [];
}

/** Returns the questions for the nodes without a vote, one of which may be the master. */
export function listVoterQuestions(proposal: NoVotingProposal): readonly PeerQuestion[] {
  if (proposal.kind !== 'needed') {
    return [];
  }

  return [
    { ask: 'confd', nodes: listExcludedVoters(proposal) },
    { ask: 'noded', nodes: proposal.nonVoters },
    { ask: 'noded', nodes: proposal.nonMembers, timeoutMs: NON_MEMBER_TIMEOUT_MS },
  ];
}

/** What the nodes without a vote have answered to the node that wants to skip the vote. */
export type VoterPoll = Omit<PeerPoll, 'role'>;

/**
 * Completes the proposal with the answers of the nodes that have no vote. The vote is skipped only if each
 * offline node that is up obeys this node. Both a start and the prediction of `gnt-ha check` decide with this
 * function.
 * Scenario: `a-candidate-that-missed-a-readmit-does-not-start-without-ganetis-vote`.
 */
export function checkExcludedVoters(
  proposal: NoVotingProposal,
  poll: VoterPoll,
  self: OwnNodeIdentity,
): NoVotingDecision {
  if (proposal.kind !== 'needed') {
    return proposal;
  }

  const { because, unwritable } = proposal;
  const reports = listExcludedVoters(proposal).map((peer) => toVoterReport(peer, poll));
  const objection =
    findNewerVoter(proposal, poll, self) ??
    reports.map((report) => findVoterObjection(report, proposal, self)).find(Boolean) ??
    findPossibleWinner(reports, proposal, self);

  if (objection !== undefined) {
    const { code, what, remedy } = objection;
    const text = `${what}, so luxid and wconfd do not start without Ganeti's vote; ${because}.`;
    return { kind: 'refused', reason: { code, text, remedy } };
  }

  const answering = reports.filter(({ noded }) => noded.kind === 'names').map(({ peer }) => peer);
  const strayVoters = excludeNodes(answering, ...listInService(proposal, self), ...unwritable);
  return { kind: 'needed', because, strayVoters };
}

function toVoterReport(peer: string, { peerAnswers, noded }: VoterPoll): VoterReport {
  const answer = peerAnswers.find((found) => found.peer === peer);
  return {
    peer,
    report: answer?.report ?? { kind: 'no-reply', reason: 'not asked' },
    noded: noded.get(peer) ?? { kind: 'no-reply' },
  };
}

/**
 * Returns the answers of ConfD, without configurations that their own nodes have given up. Such a node
 * follows the master of this node's history, although its configuration names another master, so its serial
 * belongs to another history.
 */
export function dropAbandonedConfigurations(
  poll: VoterPoll,
  { me, ssconf }: OwnNodeIdentity,
): readonly PeerAnswer[] {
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
  proposal: Extract<NoVotingProposal, { kind: 'needed' }>,
  poll: VoterPoll,
  self: OwnNodeIdentity,
): NoVotingObjection | undefined {
  const answers = dropAbandonedConfigurations(poll, self).filter(({ peer }) =>
    listExcludedVoters(proposal).includes(peer),
  );
  const newest = findNewestConfiguration(poll.mySerial, self.me, answers);
  if (newest === undefined) {
    return undefined;
  }

  // An offline node must not take the role. It may be an old master, with changes that reached no other node.
  const { peer, what } = newest;
  const remedy = listInService(proposal, self).includes(peer)
    ? advise(`Let ${peer} take the role.`)
    : BRING_NEWEST;
  return { code: Reason.newerConfiguration, what, remedy };
}

function findVoterObjection(
  voter: VoterReport,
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
    ? findMemberObjection(voter, proposal.living)
    : findNonMemberObjection(voter, inService);
  const remedy = inService.includes(peer) ? advise(`Start Pacemaker on ${peer}.`) : BRING_NEWEST;
  return what === undefined ? undefined : { code: Reason.oldMasterMayRun, what, remedy };
}

/** Objects to a member that names a live rival as master but reports no serial, since that may be newer. */
function findMemberObjection(voter: VoterReport, living: ReadonlySet<string>): string | undefined {
  const master = masterNamedIn(voter);
  const namesLivingRival = [...living].some((node) => node === master);

  return namesLivingRival && voter.report.kind !== 'answered'
    ? `${voter.peer} names ${master} as master, but does not report its serial`
    : undefined;
}

/**
 * Returns why a node outside the cluster prevents skipping the vote, or undefined if it does not.
 *
 * Nodes outside the cluster need not answer, because most of them are switched off. But no answer may name
 * one of them as master, not even with an older configuration: this node may have a newer one only because it
 * changed it while isolated. The exception is an offline node that reports its serial and obeys, because it
 * will be stopped.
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
 * Finds a dead node that would win Ganeti's vote when it boots, through members that cannot store another
 * name.
 * Scenario: `a-full-disk-of-a-voter-ends-the-protection-on-the-master`.
 */
function findPossibleWinner(
  reports: readonly VoterReport[],
  { unwritable }: NodesWithoutVote,
  { me, ssconf }: OwnNodeIdentity,
): NoVotingObjection | undefined {
  const stuck = reports.filter(({ peer }) => unwritable.includes(peer));

  for (const [rival = me, group] of Map.groupBy(stuck, masterNamedIn)) {
    const voters = group.map(({ peer }) => peer).filter((peer) => peer !== rival);
    if (rival !== me && canWinVote(ssconf.nodeList.length, voters.length + 1)) {
      return {
        code: Reason.oldMasterMayRun,
        what: `${rival} would win Ganeti's vote when it boots: ${describeVotesForOtherMaster({ by: voters, master: rival })} as master`,
        remedy: advise(`Make /var/lib writable on ${voters.join(', ')}.`),
      };
    }
  }
  return undefined;
}
