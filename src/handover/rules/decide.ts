// Decides whether the master role can move, and to which node. A sick master, an incident, a maintenance and
// `gnt-ha switchover` all ask this rule, which runs in advance the checks that a successor makes when it starts.
//
// The attempts are recorded in Pacemaker's node attributes, because a sick master may be unable to write any file.

import {
  hasLostPrimaryNetwork,
  isOfferOpen,
  readHostFaultAttribute,
  readMasterHandoverAttribute,
} from '../../cluster/rules/host-fault-attributes.ts';
import { findNode } from '../../cluster/rules/node.ts';
import { readSetting } from '../../cluster/rules/setting-tags.ts';
import { findNodesWithState, type NodesSnapshot } from '../../cluster/rules/snapshot.ts';
import { describeSuccessorObstacles, type MasterSuccessors } from '../../cluster/rules/successors.ts';
import {
  explainSilentConfd,
  findMasterNamedByNoded,
  hasEnoughNodesForMasterVote,
  type PeerRepliesWithOwnSerial,
} from '../../cluster/rules/votes.ts';
import type { UnfinishedJob } from '../../ganeti/jobs.ts';
import { filterVotersForNewMaster } from '../../master/rules/no-voting.ts';
import { advise, type Remedy } from '../../problems/remedy.ts';

/** After a node has given up the master role or been offered it, it gets no automatic offer for this long. */
const REST_MS = 900_000;

/**
 * How many nodes may take part in successive automatic handovers: the first master and two successors. The
 * number is limited, because each attempt leaves the cluster without a master for a while.
 * Scenario: `a-master-role-that-comes-back-stays`.
 */
const MAX_NODES = 3;

/** What any node can know about a handover from Pacemaker and its ssconf. Nodes have their Ganeti names. */
export interface SuccessionFacts extends Pick<NodesSnapshot, 'cluster' | 'ssconf' | 'nowMs'> {
  /** The possible successors, or null if Pacemaker does not answer or does not manage the role. */
  readonly successors: MasterSuccessors | null;
  /** The unfinished jobs, or undefined if luxid does not list them. */
  readonly jobs: readonly Pick<UnfinishedJob, 'id' | 'status' | 'summary'>[] | undefined;
}

/** What the master has found out just before a handover. */
export interface HandoverFacts extends SuccessionFacts {
  /** Whether Pacemaker runs the role on the master, and is not starting, stopping or fencing anything. */
  readonly isAtRest: boolean;
  /** The successors that a node attribute can select, or undefined if the CIB has no rule for that. */
  readonly preferable: readonly string[] | undefined;
  /** The answers of ConfD on the living candidates, and of noded on each possible successor. */
  readonly poll: PeerRepliesWithOwnSerial;
  /** Whether luxid lists no jobs although its queue has unfinished ones. They continue without luxid. */
  readonly hasUnlistedJob: boolean;
}

/** What a caller wants. */
export interface HandoverRequest {
  /**
   * - `fault`: nobody has asked for the handover, so its attempts are limited.
   * - `switchover`: an administrator has asked for it.
   * - `standby`: the master goes to standby, and Pacemaker chooses the successor.
   */
  readonly reason: 'fault' | 'switchover' | 'standby';
  /** The running jobs to wait for. Any other job fails when the role moves. */
  readonly awaits: 'all-jobs' | 'all-but-backups' | 'no-job';
  /** The requested successor, or undefined if any node will do. */
  readonly wanted?: string | undefined;
  /** The nodes that may have a fault of their own. */
  readonly doubtful?: readonly string[];
}

/** Why the role stays. `text` is a clause. A `wait` ends by itself. */
export interface HandoverObstacle {
  readonly kind: 'wait' | 'refuse';
  readonly text: string;
  readonly remedy?: Remedy | undefined;
}

export type HandoverDecision = { readonly kind: 'move'; readonly to: string } | HandoverObstacle;

function refuse(text: string, remedy?: Remedy): HandoverObstacle {
  return { kind: 'refuse', text, remedy };
}

/** Decides whether the master role can move now, and chooses the successor. */
export function decideHandover(facts: HandoverFacts, request: HandoverRequest): HandoverDecision {
  const { ssconf, poll } = facts;
  const candidates = listCandidates(facts, request);
  if ('kind' in candidates) return candidates;

  const preferable = request.reason === 'standby' ? candidates : facts.preferable;
  if (preferable === undefined) {
    return refuse('Pacemaker lacks the rule on ganeti-master-moved', advise('See', 'gnt-ha check'));
  }

  // Scenario: `a-faulty-master-keeps-its-attempts-while-a-confd-is-down`.
  const silent = poll.peerAnswers.filter(({ report }) => report.kind === 'no-reply');
  if (silent.length > 0) {
    const { cause = 'its ConfD does not answer', remedy } = explainSilentConfd(silent);
    const peers = silent.map(({ peer }) => peer).join(', ');
    return refuse(
      `no node would take the role while the configuration of ${peers} is not known: ${cause}`,
      remedy,
    );
  }

  const answering = candidates.filter((node) => findMasterNamedByNoded(poll, node) === ssconf.masterNode);
  if (answering.length === 0) {
    const text = `noded on ${candidates.join(', ')} does not answer, or names another master`;
    return refuse(text, advise('See', 'gnt-cluster verify'));
  }

  const wait = facts.isAtRest ? findAwaitedJob(facts, request) : 'Pacemaker is busy';
  if (wait !== undefined) return { kind: 'wait', text: wait };

  const to = answering.find((node) => preferable.includes(node) && hasNewestConfiguration(node, poll));
  if (to !== undefined) return { kind: 'move', to };

  const remedy = advise('If this lasts, run', 'gnt-cluster redist-conf');
  return { kind: 'wait', text: `${answering[0]} needs the newest configuration`, remedy };
}

/** Returns the nodes that might get the role, or why there is none. This part of the rule asks no other node. */
export function listCandidates(
  facts: SuccessionFacts,
  { reason, wanted, doubtful = [] }: Omit<HandoverRequest, 'awaits'>,
): readonly string[] | HandoverObstacle {
  const { cluster, ssconf, successors } = facts;
  const offered = cluster.states.find(
    ({ node, pacemaker }) => node !== ssconf.masterNode && isOfferOpen(pacemaker),
  );
  if (offered !== undefined) return { kind: 'wait', text: `the master role moves to ${offered.node}` };

  if (successors === null) {
    const remedy = advise('Without Pacemaker, run', 'gnt-cluster master-failover', 'the next master');
    return refuse('Pacemaker does not manage the role, or does not answer', remedy);
  }

  const { able, unable } = successors;
  if (able.length === 0) {
    return refuse(
      `no node can take the role (${describeSuccessorObstacles(successors)})`,
      successors.remedy ?? undefined,
    );
  }
  if (wanted !== undefined && !able.includes(wanted)) {
    const why = unable.find(({ node }) => node === wanted)?.why ?? 'a remote node';
    return refuse(`${wanted} cannot take the role (${why}). These can: ${able.join(', ')}`);
  }

  const obstacle = findObstacleInGaneti(facts);
  if (obstacle !== undefined) return refuse(obstacle);
  if (reason === 'fault') return limitAutomaticHandover(facts, able, doubtful);
  return wanted === undefined ? able : [wanted];
}

/** Returns those of the `able` successors that may get the role without an administrator, or why none may. */
function limitAutomaticHandover(
  facts: SuccessionFacts,
  able: readonly string[],
  doubtful: readonly string[],
): readonly string[] | HandoverObstacle {
  const { ssconf } = facts;

  // Scenario: `a-sick-master-ends-no-backup-that-a-tag-keeps`.
  const backup = facts.jobs?.find(isRunningBackup);
  if (backup !== undefined && readSetting(ssconf.clusterTags, 'repairs.keep-exports')) {
    return refuse(`a handover would end the backup of job ${backup.id}, which repairs.keep-exports forbids`);
  }

  const tried = listRecentParticipants(facts);
  const untried = able.filter((node) => !tried.includes(node));
  const wasFencingTried = readOwnFault(facts)?.word === 'network' && tried.includes(ssconf.masterNode);
  if (wasFencingTried || untried.length === 0 || tried.length >= MAX_NODES) {
    return refuse(`a handover was attempted recently between ${tried.join(', ')}`);
  }

  const healthy = untried.filter((node) => !doubtful.includes(node));
  return healthy.length > 0 ? healthy : refuse(`no successor is known to be healthy (${untried.join(', ')})`);
}

/** Returns the fault that the master has published, if any. */
export function readOwnFault({
  cluster,
  ssconf,
}: Pick<SuccessionFacts, 'cluster' | 'ssconf'>): ReturnType<typeof readHostFaultAttribute> {
  return readHostFaultAttribute(findNode(cluster, ssconf.masterNode).pacemaker);
}

/** Returns why Ganeti's own failover would fail on any successor. */
function findObstacleInGaneti(facts: SuccessionFacts): string | undefined {
  const { cluster, ssconf } = facts;
  const fault = readOwnFault(facts)?.word;

  // Ganeti's failover would wait minutes for a hung noded, and the next master would need that noded too.
  if (fault === 'ganeti-noded') return 'a handover needs its ganeti-noded';

  // A successor must be able to win Ganeti's vote, because `--no-voting` is never used while the old master is up.
  // Scenario: `a-sick-master-stays-if-its-successor-would-lose-the-vote`.
  const reachable = [...findNodesWithState(cluster, 'member', 'left')].filter(
    (node) => !hasLostPrimaryNetwork(findNode(cluster, node).pacemaker),
  );
  const voters = filterVotersForNewMaster(reachable, cluster, ssconf);
  return hasEnoughNodesForMasterVote(ssconf.nodeList.length, voters.size)
    ? undefined
    : "too few nodes can be reached and can write below /var/lib, so a successor would lose Ganeti's vote";
}

/**
 * Returns the nodes that have recently given up the master role or been offered it.
 *
 * If the fault is in a daemon, they count for as long as the fault lasts. Daemons are probed only on the master,
 * so there is no way to tell whether they would now work on those nodes.
 * Scenario: `a-daemon-that-crashes-on-every-node-moves-the-role-only-twice`.
 */
function listRecentParticipants(facts: SuccessionFacts): readonly string[] {
  const fault = readOwnFault(facts);
  const sinceMs = (fault?.word.startsWith('ganeti-') ? fault.atMs : facts.nowMs) - REST_MS;

  return facts.cluster.states
    .filter(({ pacemaker }) => {
      const mark = readMasterHandoverAttribute(pacemaker);
      return (mark?.word === 'over' || mark?.word === 'open') && mark.atMs > sinceMs;
    })
    .map(({ node }) => node);
}

function isBackup({ summary }: Pick<UnfinishedJob, 'summary'>): boolean {
  return summary.some((text) => text.startsWith('BACKUP_EXPORT'));
}

function isRunningBackup(job: Pick<UnfinishedJob, 'status' | 'summary'>): boolean {
  return job.status === 'running' && isBackup(job);
}

/** Says which job has to end first. Queued jobs are safe, because the next master starts them. */
export function findAwaitedJob(
  {
    ssconf,
    jobs = [],
    hasUnlistedJob = false,
  }: SuccessionFacts & Partial<Pick<HandoverFacts, 'hasUnlistedJob'>>,
  { reason, awaits }: HandoverRequest,
): string | undefined {
  // An unlisted job may be a backup. An administrator is not kept waiting for one, because it may never end.
  const sparesJobs = awaits !== 'no-job' || readSetting(ssconf.clusterTags, 'repairs.keep-exports');
  if (hasUnlistedJob && sparesJobs && reason === 'fault') return 'a job has to end';
  if (awaits === 'no-job') return undefined;

  // A job that waits for locks has not begun its step, and may wait as long as a backup runs.
  const hasBackup = jobs.some(isRunningBackup);
  const isAwaited = (other: (typeof jobs)[number]): boolean =>
    awaits === 'all-jobs' || !(isBackup(other) || (hasBackup && other.status === 'waiting'));

  const job = jobs.find((other) => other.status !== 'queued' && isAwaited(other));
  return job && `job ${job.id} has to end`;
}

function hasNewestConfiguration(node: string, { peerAnswers, mySerial }: PeerRepliesWithOwnSerial): boolean {
  const report = peerAnswers.find(({ peer }) => peer === node)?.report;
  return report?.kind === 'answered' && mySerial !== undefined && report.serial >= mySerial;
}
