import type { CandidateReport } from '../ganeti/confd.ts';
import type { Ssconf } from '../ganeti/ssconf.ts';

/** What another master candidate answered. */
export interface PeerAnswer {
  /** Node name of the candidate. */
  readonly peer: string;
  readonly report: CandidateReport;
}

/** What this node knows about the master, and the answers to compare it with. */
export interface PeerAgreementInput {
  readonly me: string;
  /** Content of this node's ssconf_master_node. */
  readonly ssconfMaster: string;
  /** Serial of this node's own configuration; undefined if it is missing or unreadable. */
  readonly mySerial: number | undefined;
  /** An answer of this node itself is ignored. */
  readonly peerAnswers: readonly PeerAnswer[];
}

export type PeerAgreement =
  | {
      readonly kind: 'confirmed';
      readonly confirming: readonly string[];
      readonly contradicting: readonly string[];
    }
  | {
      readonly kind: 'contradicted';
      readonly why: 'majority' | 'newer-configuration';
      readonly confirming: readonly string[];
      /** The candidates that led to this result. */
      readonly contradicting: readonly string[];
      /** The master in the newest configuration that contradicts, and the serial of that configuration. */
      readonly master: string;
      readonly serial: number;
    }
  | {
      readonly kind: 'undecided';
      readonly confirming: readonly string[];
      readonly contradicting: readonly string[];
      readonly silent: readonly string[];
    };

interface MasterReport {
  readonly peer: string;
  readonly master: string;
  readonly serial: number;
}

/**
 * Checks whether the other candidates agree with this node's ssconf, which is outdated if the node missed a failover.
 * A newer configuration outweighs any number of older ones, because the master sends every change to all candidates.
 * Otherwise the majority decides. The result is `undecided` for a tie, missing answers, or a majority that has only
 * older configurations.
 */
export function checkPeerAgreement(input: PeerAgreementInput): PeerAgreement {
  const others = input.peerAnswers.filter(({ peer }) => peer !== input.me);
  const answers = others.flatMap(({ peer, report }) =>
    report.kind === 'answered' ? [{ peer, master: report.master, serial: report.serial }] : [],
  );
  const agreeing = answers.filter(({ master }) => master === input.ssconfMaster);
  const objecting = answers.filter(({ master }) => master !== input.ssconfMaster);
  const confirming = candidatesOf(agreeing);
  const contradicting = candidatesOf(objecting);
  // This node counts too, unless it cannot read its configuration. Otherwise an old master that rejoins a cluster of
  // two candidates would win against the real one.
  const supporting = agreeing.length + (input.mySerial === undefined ? 0 : 1);
  const newestSupporting = Math.max(input.mySerial ?? -1, ...agreeing.map(({ serial }) => serial));

  const newest = newestOf(objecting);
  const newer = objecting.filter(({ serial }) => serial > newestSupporting);
  if (newest !== undefined && newer.length > 0 && supporting > 0) {
    const { master, serial } = newest;
    return {
      kind: 'contradicted',
      why: 'newer-configuration',
      confirming,
      contradicting: candidatesOf(newer),
      master,
      serial,
    };
  }
  // True if all contradicting configurations are older than this node's. Their nodes may not know yet about a
  // failover to this node.
  const lagging = newest !== undefined && input.mySerial !== undefined && newest.serial < input.mySerial;
  if (newest !== undefined && objecting.length > supporting && !lagging) {
    const { master, serial } = newest;
    return { kind: 'contradicted', why: 'majority', confirming, contradicting, master, serial };
  }
  if (agreeing.length > 0 && supporting > objecting.length)
    return { kind: 'confirmed', confirming, contradicting };
  const silent = others.filter(({ report }) => report.kind !== 'answered').map(({ peer }) => peer);
  return { kind: 'undecided', confirming, contradicting, silent };
}

/**
 * Returns the candidates with a newer configuration than this node. If this node became master, their changes would
 * be lost.
 */
export function findNewerConfigurations(
  mySerial: number,
  me: string,
  peerAnswers: readonly PeerAnswer[],
): readonly MasterReport[] {
  return peerAnswers.flatMap(({ peer, report }) =>
    peer !== me && report.kind === 'answered' && report.serial > mySerial
      ? [{ peer, master: report.master, serial: report.serial }]
      : [],
  );
}

/**
 * Returns the candidate with the newest configuration, if that is newer than this node's. If this node's
 * configuration is unreadable, any other one counts as newer.
 */
export function findNewestConfiguration(
  mySerial: number | undefined,
  me: string,
  peerAnswers: readonly PeerAnswer[],
): { readonly peer: string; readonly what: string } | undefined {
  const newest = newestOf(findNewerConfigurations(mySerial ?? Number.NEGATIVE_INFINITY, me, peerAnswers));
  if (newest === undefined) return undefined;
  const { peer, serial } = newest;
  const what = `${peer} has a newer configuration (serial ${serial}, here ${mySerial ?? 'unreadable'})`;
  return { peer, what };
}

/**
 * Whether enough nodes are up to win Ganeti's own vote. It takes place at each start of luxid and wconfd, and before
 * a `gnt-cluster master-failover`. More than half of all nodes must name the new master, and offline nodes count too
 * (3.0.2, src/Ganeti/Daemon/Utils.hs:57-117). If this is impossible, `--no-voting` is the only way.
 */
export function canWinVote(allNodes: number, livingNodes: number): boolean {
  return 2 * livingNodes > allNodes;
}

function newestOf(answers: readonly MasterReport[]): MasterReport | undefined {
  return answers.toSorted((one, other) => other.serial - one.serial)[0];
}

function candidatesOf(answers: readonly MasterReport[]): readonly string[] {
  return answers.map(({ peer }) => peer);
}

/** For example: "h1, h2 name h3". */
export function masterReportText({
  by,
  master,
}: {
  readonly by: readonly string[];
  readonly master: string;
}): string {
  return `${by.join(', ')} ${by.length === 1 ? 'names' : 'name'} ${master}`;
}

/**
 * What is known about the master, on a node that ssconf names as master. ssconf is not enough: if a failover happened
 * while this node was down, its ssconf still names itself (Ganeti issue 1018). Missing fields were not asked yet.
 */
export interface RoleFacts {
  readonly me: string;
  readonly ssconf: Pick<Ssconf, 'masterNode' | 'masterCandidates' | 'nodeList' | 'offlineNodes'>;
  /** luxid alone is not enough to confirm the role: noded of all nodes is asked too. */
  readonly thorough: boolean;
  /** Serial of this node's own configuration; undefined if it is unreadable. */
  readonly mySerial: number | undefined;
  /** luxid runs here. It has won Ganeti's vote, or is still voting. */
  readonly hasLuxidProcess: boolean;
  /** The answers of ConfD on the other candidates. */
  readonly candidates: readonly PeerAnswer[];
  /** The answers of ConfD on nodes that may have become candidates since. */
  readonly recentCandidates?: readonly PeerAnswer[];
  /** The master that luxid here names; undefined if it does not answer. */
  readonly luxid?: { readonly masterNode: string | undefined };
  /** The master that each other node names in its ssconf, as its noded reports it. */
  readonly noded?: ReadonlyMap<string, string | undefined>;
}

/** Whether this node is really the master. */
export type RoleCheck =
  | { readonly kind: 'confirmed'; readonly by: string }
  | {
      readonly kind: 'contradicted';
      readonly by: readonly string[];
      readonly master: string;
      /** True if luxid works on this node. It has won Ganeti's vote, so there is a split brain. */
      readonly luxidWorks: boolean;
      /** Only the other master itself contradicts this node. */
      readonly isSingleObjector: boolean;
      /** This node has an older configuration than the nodes that contradict it. */
      readonly hasOlderConfiguration: boolean;
    }
  /** No node could be asked, or the votes are equal. */
  | { readonly kind: 'doubtful'; readonly message: string };

/** The question that has to be answered before the role can be decided. */
export type MasterQuestion = 'recent-candidates' | 'luxid' | 'noded';

type MasterDecision = RoleCheck | { readonly kind: 'ask'; readonly question: MasterQuestion };

/**
 * Decides whether this node is really the master. The other candidates decide, or else a working luxid, because it has
 * won Ganeti's vote. Pure: if an answer is missing, it returns the question.
 */
export function checkMasterRole(facts: RoleFacts): MasterDecision {
  const { me, ssconf, mySerial, candidates, luxid } = facts;
  const agreement = checkPeerAgreement({
    me,
    ssconfMaster: ssconf.masterNode,
    mySerial,
    peerAnswers: candidates,
  });
  const recent =
    agreement.kind === 'contradicted' || facts.hasLuxidProcess ? undefined : checkRecentCandidates(facts);
  if (recent !== undefined) return recent;
  if (agreement.kind === 'confirmed')
    return { kind: 'confirmed', by: `the votes of ${agreement.confirming.join(', ')}` };
  if (ssconf.masterCandidates.length <= 1) return { kind: 'confirmed', by: 'being the only candidate' };
  if (luxid === undefined) return { kind: 'ask', question: 'luxid' };
  const luxidWorks = luxid.masterNode === me;
  if (agreement.kind === 'contradicted') return checkContradiction(agreement, luxidWorks, facts);
  if (luxidWorks) return facts.thorough ? checkLuxid(agreement, facts) : CONFIRMED_BY_LUXID;
  const silent =
    agreement.silent.length === 0 ? 'the votes are equal' : `no answer from ${agreement.silent.join(', ')}`;
  const here =
    luxid.masterNode === undefined ? 'no luxid answers here' : `luxid here names ${luxid.masterNode}`;
  return { kind: 'doubtful', message: `${silent}, and ${here}` };
}

const CONFIRMED_BY_LUXID: RoleCheck = { kind: 'confirmed', by: 'luxid' };

/**
 * Nodes that are no candidates in the ssconf of this node, but may have become candidates since. Offline nodes are
 * left out: such a node may be an old master with changes that reached no other node.
 */
export function findPossibleCandidates({
  nodeList,
  masterCandidates,
  offlineNodes,
}: RoleFacts['ssconf']): readonly string[] {
  return nodeList.filter((node) => !masterCandidates.includes(node) && !offlineNodes.includes(node));
}

/**
 * Checks nodes that may have become candidates while this node was down. Two old candidates that boot together confirm
 * each other, and only these nodes know that the role has moved. A node is ignored if its noded names this node:
 * former candidates keep an old copy of the configuration.
 * Scenario: `two-old-candidates-that-rejoin-together-do-not-make-each-other-master`.
 */
function checkRecentCandidates(facts: RoleFacts): MasterDecision | undefined {
  const { me, ssconf, mySerial, recentCandidates, noded } = facts;
  if (mySerial === undefined || findPossibleCandidates(ssconf).length === 0) return undefined;
  if (recentCandidates === undefined) return { kind: 'ask', question: 'recent-candidates' };
  const newer = findNewerConfigurations(mySerial, me, recentCandidates).filter(({ master }) => master !== me);
  if (newer.length === 0) return undefined;
  if (noded === undefined) return { kind: 'ask', question: 'noded' };
  const against = newer.filter(({ peer }) => noded.get(peer) !== me);
  const newest = newestOf(against);
  if (newest === undefined) return undefined;
  return {
    ...{ kind: 'contradicted', by: candidatesOf(against), master: newest.master },
    ...{ luxidWorks: false, isSingleObjector: false, hasOlderConfiguration: true },
  };
}

/**
 * Other candidates name another master. If that master is the only one, it may be an old master that was isolated: its
 * changes raised its serial, but reached no other node. It is not believed if luxid works here and another candidate
 * confirms this node, unless most nodes name it.
 * Scenario: `a-candidate-that-made-itself-master-while-isolated-does-not-stop-the-master`.
 */
function checkContradiction(
  agreement: Extract<PeerAgreement, { kind: 'contradicted' }>,
  luxidWorks: boolean,
  { ssconf, noded }: RoleFacts,
): MasterDecision {
  const { contradicting, master } = agreement;
  const isSelfProclaimed = contradicting.length === 1 && contradicting[0] === master;
  if (isSelfProclaimed && noded === undefined) return { kind: 'ask', question: 'noded' };
  const isSingleObjector =
    isSelfProclaimed && noded !== undefined && majorityMaster(noded, ssconf.nodeList.length) !== master;
  if (luxidWorks && isSingleObjector && agreement.confirming.length > 0) return CONFIRMED_BY_LUXID;
  const hasOlderConfiguration = agreement.why === 'newer-configuration';
  return {
    ...{ kind: 'contradicted', by: contradicting, master },
    ...{ luxidWorks, isSingleObjector, hasOlderConfiguration },
  };
}

/**
 * luxid works here, and the votes are undecided. It won Ganeti's vote when it started, but the role may have moved
 * since. ConfD does not show this if the clocks differ by more than 300 s (CONFD_MAX_CLOCK_SKEW), but noded does.
 * Scenario: `an-old-master-does-not-stop-a-new-master-whose-confd-is-down`.
 */
function checkLuxid(
  agreement: Extract<PeerAgreement, { kind: 'undecided' }>,
  { me, ssconf, noded }: RoleFacts,
): MasterDecision {
  if (noded === undefined) return { kind: 'ask', question: 'noded' };
  const majority = majorityMaster(noded, ssconf.nodeList.length);
  if (majority === me) return CONFIRMED_BY_LUXID;
  const against =
    findOtherMajority(agreement, noded, ssconf.masterNode) ??
    (majority === undefined ? undefined : { by: ['the vote of most nodes'], master: majority });
  // The other master must name itself. If it has answered over ConfD, it is not believed either: a newer configuration
  // would have decided the vote.
  if (
    against === undefined ||
    agreement.contradicting.includes(against.master) ||
    noded.get(against.master) !== against.master
  )
    return CONFIRMED_BY_LUXID;
  return {
    ...{ kind: 'contradicted', ...against },
    ...{ luxidWorks: true, isSingleObjector: false, hasOlderConfiguration: false },
  };
}

/**
 * Returns the other master if more candidates name it than this node, which votes for itself. Only the number of votes
 * counts, because noded reports no serial.
 */
function findOtherMajority(
  { silent, confirming, contradicting }: Extract<PeerAgreement, { kind: 'undecided' }>,
  noded: ReadonlyMap<string, string | undefined>,
  masterNode: string,
): { readonly by: readonly string[]; readonly master: string } | undefined {
  const against = silent.flatMap((node) => {
    const master = noded.get(node);
    return master === undefined || master === masterNode ? [] : [{ node, master }];
  });
  const agreeing = silent.filter((node) => noded.get(node) === masterNode).length + confirming.length + 1;
  const [first] = against;
  if (first === undefined || against.length + contradicting.length <= agreeing) return undefined;
  return { by: against.map(({ node }) => node), master: first.master };
}

/**
 * Returns the master that more than half of all nodes name in their ssconf, or undefined. This is the rule of Ganeti's
 * own vote (src/Ganeti/Daemon/Utils.hs), but this node has no vote here. `named`: the answers of the other nodes.
 */
export function majorityMaster(
  named: ReadonlyMap<string, string | undefined>,
  nodeCount: number,
): string | undefined {
  const names = [...named.values()];
  return names.find(
    (name) => name !== undefined && 2 * names.filter((other) => other === name).length > nodeCount,
  );
}
