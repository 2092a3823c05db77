// Merges the problems that the resource agents of all nodes have reported with those found in the current
// cluster state.

import { findNode } from '../../cluster/rules/node.ts';
import { isInMaintenanceMode, type NodesSnapshot } from '../../cluster/rules/snapshot.ts';
import { Reason, type ReasonCode } from '../../problems/codes.ts';
import type { Problem } from '../../problems/problem.ts';
import { createReasonCodeFilter } from '../../problems/reasons.ts';
import { advise } from '../../problems/remedy.ts';
import { type ProblemFileContent, toProblemKey } from '../../state/problems.ts';

/** Names the reporting node in a problem that has no node, because its text only says "this node". */
export function labelProblemWithReportingNode(problem: Problem, node: string): Problem {
  if (problem.node !== undefined) return problem;

  // Problems with an equal `cause` are merged for display, so the same text from several nodes is shown only
  // once.
  return { ...problem, node, text: `${node}: ${problem.text}`, cause: `own: ${problem.text}` };
}

/**
 * The problem reports stored on this host, and the cluster state needed to tell which of them still apply.
 */
export interface AgentProblemReportFacts {
  readonly snapshot: NodesSnapshot;
  /** Ganeti's name of this host. */
  readonly me: string;
  readonly publications: readonly ProblemFileContent[];
  readonly mastersAgree: boolean | null;
}

/**
 * How long a failed action of a resource agent, such as a start, is shown as a problem. The limit applies
 * only while Pacemaker and Ganeti agree on the master.
 */
const FAILED_ACTION_MS = 180_000;

/**
 * Returns the nodes that must report their problems to the master: the members that are online in Ganeti and
 * that Pacemaker monitors.
 */
function listMonitored({ cluster, ssconf }: NodesSnapshot): readonly string[] {
  if (isInMaintenanceMode(cluster)) return [];

  return cluster.states
    .filter(({ state, pacemaker }) => state === 'member' && !pacemaker?.maintenance)
    .map(({ node }) => node)
    .filter((node) => !ssconf.offlineNodes.includes(node));
}

/** Returns the problems published by this host's agents and, on the master, by those of the monitored nodes. */
export function listProblemsReportedByAgents(facts: AgentProblemReportFacts): readonly Problem[] {
  const { snapshot, me, publications, mastersAgree } = facts;
  const monitored = new Set(snapshot.onMaster ? listMonitored(snapshot).map((node) => `node-${node}`) : []);

  const published: Problem[] = [];
  for (const { source, problems } of publications) {
    if (source.startsWith('own-')) {
      published.push(...problems.map((problem) => labelProblemWithReportingNode(problem, me)));
    } else if (monitored.has(source)) {
      published.push(...problems.map((problem) => explainStandby(problem, snapshot)));
    }
  }

  // Two agents of a node, or two parts of one agent, may have found the same problem. The first one is kept.
  const current = new Map<string, Problem>();
  for (const problem of published) {
    const ageMs = Math.abs(snapshot.nowMs - (problem.sinceMs ?? 0));
    const isPast =
      createReasonCodeFilter('action')(problem) && mastersAgree === true && ageMs > FAILED_ACTION_MS;
    if (!isPast && !current.has(toProblemKey(problem))) current.set(toProblemKey(problem), problem);
  }

  return [...current.values()];
}

/**
 * Rewords the problem "the monitor is not running" to name Pacemaker's standby as its cause, if the node is
 * in standby. The maintenance daemon, which reports the problem, does not know about the standby.
 */
function explainStandby(problem: Problem, { cluster }: NodesSnapshot): Problem {
  const isStandby = findNode(cluster, problem.node ?? '').pacemaker?.standby === true;
  if (problem.code !== Reason.monitorNotRunning || !isStandby) return problem;

  const text = `${problem.node} is in Pacemaker's standby, so no monitor runs there, and its problems are not known.`;
  return { ...problem, text, cause: 'standby', remedy: advise('To end the standby, run', 'gnt-ha resume') };
}

/** Returns the monitored nodes from which the master has no recent report. On other nodes the list is empty. */
export function listNodesWithoutHealthReport({
  snapshot,
  publications,
}: AgentProblemReportFacts): readonly string[] {
  if (!snapshot.onMaster) return [];

  const sources = new Set(publications.map(({ source }) => source));
  return listMonitored(snapshot).filter((node) => !sources.has(`node-${node}`));
}

/**
 * The problem codes that can be mere consequences of another problem, each with the codes of its possible
 * causes.
 */
const CAUSES: Readonly<Partial<Record<ReasonCode, readonly ReasonCode[]>>> = {
  [Reason.monitorNotRunning]: [Reason.noQuorum, Reason.nodeInMaintenance],
  [Reason.repairNodeMayBeUp]: [Reason.nodeNotFenced],
  [Reason.maintdNotRunning]: [Reason.noQuorum, Reason.noMaster],
  [Reason.diagnosisFailed]: [Reason.nodedSilent],
};

function isConsequenceOf(problem: Problem, cause: Problem): boolean {
  const mayShareNode = problem.node === undefined || cause.node === undefined || problem.node === cause.node;
  return mayShareNode && CAUSES[problem.code]?.includes(cause.code) === true;
}

/**
 * Removes duplicate problems, and those that are only consequences of another one.
 *
 * @param overdue The instances that have waited too long for their repair. Their problems stay, whatever the
 *   cause.
 */
export function dropRedundantProblems(
  problems: readonly Problem[],
  overdue: ReadonlySet<string>,
): readonly Problem[] {
  const kept = new Map<string, Problem>();

  for (const problem of problems) {
    const isOverdue = problem.instances?.some((instance) => overdue.has(instance)) === true;
    const isRedundant = !isOverdue && problems.some((cause) => isConsequenceOf(problem, cause));
    if (!isRedundant) kept.set(`${problem.code} ${problem.text}`, problem);
  }

  return [...kept.values()];
}
