// Whether this node is really the master, by ssconf, luxid and the answers of other nodes.

import {
  canWinVote,
  checkPeerAgreement,
  excludeNodes,
  findHighestSerialReport,
  findMajorityMaster,
  findMasterNamedByNoded,
  findNewerConfigurations,
  isOfflineInNewerConfig,
  listPeerNames,
  type PeerAgreement,
  type PeerRepliesWithOwnSerial,
  type VotesForOtherMaster,
} from '../../cluster/rules/votes.ts';
import type { Ssconf } from '../../ganeti/ssconf.ts';
import {
  isMissingFactRequest,
  type MasterStatus,
  type MissingRoleFactRequest,
  type OwnMasterStatus,
  type OwnNodeIdentity,
  type RoleFacts,
  type StaleMaster,
} from './role.ts';

const CONFIRMED: MasterStatus = { kind: 'confirmed' };

/**
 * The timeout for ConfD on nodes that may have become master candidates while this node was down. It is
 * short, because most of those nodes are still not candidates and will never answer.
 */
const RECENT_CANDIDATES_TIMEOUT_MS = 400;

/** The timeout for a call to noded, which starts a process for each call and is slow on a busy node. */
const NODED_TIMEOUT_MS = 2_000;

/** Requests the answers of ConfD on the other master candidates. */
export function requestPollOfCandidates({ me, ssconf }: OwnNodeIdentity): MissingRoleFactRequest {
  const nodes = excludeNodes(ssconf.masterCandidates, me);
  return { missing: 'candidates', ssconf, questions: [{ ask: 'confd', nodes }] };
}

/** Requests the answers of noded on all other nodes. */
export function requestPollOfAllNodes({ me, ssconf }: OwnNodeIdentity): MissingRoleFactRequest {
  const nodes = excludeNodes(ssconf.nodeList, me);
  return { missing: 'allNodes', ssconf, questions: [{ ask: 'noded', nodes, timeoutMs: NODED_TIMEOUT_MS }] };
}

/**
 * Checks whether a later master has marked this node offline. Such a node is not master even if it wins
 * Ganeti's vote, because nodes that were down together with it still vote for it.
 *
 * Always false while Pacemaker runs the master role here, since the other master may then have appointed
 * itself.
 * Scenario: `an-old-master-that-boots-with-its-voter-starts-nothing`.
 * Scenario: `two-candidates-that-boot-together-do-not-take-the-role-back`.
 */
export function checkIfOfflinedByNewerMaster(
  { runState, ownRole }: RoleFacts,
  { me, ssconf }: OwnNodeIdentity,
): boolean | MissingRoleFactRequest {
  if (runState === 'started') return false;

  const questions = [{ ask: 'role', nodes: excludeNodes(ssconf.masterCandidates, me), of: me }] as const;
  return ownRole === undefined ? { missing: 'ownRole', ssconf, questions } : isOfflineInNewerConfig(ownRole);
}

/**
 * Whether a probe would report the master role as running or as failed here, rather than as stopped.
 * Pacemaker regards the resource as active in both cases.
 */
export function wouldProbeReportRoleActive(role: OwnMasterStatus): role is MasterStatus & OwnNodeIdentity {
  return role.kind === 'confirmed' || role.kind === 'doubtful' || (role.kind === 'stale' && role.luxidWorks);
}

/**
 * Whether a probe on a freshly booted master without master daemons must report "not running", so that
 * Pacemaker calls `start` with its safety checks. That is needed for a sole master candidate, which no other
 * node can confirm, and when too few nodes are online for the daemons to win Ganeti's vote.
 * Scenario: `the-survivor-of-two-nodes-gets-its-luxid-back-after-a-boot`.
 */
export function needsStartAfterBoot(ssconf: Ssconf, hasDaemons: boolean): boolean {
  const { masterCandidates, nodeList, offlineNodes } = ssconf;
  const isSoleCandidate = masterCandidates.length <= 1;
  const hasEnoughVoters = canWinVote(nodeList.length, nodeList.length - offlineNodes.length);

  return !hasDaemons && (isSoleCandidate || !hasEnoughVoters);
}

/**
 * Decides whether this node is really the master, after requesting its name and ssconf. See `decideMasterStatus`.
 */
export function decideOwnMasterStatus(
  facts: RoleFacts,
  isThorough: boolean,
): OwnMasterStatus | MissingRoleFactRequest {
  const { identity } = facts;
  if (identity === undefined) return { missing: 'identity' };
  if (identity.kind !== 'ok') return identity;

  const status = decideMasterStatus(facts, identity.value, isThorough);
  return isMissingFactRequest(status) ? status : { ...identity.value, ...status };
}

/**
 * Decides whether this node is really the master. The local ssconf is not enough, because it still names this
 * node after a failover in its absence (Ganeti issue 1018). The other candidates are asked first. If their
 * answers are inconclusive, a working local luxid confirms this node, because it has won Ganeti's vote.
 *
 * @param isThorough Whether to ask noded on all nodes before trusting luxid.
 */
export function decideMasterStatus(
  facts: RoleFacts,
  self: OwnNodeIdentity,
  isThorough: boolean,
): MasterStatus | MissingRoleFactRequest {
  const { me, ssconf } = self;
  const { candidates, daemons, simulated } = facts;
  if (ssconf.masterNode !== me) return { kind: 'other' };
  if (simulated.votesUnreachable !== undefined) {
    return { kind: 'doubtful', message: simulated.votesUnreachable };
  }

  if (candidates === undefined) return requestPollOfCandidates(self);
  const agreement = checkPeerAgreement({ me, ssconfMaster: me, ...candidates });

  // The candidates in the local ssconf may all have missed a failover, so also ask the nodes that may have
  // become candidates since. A running luxid has won Ganeti's vote and makes that unnecessary, but answers
  // that were already fetched are still evaluated.
  const isVoteEnough = daemons.includes('ganeti-luxid') && facts.recentCandidates === undefined;
  if (agreement.kind !== 'contradicted' && !isVoteEnough) {
    const objection = checkRecentCandidates(facts, self, candidates);
    if (objection !== undefined) return objection;
  }

  const isSoleCandidate = ssconf.masterCandidates.length <= 1;
  if (agreement.kind === 'confirmed' || isSoleCandidate) return CONFIRMED;

  return decideUnconfirmed(facts, self, agreement, isThorough);
}

/** Decides, with the help of the local luxid, about a master that the other candidates have not confirmed. */
function decideUnconfirmed(
  facts: RoleFacts,
  self: OwnNodeIdentity,
  agreement: PeerAgreement,
  isThorough: boolean,
): MasterStatus | MissingRoleFactRequest {
  const { luxid } = facts;
  if (luxid === undefined) return { missing: 'luxid' };

  const luxidWorks = luxid.masterNode === self.me;
  if (agreement.kind === 'contradicted') return checkContradiction(facts, self, agreement, luxidWorks);
  if (luxidWorks) return isThorough ? checkLuxid(facts, self, agreement) : CONFIRMED;

  const luxidText =
    luxid.masterNode === undefined ? 'no luxid answers here' : `luxid here names ${luxid.masterNode}`;
  return { kind: 'doubtful', message: `${describeUndecided(agreement)}, and ${luxidText}` };
}

function describeUndecided({ unresponsive, confirming, contradicting }: PeerAgreement): string {
  if (unresponsive.length > 0) return `no answer from ${unresponsive.join(', ')}`;

  // The `+ 1` is this node's vote for itself.
  return contradicting.length > confirming.length + 1
    ? 'most candidates name another master but have older configurations'
    : 'the votes are equal';
}

/**
 * Returns the nodes that are not candidates in the local ssconf, but may have become candidates since.
 * Offline nodes are left out: such a node may be an old master with changes that reached no other node.
 */
export function listOnlineNonCandidates({
  nodeList,
  masterCandidates,
  offlineNodes,
}: Ssconf): readonly string[] {
  return nodeList.filter((node) => !masterCandidates.includes(node) && !offlineNodes.includes(node));
}

/**
 * Checks whether nodes that became master candidates while this node was down know of a newer master. Without
 * this check, two old candidates that boot together would confirm each other. A ConfD answer is ignored if
 * the same node's noded names this node as master, because former candidates keep an obsolete config.data.
 * Scenario: `two-old-candidates-that-rejoin-together-do-not-make-each-other-master`.
 */
function checkRecentCandidates(
  { recentCandidates, allNodes }: RoleFacts,
  self: OwnNodeIdentity,
  { mySerial }: PeerRepliesWithOwnSerial,
): StaleMaster | MissingRoleFactRequest | undefined {
  const { me, ssconf } = self;
  const nodes = excludeNodes(listOnlineNonCandidates(ssconf), me);
  if (mySerial === undefined || nodes.length === 0) return undefined;

  const questions = [{ ask: 'confd', nodes, timeoutMs: RECENT_CANDIDATES_TIMEOUT_MS }] as const;
  if (recentCandidates === undefined) return { missing: 'recentCandidates', ssconf, questions };

  const newer = findNewerConfigurations(mySerial, me, recentCandidates.peerAnswers).filter(
    ({ master }) => master !== me,
  );
  if (newer.length === 0) return undefined;

  if (allNodes === undefined) return requestPollOfAllNodes(self);
  const against = newer.filter(({ peer }) => findMasterNamedByNoded(allNodes, peer) !== me);
  const newest = findHighestSerialReport(against);
  if (newest === undefined) return undefined;

  return {
    kind: 'stale',
    by: listPeerNames(against),
    master: newest.master,
    luxidWorks: false,
    isSingleObjector: false,
    hasOlderConfiguration: true,
  };
}

/**
 * Decides whether this node is a stale master, given that other candidates name a different master.
 *
 * A single candidate that names itself may be an old master that raised its serial while isolated. It is
 * ignored if luxid works here and another candidate confirms this node, unless most nodes name that rival or
 * a newer configuration marks this node offline.
 * Scenario: `a-candidate-that-made-itself-master-while-isolated-does-not-stop-the-master`.
 */
function checkContradiction(
  facts: RoleFacts,
  self: OwnNodeIdentity,
  agreement: Extract<PeerAgreement, { kind: 'contradicted' }>,
  luxidWorks: boolean,
): MasterStatus | MissingRoleFactRequest {
  const { by, master } = agreement;
  const { allNodes } = facts;
  const isSelfProclaimed = by.length === 1 && by[0] === master;
  if (isSelfProclaimed && allNodes === undefined) return requestPollOfAllNodes(self);

  const isSingleObjector =
    isSelfProclaimed &&
    allNodes !== undefined &&
    findMajorityMaster(allNodes, self.ssconf.nodeList) !== master;
  const mayIgnoreRival = luxidWorks && isSingleObjector && agreement.confirming.length > 0;
  if (mayIgnoreRival) {
    const deposed = checkIfOfflinedByNewerMaster(facts, self);
    if (isMissingFactRequest(deposed)) return deposed;
    if (!deposed) return CONFIRMED;
  }

  const hasOlderConfiguration = agreement.why === 'newer-configuration';
  return {
    kind: 'stale',
    by,
    master,
    luxidWorks,
    isSingleObjector,
    hasOlderConfiguration,
  };
}

/**
 * Checks with noded on all nodes whether the role has moved since the local luxid won Ganeti's vote. ConfD
 * does not show such a move if the clocks differ by more than 300 s (CONFD_MAX_CLOCK_SKEW), but noded does.
 * Scenario: `an-old-master-does-not-stop-a-new-master-whose-confd-is-down`.
 */
function checkLuxid(
  { allNodes }: RoleFacts,
  self: OwnNodeIdentity,
  agreement: PeerAgreement,
): MasterStatus | MissingRoleFactRequest {
  if (allNodes === undefined) return requestPollOfAllNodes(self);

  const majority = findMajorityMaster(allNodes, self.ssconf.nodeList);
  if (majority === self.me) return CONFIRMED;

  const against =
    findOtherMajority(agreement, allNodes, self.me) ??
    (majority === undefined ? undefined : { by: ['the vote of most nodes'], master: majority });
  if (against === undefined) return CONFIRMED;

  // Ignore the other master if its ConfD has answered. Had its configuration been newer than the local one,
  // `checkPeerAgreement` would already have found this node stale.
  const hasRivalAnswered = agreement.contradicting.includes(against.master);
  const isRivalClaimingRole = findMasterNamedByNoded(allNodes, against.master) === against.master;
  if (hasRivalAnswered || !isRivalClaimingRole) return CONFIRMED;

  return {
    kind: 'stale',
    ...against,
    luxidWorks: true,
    isSingleObjector: false,
    hasOlderConfiguration: false,
  };
}

/**
 * Returns another master if it has more votes among the candidates than this node, including this node's own
 * vote. Configuration serials are not compared, because some votes come from noded, which reports none.
 */
function findOtherMajority(
  { unresponsive, confirming, contradicting }: PeerAgreement,
  allNodes: PeerRepliesWithOwnSerial,
  masterNode: string,
): VotesForOtherMaster | undefined {
  const against: { node: string; master: string }[] = [];
  let votesFor = confirming.length + 1;

  // Candidates that were silent over ConfD vote through their noded.
  for (const node of unresponsive) {
    const master = findMasterNamedByNoded(allNodes, node);
    if (master === masterNode) {
      votesFor += 1;
    } else if (master !== undefined) {
      against.push({ node, master });
    }
  }

  const [first] = against;
  const votesAgainst = against.length + contradicting.length;
  if (first === undefined || votesAgainst <= votesFor) return undefined;

  return { by: against.map(({ node }) => node), master: first.master };
}
