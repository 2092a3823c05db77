// Joins the problems that others have published with those of a fresh snapshot.

import { findNode } from '../../cluster/rules/node.ts';
import { isInMaintenanceMode, type NodesSnapshot } from '../../cluster/rules/snapshot.ts';
import { Reason, type ReasonCode } from '../../problems/codes.ts';
import type { Problem } from '../../problems/problem.ts';
import { is } from '../../problems/reasons.ts';
import { advise } from '../../problems/remedy.ts';
import { keyOf, type Publication } from '../../state/problems.ts';

/** A node's own problem says "this node". So it gets that node as its subject, and the name in front. */
export function addOrigin(problem: Problem, node: string): Problem {
  if (problem.node !== undefined) return problem;
  return { ...problem, node, text: `${node}: ${problem.text}`, cause: problem.cause ?? problem.text };
}

export interface PublishedFacts {
  readonly snapshot: NodesSnapshot;
  /** Ganeti's name of this host. */
  readonly me: string;
  readonly publications: readonly Publication[];
  readonly mastersAgree: boolean | null;
}

/** While another node has the master role, a failure to take it is only news. */
const FAILED_ACTION_MS = 180_000;

/** The nodes whose word is needed: each member that is online in Ganeti, and that Pacemaker monitors. */
function listMonitored({ cluster, ssconf }: NodesSnapshot): readonly string[] {
  if (isInMaintenanceMode(cluster)) return [];
  return cluster.states.flatMap(({ node, state, pacemaker }) =>
    state === 'member' && !ssconf.offlineNodes.includes(node) && !pacemaker?.maintenance ? [node] : [],
  );
}

/** What the agents of this host say, and on the master those of the other nodes. A node that is away says nothing. */
export function listPublished({
  snapshot,
  me,
  publications,
  mastersAgree,
}: PublishedFacts): readonly Problem[] {
  const asked = new Set(snapshot.onMaster ? listMonitored(snapshot).map((node) => `node-${node}`) : []);
  const isPast = (problem: Problem): boolean =>
    is('action')(problem) &&
    mastersAgree === true &&
    Math.abs(snapshot.nowMs - (problem.sinceMs ?? 0)) > FAILED_ACTION_MS;
  const all = publications.flatMap(({ source, problems }) => {
    if (source.startsWith('own-')) return problems.map((problem) => addOrigin(problem, me));
    return asked.has(source) ? problems.map((problem) => explainStandby(problem, snapshot)) : [];
  });
  // Two agents of a node, or two parts of one, may have found the same.
  const current = all.filter((problem) => !isPast(problem));
  return [...Map.groupBy(current, keyOf).values()].flatMap(([first]) => first ?? []);
}

/** The daemon only knows that a monitor does not run. The snapshot may show why. */
function explainStandby(problem: Problem, { cluster }: NodesSnapshot): Problem {
  const isStandby = findNode(cluster, problem.node ?? '').pacemaker?.standby === true;
  if (problem.code !== Reason.monitorNotRunning || !isStandby) return problem;
  const text = `${problem.node} is in Pacemaker's standby, so no monitor runs there, and its problems are not known.`;
  return { ...problem, text, cause: 'standby', remedy: advise('To end the standby, run', 'gnt-ha resume') };
}

/** The members that the master has not heard of lately. Nothing says that they are well. */
export function listSilent({ snapshot, publications }: PublishedFacts): readonly string[] {
  const sources = new Set(publications.map(({ source }) => source));
  return snapshot.onMaster ? listMonitored(snapshot).filter((node) => !sources.has(`node-${node}`)) : [];
}

/** The first code only follows from one of the others, unless the two problems are about different nodes. */
const CAUSES: Readonly<Partial<Record<ReasonCode, readonly ReasonCode[]>>> = {
  GNH381: [Reason.noQuorum, Reason.nodeInMaintenance],
  GNH402: [Reason.nodeNotFenced],
  GNH408: [Reason.noQuorum, Reason.noMaster],
  GNH421: [Reason.nodedSilent],
};

/** Tells each cause once. `overdue`: instances that have waited too long. They are a problem, whatever the cause. */
export function dropRepetitions(
  problems: readonly Problem[],
  overdue: ReadonlySet<string>,
): readonly Problem[] {
  const mayShareNode = (left: Problem, right: Problem): boolean =>
    left.node === undefined || right.node === undefined || left.node === right.node;
  const own = problems.filter(
    (problem) =>
      problem.instances?.some((instance) => overdue.has(instance)) ||
      !problems.some((cause) => CAUSES[problem.code]?.includes(cause.code) && mayShareNode(problem, cause)),
  );
  return [...new Map(own.map((problem) => [`${problem.code} ${problem.text}`, problem])).values()];
}
