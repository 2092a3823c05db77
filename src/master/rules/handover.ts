// Decides to which nodes a sick master may hand its role. All that it must remember is in node attributes of
// Pacemaker, because a sick master may be unable to write any file, and the next master must know it too.

import { findUnwritable, readHandoverMark, readSickMark } from '../../cluster/rules/marks.ts';
import { findNode } from '../../cluster/rules/node.ts';
import { readSetting } from '../../cluster/rules/setting-tags.ts';
import { type NodesSnapshot, nodesWithState } from '../../cluster/rules/snapshot.ts';
import { obstaclesText, type Successors } from '../../cluster/rules/successors.ts';
import { canWinVote } from '../../cluster/rules/votes.ts';
import { Reason } from '../../problems/codes.ts';
import type { Problem } from '../../problems/problem.ts';
import { filterVoters } from './no-voting.ts';

/** A disk that a temporary file fills for half a minute does not move the role. */
const SICK_FOR_MS = 35_000;

/** A running job is killed when the role moves, so it gets this time. On a read-only disk it may never be seen to end. */
const WAIT_FOR_JOBS_MS = 600_000;

/** A node that has given the role up, or was offered it, is not offered it again for this time. */
const REST_MS = 900_000;

/** The first master and two successors. Each attempt leaves the cluster without a master for a while. */
const MAX_NODES = 3;

export type HandoverDecision =
  | { readonly kind: 'wait' }
  | { readonly kind: 'stay'; readonly problem: Problem }
  | { readonly kind: 'offer'; readonly to: readonly string[]; readonly waitsForJobs: boolean };

type HandoverFacts = Pick<NodesSnapshot, 'cluster' | 'ssconf' | 'nowMs'> &
  Partial<Pick<NodesSnapshot, 'ganeti'>>;

/** `successors`: null if Pacemaker does not manage the role. `wait` also stands for a master that is well. */
export function decideHandover(facts: HandoverFacts, successors: Successors | null): HandoverDecision {
  const { cluster, ssconf, nowMs } = facts;
  const { masterNode } = ssconf;
  const sick = readSickMark(findNode(cluster, masterNode).pacemaker);
  if (sick === undefined || Math.abs(nowMs - sick.atMs) < SICK_FOR_MS) return { kind: 'wait' };
  const others = cluster.states.filter(({ node }) => node !== masterNode);
  if (others.some(({ pacemaker }) => readHandoverMark(pacemaker)?.word === 'open')) return { kind: 'wait' };
  const stay = (why: string): HandoverDecision => ({ kind: 'stay', problem: describeStay(masterNode, why) });
  if (successors === null) return stay('Pacemaker does not manage the role');
  if (successors.able.length === 0) return stay(`no node can take the role (${obstaclesText(successors)})`);
  // The vote is never skipped while the old master is up. Scenario: `a-sick-master-stays-if-its-successor-would-lose-the-vote`.
  const voters = filterVoters([...nodesWithState(cluster, 'member')], cluster, ssconf);
  if (!canWinVote(ssconf.nodeList.length, voters.size)) {
    return stay("too few nodes are up and can write below /var/lib, so a successor would lose Ganeti's vote");
  }
  // Scenario: `a-sick-master-ends-no-backup-that-a-tag-keeps`.
  const backup = facts.ganeti?.jobs.find(
    ({ status, summary }) => status === 'running' && summary.some((text) => text.startsWith('BACKUP_EXPORT')),
  );
  if (backup !== undefined && readSetting(ssconf.clusterTags, 'repairs.keep-exports')) {
    return stay(`a handover would end the backup of job ${backup.id}, which repairs.keep-exports forbids`);
  }
  // Only the role itself shows whether the daemon works on a node. So these attempts count as long as the sickness lasts.
  // Scenario: `a-daemon-that-crashes-on-every-node-moves-the-role-only-twice`.
  const sinceMs = (sick.word === 'ganeti-maintd' ? sick.atMs : nowMs) - REST_MS;
  const tried = cluster.states.filter(({ pacemaker }) => (readHandoverMark(pacemaker)?.atMs ?? 0) > sinceMs);
  const to = successors.able.filter((name) => !tried.some(({ node }) => node === name));
  // The guests of a dead node are more urgent than any job.
  const waitsForJobs = nodesWithState(cluster, 'fenced').size === 0 && nowMs - sick.atMs < WAIT_FOR_JOBS_MS;
  if (to.length > 0 && tried.length < MAX_NODES) return { kind: 'offer', to, waitsForJobs };
  return stay(`a handover was attempted recently between ${tried.map(({ node }) => node).join(', ')}`);
}

/** The problem of a sick master that keeps its role. */
export function describeStay(master: string, why: string): Problem {
  const text = `${master} cannot do the work of the master, but keeps the role: ${why}.`;
  return { code: Reason.masterFault, node: master, text };
}

/** A node with a full /run cannot publish its problems. So the health takes them from the attributes. */
export function listSicknesses(facts: HandoverFacts, successors: Successors | null): readonly Problem[] {
  const disks = facts.cluster.states.flatMap(({ node, pacemaker }): readonly Problem[] => {
    const part = findUnwritable(pacemaker);
    if (part === undefined) return [];
    const text = `${node}: No file can be written below ${part}; this node cannot work as master.`;
    return [{ code: Reason.diskUnwritable, node, text, isPublic: true }];
  });
  const decision = decideHandover(facts, successors);
  if (decision.kind === 'stay') return [...disks, decision.problem];
  const job = facts.ganeti?.jobs.find(({ status }) => status !== 'queued');
  if (decision.kind === 'offer' && decision.waitsForJobs && job !== undefined) {
    return [...disks, describeStay(facts.ssconf.masterNode, `job ${job.id} has to end`)];
  }
  return disks;
}
