// Whether this node is really the master, by ssconf, luxid and the answers of other nodes.

import {
  checkPeersAgreeOnMaster,
  excludeNodes,
  findHighestSerialReport,
  findMajorityMaster,
  findMasterNamedByNoded,
  findNewerConfigurations,
  hasEnoughNodesForMasterVote,
  isOfflineInNewerConfig,
  listPeerNames,
  type PeerAgreementOnMaster,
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
 * Checks whether a newer master has marked this node offline. If so, this node is not master, even if it wins
 * Ganeti's vote with the help of other nodes that missed the failover.
 *
 * Returns false while Pacemaker runs the master role here. The rival may then be a node that made itself
 * master while it was isolated.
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
 * Whether a freshly booted master needs the `start` action to bring up its master daemons safely. The probe
 * then reports "not running". There are two cases:
 * - There is no other master candidate to verify that this node is still master.
 * - Too few nodes are online to win Ganeti's vote.
 * Scenario: `the-survivor-of-two-nodes-gets-its-luxid-back-after-a-boot`.
 */
export function needsMasterStartAfterBoot(ssconf: Ssconf, hasDaemons: boolean): boolean {
  const { masterCandidates, nodeList, offlineNodes } = ssconf;
  const isSoleCandidate = masterCandidates.length <= 1;
  const hasEnoughVoters = hasEnoughNodesForMasterVote(nodeList.length, nodeList.length - offlineNodes.length);

  return !hasDaemons && (isSoleCandidate || !hasEnoughVoters);
}

/** Decides whether this node is really the master, for callers that have not yet read ssconf. */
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
 * Decides whether this node is really the master. The local ssconf may be wrong if the node missed a master
 * failover (Ganeti issue 1018).
 *
 * The other candidates are asked who is master. If that is inconclusive, a working local luxid settles the
 * question, because it had to win Ganeti's vote to start.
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
  const agreement = checkPeersAgreeOnMaster({ me, ssconfMaster: me, ...candidates });

  // All candidates in the local ssconf may have missed a master failover. So also ask the other nodes, which
  // may have become candidates since. A running luxid makes that query unnecessary: it has won Ganeti's vote.
  const isVoteEnough = daemons.includes('ganeti-luxid') && facts.recentCandidates === undefined;
  if (agreement.kind !== 'contradicted' && !isVoteEnough) {
    const objection = checkRecentCandidates(facts, self, candidates);
    if (objection !== undefined) return objection;
  }

  const isSoleCandidate = ssconf.masterCandidates.length <= 1;
  if (agreement.kind === 'confirmed' || isSoleCandidate) return CONFIRMED;

  return decideUnconfirmed(facts, self, agreement, isThorough);
}

/** Decides whether this node is master when the other candidates disagree or are silent. Asks luxid too. */
function decideUnconfirmed(
  facts: RoleFacts,
  self: OwnNodeIdentity,
  agreement: PeerAgreementOnMaster,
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

function describeUndecided({ unresponsive, confirming, contradicting }: PeerAgreementOnMaster): string {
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
 * Looks for a newer master by asking the nodes that may have become candidates while this node was down.
 * Otherwise two outdated candidates that boot together would agree on the old master.
 *
 * Former candidates keep an obsolete config.data. A node's ConfD is therefore ignored if its noded names this
 * node as master.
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
 * Decides whether this node has been replaced, given that other candidates name a different master.
 *
 * The rival may just be an old master that raised its serial while isolated. This node stays master if all of
 * these hold:
 * - Only the rival itself objects, and it has no majority among all nodes.
 * - luxid works here, and another candidate names this node as master.
 * - No newer configuration marks this node offline.
 * Scenario: `a-candidate-that-made-itself-master-while-isolated-does-not-stop-the-master`.
 */
function checkContradiction(
  facts: RoleFacts,
  self: OwnNodeIdentity,
  agreement: Extract<PeerAgreementOnMaster, { kind: 'contradicted' }>,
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
  agreement: PeerAgreementOnMaster,
): MasterStatus | MissingRoleFactRequest {
  if (allNodes === undefined) return requestPollOfAllNodes(self);

  const majority = findMajorityMaster(allNodes, self.ssconf.nodeList);
  if (majority === self.me) return CONFIRMED;

  const against =
    findOtherMajority(agreement, allNodes, self.me) ??
    (majority === undefined ? undefined : { by: ['the vote of most nodes'], master: majority });
  if (against === undefined) return CONFIRMED;

  // If the rival master's ConfD has answered, `checkPeersAgreeOnMaster` has already compared the serials. The
  // rival's configuration was not newer, so this node stays master.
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
 * Returns the rival master if most answering candidates vote against this node, which votes for itself.
 * Serials are not compared, because some votes come from noded, which reports no serial.
 */
function findOtherMajority(
  { unresponsive, confirming, contradicting }: PeerAgreementOnMaster,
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
