// Decides to which nodes a sick master, one with a faulty disk, daemon or network, may hand its role.
// The state is kept in Pacemaker's node attributes, because such a master may be unable to write any file.

import {
  findUnwritableDirectory,
  hasLostPrimaryNetwork,
  readHostFaultAttribute,
  readMasterHandoverAttribute,
  readReplacementRequest,
} from '../../cluster/rules/host-fault-attributes.ts';
import { findNode } from '../../cluster/rules/node.ts';
import { readSetting } from '../../cluster/rules/setting-tags.ts';
import { findNodesWithState, type NodesSnapshot } from '../../cluster/rules/snapshot.ts';
import { describeSuccessorObstacles, type MasterSuccessors } from '../../cluster/rules/successors.ts';
import { hasEnoughNodesForMasterVote } from '../../cluster/rules/votes.ts';
import type { PacemakerNode } from '../../pacemaker/crm-mon.ts';
import { Reason } from '../../problems/codes.ts';
import type { Problem } from '../../problems/problem.ts';
import type { HostFaultLocation } from '../../state/host-faults.ts';
import { canStoreName, filterVotersForNewMaster, findPossibleWinner } from './no-voting.ts';

/**
 * How long a local fault must last before the master hands its role over, so that a briefly full disk does
 * not move the role.
 */
const SICK_FOR_MS = 35_000;

/**
 * How long the handover of the master role waits for running jobs, which it would kill. The wait is limited,
 * because on a read-only disk the jobs may never end.
 */
const WAIT_FOR_JOBS_MS = 600_000;

/** After a node has given up the master role or been offered it, it gets no new offer for this long. */
const REST_MS = 900_000;

/**
 * How many nodes may take part in successive handovers of the master role: the first master and two
 * successors. The number is limited, because each attempt leaves the cluster without a master for a while.
 */
const MAX_NODES = 3;

/**
 * What a master with a local fault does about its role: nothing yet, keep it anyway, offer it to other
 * nodes, or ask to be replaced because it cannot reach them.
 */
export type MasterHandoverDecision =
  | { readonly kind: 'wait' }
  | { readonly kind: 'ask-for-replacement'; readonly waitsForJobs: boolean }
  | { readonly kind: 'stay'; readonly problem: Problem }
  | { readonly kind: 'offer'; readonly to: readonly string[]; readonly waitsForJobs: boolean };

type HandoverFacts = Pick<NodesSnapshot, 'cluster' | 'ssconf' | 'nowMs'> &
  Partial<Pick<NodesSnapshot, 'ganeti' | 'peers'>>;

/**
 * Decides whether the master offers its role to other nodes. The decision for a healthy master is `wait`.
 *
 * @param successors The possible successors, or null if Pacemaker does not manage the role.
 */
export function decideMasterHandover(
  facts: HandoverFacts,
  successors: MasterSuccessors | null,
): MasterHandoverDecision {
  const { cluster, ssconf, nowMs } = facts;
  const { masterNode } = ssconf;
  const sick = readHostFaultAttribute(findNode(cluster, masterNode).pacemaker);
  if (sick === undefined || Math.abs(nowMs - sick.atMs) < SICK_FOR_MS) return { kind: 'wait' };

  const others = cluster.states.filter(({ node }) => node !== masterNode);
  const isOfferOpen = others.some(({ pacemaker }) => readMasterHandoverAttribute(pacemaker)?.word === 'open');
  if (isOfferOpen) return { kind: 'wait' };

  const stay = (why: string): MasterHandoverDecision => ({
    kind: 'stay',
    problem: explainBlockedMasterHandover(masterNode, why),
  });
  if (successors === null) return stay('Pacemaker does not manage the role');

  const obstacle = findHandoverObstacle(facts, successors, sick.word);
  if (obstacle !== undefined) return stay(obstacle);

  // Skip the nodes that recently had the master role or were offered it. If the fault is in a daemon, skip
  // them for as long as the fault lasts. Daemons are probed only on the master, so there is no way to tell
  // whether they would now work on those nodes.
  // Scenario: `a-daemon-that-crashes-on-every-node-moves-the-role-only-twice`.
  const sinceMs = (sick.word.startsWith('ganeti-') ? sick.atMs : nowMs) - REST_MS;
  const tried = cluster.states
    .filter(({ pacemaker }) => readReplacementRequest(pacemaker) === undefined)
    .filter(({ pacemaker }) => (readMasterHandoverAttribute(pacemaker)?.atMs ?? 0) > sinceMs)
    .map(({ node }) => node);
  const untried = successors.able.filter((node) => !tried.includes(node));
  const wasReplacementTried = sick.word === 'network' && tried.includes(masterNode);
  if (wasReplacementTried || untried.length === 0 || tried.length >= MAX_NODES) {
    return stay(`a handover was attempted recently between ${tried.join(', ')}`);
  }

  // Do not wait for running jobs if a node is fenced, because its guests need a working master to be
  // restarted.
  const waitsForJobs =
    findNodesWithState(cluster, 'fenced').size === 0 && nowMs - sick.atMs < WAIT_FOR_JOBS_MS;
  if (sick.word === 'network') return { kind: 'ask-for-replacement', waitsForJobs };

  return { kind: 'offer', to: untried, waitsForJobs };
}

/** Returns why a handover would fail or do harm, or undefined if it can be tried. */
function findHandoverObstacle(
  { cluster, ssconf, ganeti }: HandoverFacts,
  successors: MasterSuccessors,
  fault: HostFaultLocation,
): string | undefined {
  // Ganeti's failover would wait minutes for a hung noded, and the next master would need that noded too.
  if (fault === 'ganeti-noded') return 'a handover needs its ganeti-noded';

  if (successors.able.length === 0) {
    return `no node can take the role (${describeSuccessorObstacles(successors)})`;
  }

  // A successor must be able to win Ganeti's vote, because `--no-voting` is never used while the old master
  // is up.
  // Scenario: `a-sick-master-stays-if-its-successor-would-lose-the-vote`.
  const members = [...findNodesWithState(cluster, 'member')].filter(
    (node) => node === ssconf.masterNode || !hasLostPrimaryNetwork(findNode(cluster, node).pacemaker),
  );
  const voters = filterVotersForNewMaster(members, cluster, ssconf);
  if (!hasEnoughNodesForMasterVote(ssconf.nodeList.length, voters.size)) {
    return "too few nodes are up and can write below /var/lib, so a successor would lose Ganeti's vote";
  }

  if (fault === 'network' && !hasEnoughNodesForMasterVote(ssconf.nodeList.length, voters.size - 1)) {
    return "without an answer from this node, a successor would lose Ganeti's vote";
  }

  // Scenario: `a-sick-master-ends-no-backup-that-a-tag-keeps`.
  const backup = ganeti?.jobs.find(
    ({ status, summary }) => status === 'running' && summary.some((text) => text.startsWith('BACKUP_EXPORT')),
  );
  if (backup !== undefined && readSetting(ssconf.clusterTags, 'repairs.keep-exports')) {
    return `a handover would end the backup of job ${backup.id}, which repairs.keep-exports forbids`;
  }

  return undefined;
}

/**
 * How long the master's request to be replaced must have stood. When a network returns after a general failure,
 * the master's link may merely be the last one to come up.
 */
const REQUEST_MS = 30_000;

/** Whether a master is still without its primary network, and has been asking to be replaced for long enough. */
export function isReplacementOfMasterDue(master: PacemakerNode, nowMs: number): boolean {
  const request = readReplacementRequest(master);
  const hasAsked = request !== undefined && Math.abs(nowMs - request.atMs) >= REQUEST_MS;
  return hasAsked && hasLostPrimaryNetwork(master);
}

/** Returns the problem to report when a master with a local fault cannot hand its role over. */
export function explainBlockedMasterHandover(master: string, why: string): Problem {
  const text = `${master} cannot do the work of the master, but keeps the role: ${why}.`;
  return { code: Reason.masterFault, node: master, text };
}

/**
 * Reports each node with an unwritable disk, and a master role that cannot move because of a host's fault.
 *
 * The faults are read from Pacemaker's node attributes, because a node with a full /run cannot write its own
 * problem files.
 */
export function listHostFaultProblems(
  facts: HandoverFacts,
  successors: MasterSuccessors | null,
): readonly Problem[] {
  const problems: Problem[] = [];

  for (const { node, pacemaker } of facts.cluster.states) {
    const directory = findUnwritableDirectory(pacemaker);
    if (directory === undefined) continue;

    const text = `${node}: No file can be written below ${directory}; this node cannot work as master.`;
    problems.push({ code: Reason.diskUnwritable, node, cause: directory, text, isPublic: true });
  }

  const decision = decideMasterHandover(facts, successors);
  const runningJob = facts.ganeti?.jobs.find(({ status }) => status !== 'queued');
  if (decision.kind === 'stay') {
    problems.push(decision.problem);
  } else if (decision.kind === 'offer' && decision.waitsForJobs && runningJob !== undefined) {
    problems.push(explainBlockedMasterHandover(facts.ssconf.masterNode, `job ${runningJob.id} has to end`));
  }

  return decision.kind === 'stay' ? problems : [...problems, ...predictLostVote(facts, successors)];
}

/**
 * Warns if the failover of the master would be refused, because nodes with an unwritable disk would keep
 * voting for the dead master.
 * Scenario: `a-full-disk-of-a-voter-ends-the-protection-on-the-master`.
 */
function predictLostVote(
  { cluster, ssconf, peers }: HandoverFacts,
  successors: MasterSuccessors | null,
): readonly Problem[] {
  const successor = successors?.able[0];
  if (successor === undefined) return [];

  const unwritable = [...findNodesWithState(cluster, 'member')].filter(
    (node) => node !== ssconf.masterNode && !canStoreName(cluster, node),
  );
  const reports = unwritable.map((peer) => {
    const report = peers?.peerAnswers.find((answer) => answer.peer === peer)?.report;
    return { peer, master: report?.kind === 'answered' ? report.master : ssconf.masterNode };
  });

  const objection = findPossibleWinner(reports, { me: successor, ssconf });
  if (objection === undefined) return [];

  const text = `If the master fails, no other node can take its role, because ${objection.what}.`;
  return [{ code: Reason.noSuccessor, text, remedy: objection.remedy }];
}
