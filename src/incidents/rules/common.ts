// Assesses what the nodes report: which faults are confirmed, and which ones most nodes have.

import type { RepairNode } from '../../repair/facts.ts';
import { type FaultReport, readIncidentTags } from '../../state/incident-tags.ts';

/** The last answers of the nodes. Key: name of the node. A node that has not answered yet is missing. */
export interface NodeAnswers {
  readonly reports: ReadonlyMap<string, readonly FaultReport[]>;
  /** What is wrong with the diagnose scripts of a node. Then a fault that it does not report may still exist. */
  readonly problems: ReadonlyMap<string, readonly string[]>;
  /** The scripts that have looked, and found no fault. */
  readonly healthy?: ReadonlyMap<string, readonly string[]>;
}

export type Fault = Omit<FaultReport, 'isConfirmed'>;

/** One answer of a node about its faults. */
export interface ReportedFaults {
  readonly kind: 'answered';
  readonly reports: readonly Fault[];
  readonly problems: readonly string[];
  readonly healthy: readonly string[];
}

/** Returns the faults of a node after one more answer. A fault is confirmed when it is reported again, and has lasted. */
export function mergeReports(
  before: readonly FaultReport[],
  read: ReportedFaults,
  tags: RepairNode['tags'],
  hasLasted: (fault: Fault) => boolean,
): readonly FaultReport[] {
  const tagged = readIncidentTags(tags).map(({ uuid }) => uuid);
  const current = read.reports.map((report) => {
    const isKnown = before.some(({ uuid }) => uuid === report.uuid);
    return { ...report, isConfirmed: isKnown && hasLasted(report) && !tagged.includes(report.uuid) };
  });
  // A script that failed says nothing about a fault that it reported before.
  const old = read.problems.length === 0 ? [] : before;
  const missing = old.filter(({ uuid }) => current.every((report) => report.uuid !== uuid));
  return [...current, ...missing];
}

/** Its cause is outside the nodes, so no instance would be better off on another node. */
export interface CommonFault {
  readonly script: string;
  readonly reporting: readonly string[];
  /** Nodes on which this script has given no answer. A dead mount may be the reason. */
  readonly doubtful: readonly string[];
  /** The nodes that must not be emptied because of it. */
  readonly held: readonly string[];
}

/**
 * Returns the faults that more than half of the nodes have or may have. Each node group counts, too. The same
 * script reports the same fault, whatever it asks for. `nodes`: those that are asked.
 * Scenario: `nothing-moves-if-most-nodes-report-the-same`.
 */
export function findCommonFaults(nodes: readonly RepairNode[], answers: NodeAnswers): readonly CommonFault[] {
  const scriptsOf = (node: string): readonly string[] =>
    (answers.reports.get(node) ?? []).flatMap(({ script, action }) =>
      action === 'live-repair' ? [] : [script],
    );
  const isDoubtful = (node: string, script: string): boolean =>
    (answers.problems.get(node) ?? []).length > 0 && answers.healthy?.get(node)?.includes(script) !== true;
  return [nodes, ...Map.groupBy(nodes, ({ group }) => group).values()].flatMap((scope) => {
    const names = scope.map(({ name }) => name);
    const isMost = (count: number): boolean => count > 1 && 2 * count > names.length;
    return [...new Set(names.flatMap(scriptsOf))].flatMap((script) => {
      const reporting = names.filter((node) => scriptsOf(node).includes(script));
      // Other faults wait as well: their instances would move to nodes that have this one.
      if (isMost(reporting.length)) return [{ script, reporting, doubtful: [], held: names }];
      const doubtful = names.filter((node) => !reporting.includes(node) && isDoubtful(node, script));
      return isMost(reporting.length + doubtful.length)
        ? [{ script, reporting, doubtful, held: reporting }]
        : [];
    });
  });
}
