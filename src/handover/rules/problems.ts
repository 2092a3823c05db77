// Reports the faults of hosts, and a master that cannot work but keeps its role.

import { findUnwritableDirectory } from '../../cluster/rules/host-fault-attributes.ts';
import { findNodesWithState, type NodesSnapshot } from '../../cluster/rules/snapshot.ts';
import type { MasterSuccessors } from '../../cluster/rules/successors.ts';
import { canStoreName, findPossibleWinner } from '../../master/rules/no-voting.ts';
import { Reason } from '../../problems/codes.ts';
import type { Problem } from '../../problems/problem.ts';
import { findAwaitedJob, listCandidates } from './decide.ts';
import { planSickMasterRequest } from './sick-master.ts';

type HostFaultFacts = Pick<NodesSnapshot, 'cluster' | 'ssconf' | 'nowMs'> &
  Partial<Pick<NodesSnapshot, 'ganeti' | 'peers'>>;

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
  facts: HostFaultFacts,
  successors: MasterSuccessors | null,
): readonly Problem[] {
  const problems: Problem[] = [];

  for (const { node, pacemaker } of facts.cluster.states) {
    const directory = findUnwritableDirectory(pacemaker);
    if (directory === undefined) continue;

    const text = `${node}: No file can be written below ${directory}; this node cannot work as master.`;
    problems.push({ code: Reason.diskUnwritable, node, cause: directory, text, isPublic: true });
  }

  const request = planSickMasterRequest(facts);
  const succession = { ...facts, successors, jobs: facts.ganeti?.jobs };
  const candidates = request && listCandidates(succession, request);
  const explain = (why: string): Problem => explainBlockedMasterHandover(facts.ssconf.masterNode, why);
  if (candidates !== undefined && 'kind' in candidates && candidates.kind === 'refuse') {
    return [...problems, explain(candidates.text)];
  }

  const wait = request && findAwaitedJob(succession, request);
  if (wait !== undefined) problems.push(explain(wait));
  return [...problems, ...predictLostVote(facts, successors)];
}

/**
 * Warns if the failover of the master would be refused, because nodes with an unwritable disk would keep
 * voting for the dead master.
 * Scenario: `a-full-disk-of-a-voter-ends-the-protection-on-the-master`.
 */
function predictLostVote(
  { cluster, ssconf, peers }: HostFaultFacts,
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
