// When luxid and wconfd need to start without Ganeti's vote, and when they may.

import { findUnwritable } from '../../cluster/rules/marks.ts';
import { findNode } from '../../cluster/rules/node.ts';
import {
  type ClusterSnapshot,
  hasQuorum,
  nodesWithState,
  type Snapshot,
} from '../../cluster/rules/snapshot.ts';
import {
  canWinVote,
  findNewestConfiguration,
  masterReportText,
  type PeerAnswer,
  type PeerQuestion,
  type Poll,
  without,
} from '../../cluster/rules/votes.ts';
import type { MasterAnswer } from '../../ganeti/noded.ts';
import type { Ssconf } from '../../ganeti/ssconf.ts';
import type { Problem } from '../../ocf/result.ts';
import type { Self } from './role.ts';

/** Whether luxid and wconfd need to start without Ganeti's vote (`--no-voting --yes-do-it`), and whether they may. */
export type NoVoting =
  | { readonly kind: 'not-needed' }
  | { readonly kind: 'needed'; readonly because: string }
  | { readonly kind: 'refused'; readonly reason: Problem };

/** The decision by Pacemaker's state and this node's ssconf alone. No other node has been asked yet. */
export type NoVotingProposal =
  | Exclude<NoVoting, { kind: 'needed' }>
  | (Extract<NoVoting, { kind: 'needed' }> & NodesWithoutVote);

const CANNOT_STORE = 'cannot store the name of a new master';

/**
 * Ganeti's daemons vote at every start, and offline nodes still count in the total. If half of all nodes are dead,
 * nobody can win that vote (Daemon/Utils.hs:57). It may be skipped only with quorum, and only if no other node can be
 * master. For the old master, only fencing proves this.
 */
export function decideNoVoting(view: ClusterSnapshot, ssconf: Ssconf, me: string): NoVotingProposal {
  const members = view.states.filter(({ state }) => state === 'member').map(({ node }) => node);
  const voters = filterVoters([me, ...members], view, ssconf, me);
  const nodeCount = ssconf.nodeList.length;
  if (canWinVote(nodeCount, voters.size)) return { kind: 'not-needed' };
  const offlineMembers = members.filter((node) => !voters.has(node));
  const excuses = offlineMembers.map(
    (node) => `${node} ${ssconf.offlineNodes.includes(node) ? 'offline in Ganeti' : CANNOT_STORE}`,
  );
  const offlineText = excuses.length === 0 ? '' : ` (${excuses.join(', ')})`;
  const counted = `${voters.size} of ${nodeCount} nodes are up${offlineText}, too few for Ganeti's vote`;
  if (!hasQuorum(view)) {
    return refuse(`${counted}, and there is no quorum; luxid and wconfd do not start.`, 'Bring nodes back.');
  }
  // A node that is offline in Ganeti cannot be master. Pacemaker may not know it any more, so nobody could fence it.
  const unproven = view.states.filter(({ node, state }) => {
    if (node === me || state === 'fenced') return false;
    if (node === ssconf.masterNode) return true;
    return state !== 'member' && state !== 'left' && !ssconf.offlineNodes.includes(node);
  });
  if (unproven.length > 0) {
    const names = unproven.map(({ node, state }) => `${node} (${state})`).join(', ');
    return refuse(
      `${names} may still be up, so luxid and wconfd do not start without Ganeti's vote; ${counted}.`,
    );
  }
  const nonMembers = view.states.flatMap(({ node, state }) =>
    node === me || state === 'member' || state === 'fenced' ? [] : [node],
  );
  return { kind: 'needed', because: counted, offlineMembers, living: new Set([me, ...members]), nonMembers };
}

function refuse(text: string, remedy?: string): Extract<NoVoting, { kind: 'refused' }> {
  return { kind: 'refused', reason: { code: 'GNH105', text, remedy } };
}

/**
 * Ganeti sends no updates to offline nodes, and a node with a full or read-only /var/lib cannot store them. Such nodes
 * still name an earlier master, and an old master names itself. So they count in the total, but not as votes for `me`.
 * Scenario: `the-successor-of-a-master-with-a-read-only-disk-dies`.
 */
export function filterVoters(
  nodes: readonly string[],
  view: ClusterSnapshot,
  { offlineNodes }: Ssconf,
  me?: string,
): ReadonlySet<string> {
  const getsUpdates = (node: string): boolean =>
    !offlineNodes.includes(node) && findUnwritable(findNode(view, node).pacemaker) !== '/var/lib';
  return new Set(nodes.filter((node) => node === me || getsUpdates(node)));
}

/** Counts the nodes that can vote for this one, also in standby or maintenance, because noded answers there, too. */
export function countReachableVoters(view: ClusterSnapshot, ssconf: Ssconf, me: string): number {
  const reachable = ssconf.nodeList.filter((node) => node === me || findNode(view, node).pacemaker?.online);
  return filterVoters(reachable, view, ssconf, me).size;
}

/** Nodes that have no vote, but may still run Ganeti's master daemons. */
export interface NodesWithoutVote {
  /** Members without a vote: see `filterVoters`. If the ssconf here is old, such a node may be the master now. */
  readonly offlineMembers: readonly string[];
  /** Not in the cluster, but not proven dead. After a clean shutdown of Pacemaker, master daemons still run there. */
  readonly nonMembers: readonly string[];
  /** All members, and this node. */
  readonly living: ReadonlySet<string>;
}

/** The answers of one node. */
export interface VoterReport extends PeerAnswer {
  /** The master that its noded names. */
  readonly noded: MasterAnswer;
}

/** Why luxid and wconfd must not start without Ganeti's vote. */
interface NoVotingObjection {
  readonly code: 'GNH103' | 'GNH105';
  readonly what: string;
  /** A complete sentence. */
  readonly remedy: string;
}

const BRING_NEWEST = 'Bring the newest master back.';

const VOTER_TIMEOUT_MS = 1_000;

export function excludedVoters(proposal: NoVotingProposal): readonly string[] {
  return proposal.kind === 'needed' ? [...proposal.offlineMembers, ...proposal.nonMembers] : [];
}

/** Nodes without a vote are asked before the vote is skipped, because one of them may be the master. */
export function voterQuestions(proposal: NoVotingProposal): readonly PeerQuestion[] {
  const nodes = excludedVoters(proposal);
  return (['confd', 'noded'] as const).map((ask) => ({ ask, nodes, timeoutMs: VOTER_TIMEOUT_MS }));
}

/**
 * Changes the proposal to `refused` if one of the excluded voters objects.
 * Scenario: `a-candidate-that-missed-a-readmit-does-not-start-without-ganetis-vote`.
 */
export function checkExcludedVoters(proposal: NoVotingProposal, poll: Poll, { me, ssconf }: Self): NoVoting {
  if (proposal.kind !== 'needed') return proposal;
  const reports = excludedVoters(proposal).map(
    (peer): VoterReport => ({
      peer,
      report: poll.peerAnswers.find((answer) => answer.peer === peer)?.report ?? {
        kind: 'no-reply',
        reason: 'not asked',
      },
      noded: poll.noded.get(peer) ?? { kind: 'no-reply' },
    }),
  );
  const objection = findObjection(reports, proposal, ssconf, me, poll.mySerial);
  if (objection === undefined) return proposal;
  const { code, what, remedy } = objection;
  const text = `${what}, so luxid and wconfd do not start without Ganeti's vote; ${proposal.because}.`;
  return { kind: 'refused', reason: { code, text, remedy } };
}

/** Undefined if nothing prevents a start without Ganeti's vote. */
export function findObjection(
  peerReports: readonly VoterReport[],
  { offlineMembers, nonMembers, living }: NodesWithoutVote,
  { nodeList, offlineNodes }: Pick<Ssconf, 'nodeList' | 'offlineNodes'>,
  me: string,
  mySerial: number | undefined,
): NoVotingObjection | undefined {
  const inService = nonMembers.filter((node) => !offlineNodes.includes(node));
  const newest = findNewestConfiguration(mySerial, me, peerReports);
  if (newest !== undefined) {
    const { peer, what } = newest;
    // An offline node must not take the role. It may be an old master, with changes that reached no other node.
    const remedy = inService.includes(peer) ? `Let ${peer} take the role.` : BRING_NEWEST;
    return { code: 'GNH103', what, remedy };
  }
  for (const peerReport of peerReports) {
    const isOfflineMember = offlineMembers.includes(peerReport.peer);
    const objection = isOfflineMember
      ? findOfflineMemberObjection(peerReport, me, living)
      : findNonMemberObjection(peerReport, inService);
    const remedy = inService.includes(peerReport.peer)
      ? `Start Pacemaker on ${peerReport.peer}.`
      : BRING_NEWEST;
    if (objection !== undefined) return { code: 'GNH105', what: objection, remedy };
  }
  const votes = peerReports
    .map((peerReport) => ({ peer: peerReport.peer, master: masterNamedIn(peerReport) }))
    .filter(({ peer, master }) => !inService.includes(peer) && master !== me);
  const rivalText = findPossibleWinner(votes, nodeList.length);
  const remedy = 'Boot it if it is off. See: gnt-ha why GNH105';
  return rivalText === undefined ? undefined : { code: 'GNH105', what: rivalText, remedy };
}

/**
 * An offline member must show that it is not the master. Either its configuration is not newer than here, or its
 * noded names this node or a dead node.
 */
function findOfflineMemberObjection(
  { peer, report, noded }: VoterReport,
  me: string,
  living: ReadonlySet<string>,
): string | undefined {
  if (report.kind === 'answered') return undefined;
  if (noded.kind !== 'names') return `${peer} does not report which node is master`;
  const { master } = noded;
  const isMasterUp = master === peer || living.has(master);
  return master !== me && isMasterUp
    ? `${peer} names ${master} as master, but does not report its serial`
    : undefined;
}

/**
 * Nodes outside the cluster need not answer, because most of them are switched off. But no answer may name one of
 * them as master, not even with an older configuration. This node may have a newer one only because it changed it
 * while isolated. The refusal of an offline node proves nothing: it knows only its old files.
 */
function findNonMemberObjection(peerReport: VoterReport, inService: readonly string[]): string | undefined {
  const { peer, report, noded } = peerReport;
  const isInService = inService.includes(peer);
  const hasAnswered = report.kind === 'answered';
  if (hasAnswered && !isInService) return undefined;
  const master = masterNamedIn(peerReport);
  if (master === peer) return `${peer} is not a member, and names itself as master`;
  if (master !== undefined && inService.includes(master))
    return `${peer} is not a member, and names ${master} as master`;
  return noded.kind === 'rejects-certificate' && isInService && !hasAnswered
    ? `${peer} is not a member but answers, and does not accept this node as a candidate`
    : undefined;
}

function masterNamedIn({ report, noded }: VoterReport): string | undefined {
  if (noded.kind === 'names') return noded.master;
  return report.kind === 'answered' ? report.master : undefined;
}

/**
 * Finds a dead node that would win Ganeti's vote when it boots again. Offline nodes get no updates, so they may still
 * vote for an old master.
 */
function findPossibleWinner(
  votes: readonly { readonly peer: string; readonly master: string | undefined }[],
  nodeCount: number,
): string | undefined {
  for (const rival of new Set(votes.flatMap(({ master }) => master ?? []))) {
    const voters = votes.flatMap(({ peer, master }) => (master === rival && peer !== rival ? [peer] : []));
    if (canWinVote(nodeCount, voters.length + 1))
      return `${rival} would win Ganeti's vote when it boots: ${masterReportText({ by: voters, master: rival })} as master`;
  }
  return undefined;
}

/**
 * Predicts the refusal of `findPossibleWinner` after a failure of the master, for status and check. A member that
 * cannot store a new name keeps the one that its ConfD reports now. Undefined if such members prevent no failover.
 * Scenario: `a-full-disk-of-a-voter-ends-the-protection-on-the-master`.
 */
export function predictLostVote({
  cluster,
  ssconf,
  peers,
}: Pick<Snapshot, 'cluster' | 'ssconf' | 'peers'>): Omit<NoVotingObjection, 'code'> | undefined {
  const { masterNode, offlineNodes, nodeList } = ssconf;
  const members = without([...nodesWithState(cluster, 'member')], masterNode, ...offlineNodes);
  const stuck = without(members, ...filterVoters(members, cluster, ssconf));
  const reports = stuck.map((peer) => {
    const report = peers?.peerAnswers.find((answer) => answer.peer === peer)?.report;
    return { peer, master: report?.kind === 'answered' ? report.master : masterNode };
  });
  if (findPossibleWinner(reports, nodeList.length) === undefined) return undefined;
  return {
    what: `${stuck.join(', ')} ${CANNOT_STORE}, and would vote against it`,
    remedy: `Make /var/lib writable on ${stuck.join(', ')}.`,
  };
}
