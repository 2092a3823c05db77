// Whether this node is really the master, by ssconf, luxid and the answers of other nodes.

import {
  canWinVote,
  checkPeerAgreement,
  excludeNodes,
  findHighestSerialReport,
  findMajorityMaster,
  findMasterNamedByNoded,
  findNewerConfigurations,
  isDeposed,
  listPeerNames,
  type PeerAgreement,
  type PeerPoll,
  type VotesForOtherMaster,
} from '../../cluster/rules/votes.ts';
import type { Ssconf } from '../../ganeti/ssconf.ts';
import {
  isRoleFactRequest,
  type MasterStatus,
  type OwnMasterStatus,
  type OwnNodeIdentity,
  type RoleFactRequest,
  type RoleFacts,
  type StaleMaster,
} from './role.ts';

const CONFIRMED: MasterStatus = { kind: 'confirmed' };

/** The timeout for ConfD on possible new candidates. It is short, because most are none and never answer. */
const RECENT_CANDIDATES_TIMEOUT_MS = 400;

/** The timeout for a call to noded, which starts a process for each call and is slow on a busy node. */
const NODED_TIMEOUT_MS = 2_000;

/** Requests the answers of ConfD on the other master candidates. */
export function requestPollOfCandidates({ me, ssconf }: OwnNodeIdentity): RoleFactRequest {
  const nodes = excludeNodes(ssconf.masterCandidates, me);
  return { missing: 'candidates', ssconf, questions: [{ ask: 'confd', nodes }] };
}

/** Requests the answers of noded on all other nodes. */
export function requestPollOfAllNodes({ me, ssconf }: OwnNodeIdentity): RoleFactRequest {
  const nodes = excludeNodes(ssconf.nodeList, me);
  return { missing: 'allNodes', ssconf, questions: [{ ask: 'noded', nodes, timeoutMs: NODED_TIMEOUT_MS }] };
}

/**
 * Whether a later master has marked this node offline. Ganeti's vote then proves nothing, because nodes that
 * were down with this one still vote for it. The result is false where Pacemaker runs the role, because the
 * other master may have appointed itself.
 * Scenario: `an-old-master-that-boots-with-its-voter-starts-nothing`.
 * Scenario: `two-candidates-that-boot-together-do-not-take-the-role-back`.
 */
export function checkDeposed(
  { runState, ownRole }: RoleFacts,
  { me, ssconf }: OwnNodeIdentity,
): boolean | RoleFactRequest {
  if (runState === 'started') return false;

  const questions = [{ ask: 'role', nodes: excludeNodes(ssconf.masterCandidates, me), of: me }] as const;
  return ownRole === undefined ? { missing: 'ownRole', ssconf, questions } : isDeposed(ownRole);
}

/** Whether a probe would report the role as running or as failed here. Pacemaker counts both as active. */
export function mayClaimRole(role: OwnMasterStatus): role is MasterStatus & OwnNodeIdentity {
  return role.kind === 'confirmed' || role.kind === 'doubtful' || (role.kind === 'stale' && role.luxidWorks);
}

/**
 * Whether a confirmed master that has booted counts as not running, so that it must pass the checks of a
 * start. Nobody confirms a sole candidate, and with too few online nodes Ganeti cannot start the daemons by
 * itself.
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
export function decideRole(facts: RoleFacts, isThorough: boolean): OwnMasterStatus | RoleFactRequest {
  const { identity } = facts;
  if (identity === undefined) return { missing: 'identity' };
  if (identity.kind !== 'ok') return identity;

  const status = decideMasterStatus(facts, identity.value, isThorough);
  return isRoleFactRequest(status) ? status : { ...identity.value, ...status };
}

/**
 * Decides whether this node is really the master. ssconf is not enough: after a failover in its absence, it
 * still names this node (Ganeti issue 1018). The other candidates decide, or else a working luxid, because it
 * has won Ganeti's vote.
 *
 * @param isThorough Whether to ask noded on all nodes before trusting luxid.
 */
export function decideMasterStatus(
  facts: RoleFacts,
  self: OwnNodeIdentity,
  isThorough: boolean,
): MasterStatus | RoleFactRequest {
  const { me, ssconf } = self;
  const { candidates, daemons, simulated } = facts;
  if (ssconf.masterNode !== me) return { kind: 'other' };
  if (simulated.votesUnreachable !== undefined) {
    return { kind: 'doubtful', message: simulated.votesUnreachable };
  }

  if (candidates === undefined) return requestPollOfCandidates(self);
  const agreement = checkPeerAgreement({ me, ssconfMaster: me, ...candidates });

  // Unless luxid has won Ganeti's vote, the known candidates may all be outdated. Once the recent candidates
  // have been asked, their answers count even if luxid has come up meanwhile.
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
): MasterStatus | RoleFactRequest {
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

  // This node votes for itself.
  return contradicting.length > confirming.length + 1
    ? 'most candidates name another master but have older configurations'
    : 'the votes are equal';
}

/**
 * Returns the nodes that are not candidates in the local ssconf, but may have become candidates since.
 * Offline nodes are left out: such a node may be an old master with changes that reached no other node.
 */
export function findPossibleCandidates({
  nodeList,
  masterCandidates,
  offlineNodes,
}: Ssconf): readonly string[] {
  return nodeList.filter((node) => !masterCandidates.includes(node) && !offlineNodes.includes(node));
}

/**
 * Checks nodes that may have become candidates while this node was down. Two old candidates that boot
 * together confirm each other, and only these nodes know that the role has moved. A node is ignored if its
 * noded names this node: former candidates keep an old copy of the configuration.
 * Scenario: `two-old-candidates-that-rejoin-together-do-not-make-each-other-master`.
 */
function checkRecentCandidates(
  { recentCandidates, allNodes }: RoleFacts,
  self: OwnNodeIdentity,
  { mySerial }: PeerPoll,
): StaleMaster | RoleFactRequest | undefined {
  const { me, ssconf } = self;
  const nodes = excludeNodes(findPossibleCandidates(ssconf), me);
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
 * A rival that only names itself may be an old master that was isolated: its changes raised its serial, but
 * reached no other node. It is ignored if luxid works here and another candidate confirms this node, unless
 * most nodes name the rival or this node is deposed.
 * Scenario: `a-candidate-that-made-itself-master-while-isolated-does-not-stop-the-master`.
 */
function checkContradiction(
  facts: RoleFacts,
  self: OwnNodeIdentity,
  agreement: Extract<PeerAgreement, { kind: 'contradicted' }>,
  luxidWorks: boolean,
): MasterStatus | RoleFactRequest {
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
    const deposed = checkDeposed(facts, self);
    if (isRoleFactRequest(deposed)) return deposed;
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
): MasterStatus | RoleFactRequest {
  if (allNodes === undefined) return requestPollOfAllNodes(self);

  const majority = findMajorityMaster(allNodes, self.ssconf.nodeList);
  if (majority === self.me) return CONFIRMED;

  const against =
    findOtherMajority(agreement, allNodes, self.me) ??
    (majority === undefined ? undefined : { by: ['the vote of most nodes'], master: majority });
  if (against === undefined) return CONFIRMED;

  // A rival that has answered over ConfD has no newer configuration, or that would have decided the vote.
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
 * Returns the other master if more candidates name it than this node, which votes for itself. Only the number
 * of votes counts, because noded reports no serial.
 */
function findOtherMajority(
  { unresponsive, confirming, contradicting }: PeerAgreement,
  allNodes: PeerPoll,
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
