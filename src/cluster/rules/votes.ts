// Counts the answers of other nodes about the master, and compares their configurations.

import type { ConfdMasterAnswer, ConfdNodeRoleAnswer } from '../../ganeti/confd.ts';
import type { MasterNameAnswer } from '../../ganeti/noded.ts';
import type { Ssconf } from '../../ganeti/ssconf.ts';
import { advise, type Remedy } from '../../problems/remedy.ts';

/** The master and the configuration serial that ConfD on another master candidate reported. */
export interface PeerConfdAnswer {
  /** Node name of the candidate. */
  readonly peer: string;
  readonly report: ConfdMasterAnswer;
  /** Set if the candidate has yet to recognize this node as master since the master role started here. */
  readonly isReturning?: true;
}

/**
 * A query to several nodes about who is master. noded answers from its ssconf; ConfD answers from its
 * configuration, and adds the serial. The default timeout is 1 s for ConfD and 4 s for noded.
 */
export type WhoIsMasterQuery = { readonly nodes: readonly string[]; readonly timeoutMs?: number } & (
  | { readonly ask: 'noded' }
  /** Asks ConfD for its master and serial. `explainsSilence` also checks silent nodes for clock skew. */
  | { readonly ask: 'confd'; readonly explainsSilence?: true }
  /** Asks ConfD which role the node `of` has in its configuration. */
  | { readonly ask: 'role'; readonly of: string }
);

/** What ConfD and noded on other nodes replied to one batch of `WhoIsMasterQuery`s. */
export interface PeerReplies {
  readonly peerAnswers: readonly PeerConfdAnswer[];
  readonly noded: ReadonlyMap<string, MasterNameAnswer>;
  readonly role: ConfdNodeRoleAnswer;
}

/** The answers of ConfD on other nodes, and this node's configuration serial to compare them with. */
export type OwnAndPeerConfigSerials = Pick<PeerAgreementOnMasterFacts, 'peerAnswers' | 'mySerial'>;

/** The answers of other nodes, together with this node's configuration serial. */
export type PeerRepliesWithOwnSerial = OwnAndPeerConfigSerials & PeerReplies;

/** A cluster member whose Ganeti configuration names another master than this node. */
export interface ConfigNamingOtherMaster {
  readonly node: string;
  /** That node's configuration serial minus the local one. */
  readonly lead: number;
  /** The local node's role (such as `offline`) according to that node's configuration. */
  readonly role: ConfdNodeRoleAnswer;
}

/** The master that noded on `node` names, or undefined if it did not answer, or rejected our certificate. */
export function findMasterNamedByNoded(
  { noded }: Pick<PeerReplies, 'noded'>,
  node: string,
): string | undefined {
  const answer = noded.get(node);
  return answer?.kind === 'names' ? answer.master : undefined;
}

/** Returns advice for nodes whose ConfD did not reply. `cause` names a fault of the network or of a clock. */
export function explainSilentConfd(silent: readonly PeerConfdAnswer[]): { cause?: string; remedy: Remedy } {
  const addresses = silent.flatMap(({ report }) => ('unreachableAt' in report ? [report.unreachableAt] : []));
  if (addresses.length > 0) {
    const cause = `the primary network does not reach ${addresses.join(', ')} from here`;
    return { cause, remedy: advise('Repair that network. See', 'gnt-ha status') };
  }

  const causes: string[] = [];

  for (const { peer, report } of silent) {
    if (report.kind !== 'no-reply' || report.clockMs === undefined) continue;

    const seconds = Math.round(Math.abs(report.clockMs) / 1000);
    const direction = report.clockMs > 0 ? 'ahead of' : 'behind';
    causes.push(`the clock of ${peer} is ${seconds} s ${direction} the clock here`);
  }

  return causes.length === 0
    ? { remedy: advise('Run there', '/usr/lib/ganeti/daemon-util start ganeti-confd') }
    : { cause: causes.join(', and '), remedy: advise('Correct the wrong clock', 'timedatectl') };
}

export function excludeNodes(nodes: readonly string[], ...excluded: readonly string[]): readonly string[] {
  return nodes.filter((node) => !excluded.includes(node));
}

/** What this node knows about the master, and the answers to compare it with. */
export interface PeerAgreementOnMasterFacts {
  readonly me: string;
  /** Content of this node's ssconf_master_node. */
  readonly ssconfMaster: string;
  /** Serial of this node's own configuration; undefined if it is missing or unreadable. */
  readonly mySerial: number | undefined;
  /** The answers of the candidates. An answer from this node itself is ignored. */
  readonly peerAnswers: readonly PeerConfdAnswer[];
}

interface MasterVotes {
  readonly confirming: readonly string[];
  readonly contradicting: readonly string[];
  readonly unresponsive: readonly string[];
  /** Whether all answers agree, and the master itself is among those that answered. */
  readonly isUnanimous: boolean;
  /**
   * The candidates that missed a master failover: they name another master, and their serial is no higher.
   */
  readonly outdated: readonly MasterReport[];
  /**
   * The candidates that name another master, with a configuration that is or may be newer than the local one.
   */
  readonly newer: readonly MasterReport[];
  /** Whether the role has moved, so that jobs from this node would undo the changes of the new master. */
  readonly isReplaced: boolean;
}

/** Whether the candidates agree with the master in this node's ssconf. */
export type PeerAgreementOnMaster = MasterVotes &
  (
    | { readonly kind: 'confirmed' | 'undecided' }
    | (VotesForOtherMaster & {
        readonly kind: 'contradicted';
        readonly why: 'majority' | 'newer-configuration';
      })
  );

/** The nodes (`by`) that name another master. If they disagree, `master` is from the newest configuration. */
export interface VotesForOtherMaster {
  readonly by: readonly string[];
  readonly master: string;
}

interface MasterReport {
  readonly peer: string;
  readonly master: string;
  readonly serial: number;
}

/**
 * Checks whether the other master candidates name the same master as the local ssconf.
 *
 * The newest configuration wins, even against a majority, because the master sends every change to all
 * candidates. Otherwise the majority decides.
 *
 * The result is `undecided` if:
 * - the vote is tied, or too few candidates answer;
 * - a majority names another master, but has only older configurations.
 */
export function checkPeersAgreeOnMaster(input: PeerAgreementOnMasterFacts): PeerAgreementOnMaster {
  const others = input.peerAnswers.filter(({ peer }) => peer !== input.me);
  const answers = listReportedMasters(others);
  const agreeing = answers.filter(({ master }) => master === input.ssconfMaster);
  const objecting = answers.filter(({ master }) => master !== input.ssconfMaster);
  const unresponsive = others.filter(({ report }) => report.kind !== 'answered').map(({ peer }) => peer);
  const votes = { ...countVotes(agreeing, objecting, input), unresponsive };

  // This node votes for the master in its own ssconf, unless it cannot read its configuration. Without that
  // vote, an old master that rejoins a cluster of two candidates would outvote the real one.
  const supporting = agreeing.length + (input.mySerial === undefined ? 0 : 1);
  const newestSupporting = Math.max(input.mySerial ?? -1, ...agreeing.map(({ serial }) => serial));

  const newest = findHighestSerialReport(objecting);
  const newer = objecting.filter(({ serial }) => serial > newestSupporting);
  if (newest !== undefined && newer.length > 0 && supporting > 0) {
    const by = listPeerNames(newer);
    return { ...votes, kind: 'contradicted', why: 'newer-configuration', by, master: newest.master };
  }

  // Nodes that name another master, but all have older configurations, may just have missed the last
  // failover.
  const isLagging = newest !== undefined && input.mySerial !== undefined && newest.serial < input.mySerial;
  if (newest !== undefined && objecting.length > supporting && !isLagging) {
    return {
      ...votes,
      kind: 'contradicted',
      why: 'majority',
      by: votes.contradicting,
      master: newest.master,
    };
  }

  const isConfirmed = agreeing.length > 0 && supporting > objecting.length;
  return { ...votes, kind: isConfirmed ? 'confirmed' : 'undecided' };
}

function countVotes(
  agreeing: readonly MasterReport[],
  objecting: readonly MasterReport[],
  { ssconfMaster, mySerial, peerAnswers }: PeerAgreementOnMasterFacts,
): Omit<MasterVotes, 'unresponsive'> {
  const confirming = listPeerNames(agreeing);
  const newer = objecting.filter(({ serial }) => mySerial === undefined || serial > mySerial);

  // Count a rejoining candidate without any configuration as outdated. `gnt-ha readmit` leaves a node in that
  // state when it discards the node's diverged configuration.
  const unconfigured = peerAnswers
    .filter(({ report, isReturning }) => isReturning && report.kind === 'no-config')
    .map(({ peer }) => ({ peer, master: 'no node', serial: 0 }));

  return {
    confirming,
    contradicting: listPeerNames(objecting),
    isUnanimous: objecting.length === 0 && confirming.includes(ssconfMaster),
    outdated: [...objecting.filter((report) => !newer.includes(report)), ...unconfigured],
    newer,
    isReplaced: isReplaced(newer, mySerial !== undefined && agreeing.length > 0),
  };
}

// The next three functions test whether another node has become master. The more drastic the consequence, the
// more evidence they require:
// - `isMasterPossiblyReplaced`: one job is refused.
// - `isReplaced`: no more jobs are submitted.
// - `isOfflineInNewerConfig`: the master daemons are stopped.

/**
 * Whether another node might have replaced this master. The suspicion alone is enough to refuse a Ganeti job.
 *
 * @param rivals The nodes that name another master.
 * @param role The role of this node according to the rivals.
 */
export function isMasterPossiblyReplaced(
  rivals: readonly MasterReport[],
  role: PeerReplies['role'],
  mySerial = 0,
): boolean {
  // Serials alone cannot show that this node is still master. A replaced master catches up with the new
  // master's serial when it is set online, and can overtake it by running jobs of its own.
  const isAnyRivalCurrent = rivals.some(({ serial }) => serial >= mySerial);
  const isOfflineThere = role.kind === 'ok' && role.value.role === 'offline';
  return isAnyRivalCurrent || isOfflineThere;
}

/**
 * Whether this master has been replaced, and must submit no more jobs. That is normally so if any candidate
 * names another master in a newer configuration.
 *
 * The exception is a single candidate that names itself, while another candidate still names this node. The
 * single one may have made itself master while it was isolated.
 * Scenario: `a-candidate-that-made-itself-master-while-isolated-does-not-stop-the-master`.
 */
function isReplaced(newer: readonly MasterReport[], isConfirmed: boolean): boolean {
  return newer.length > 1 || newer.some(({ peer, master }) => peer !== master || !isConfirmed);
}

/**
 * Whether a newer configuration on another node marks this node offline. The master daemons here must then
 * stop, even if they won Ganeti's vote.
 */
export function isOfflineInNewerConfig({
  role,
  mySerial = 0,
}: Pick<PeerRepliesWithOwnSerial, 'role' | 'mySerial'>): boolean {
  return role.kind === 'ok' && role.value.role === 'offline' && role.value.serial > mySerial;
}

/**
 * Returns the master and the configuration serial that each answering node reported.
 *
 * The serial is replaced by 0 for a candidate that has yet to recognize this node as master. Its
 * configuration did not come from this master, so a higher serial would not mean that it is newer.
 * Scenario: `the-working-master-keeps-its-role-against-a-returning-master-that-is-still-online`.
 */
export function listReportedMasters(peerAnswers: readonly PeerConfdAnswer[]): readonly MasterReport[] {
  const reports: MasterReport[] = [];

  for (const { peer, report, isReturning } of peerAnswers) {
    if (report.kind === 'answered') {
      reports.push({ peer, master: report.master, serial: isReturning ? 0 : report.serial });
    }
  }
  return reports;
}

/**
 * Returns the candidates with a newer configuration than this node. If this node became master, their changes
 * would be lost.
 */
export function findNewerConfigurations(
  mySerial: number,
  me: string,
  peerAnswers: readonly PeerConfdAnswer[],
): readonly MasterReport[] {
  return listReportedMasters(peerAnswers).filter(({ peer, serial }) => peer !== me && serial > mySerial);
}

/**
 * Returns the candidate with the newest configuration, if that is newer than this node's. If this node's
 * configuration is unreadable, any other one counts as newer.
 */
export function findNewestConfiguration(
  mySerial: number | undefined,
  me: string,
  peerAnswers: readonly PeerConfdAnswer[],
): { readonly peer: string; readonly what: string } | undefined {
  const newest = findHighestSerialReport(
    findNewerConfigurations(mySerial ?? Number.NEGATIVE_INFINITY, me, peerAnswers),
  );
  if (newest === undefined) return undefined;

  const { peer, serial } = newest;
  const what = `${peer} has a newer configuration (serial ${serial}, here ${mySerial ?? 'unreadable'})`;
  return { peer, what };
}

/**
 * Whether enough nodes are up to win Ganeti's own vote. It takes place at each start of luxid and wconfd, and
 * before a `gnt-cluster master-failover`. More than half of all nodes must name the new master, and offline
 * nodes count too (3.0.2, src/Ganeti/Daemon/Utils.hs:57-117). If this is impossible, `--no-voting` is the
 * only way.
 */
export function hasEnoughNodesForMasterVote(allNodes: number, livingNodes: number): boolean {
  return 2 * livingNodes > allNodes;
}

/**
 * Returns the master that more than half of all nodes name in their ssconf, or undefined. This is Ganeti's
 * own vote (src/Ganeti/Daemon/Utils.hs). This node has a vote only if its noded was asked too.
 */
export function findMajorityMaster(
  peers: Pick<PeerReplies, 'noded'>,
  nodeList: readonly string[],
): string | undefined {
  const votes = nodeList
    .map((node) => findMasterNamedByNoded(peers, node))
    .filter((vote) => vote !== undefined);
  const countVotesFor = (master: string): number => votes.filter((vote) => vote === master).length;
  return votes.find((master) => hasEnoughNodesForMasterVote(nodeList.length, countVotesFor(master)));
}

/** Returns the report with the highest configuration serial. */
export function findHighestSerialReport(answers: readonly MasterReport[]): MasterReport | undefined {
  return answers.toSorted((first, second) => second.serial - first.serial)[0];
}

/** Returns the names of the nodes that sent these reports. */
export function listPeerNames(answers: readonly MasterReport[]): readonly string[] {
  return answers.map(({ peer }) => peer);
}

/** Describes which nodes name which master, for example "h1, h2 name h3". */
export function describeVotesForOtherMaster({ by, master }: VotesForOtherMaster): string {
  return `${by.join(', ')} ${by.length === 1 ? 'names' : 'name'} ${master}`;
}

/**
 * Returns the master candidates, other than the master, that are online in Ganeti.
 *
 * Pacemaker's state is ignored on purpose. A lost node may come back in standby, and then runs Ganeti's
 * daemons without any ganeti-ha agent.
 */
export function listOtherOnlineCandidates({
  masterCandidates,
  masterNode,
  offlineNodes,
}: Ssconf): readonly string[] {
  return excludeNodes(masterCandidates, masterNode, ...offlineNodes);
}
