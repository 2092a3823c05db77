// Assesses what the nodes report: which faults are confirmed, and which ones most nodes have.

import type { RepairNode } from '../../repair/facts.ts';
import { type FaultReport, readIncidentTags } from '../../state/incident-tags.ts';

/** The last answer of each node about its faults, by node name. Nodes that have not answered are missing. */
export interface NodeDiagnoses {
  readonly reports: ReadonlyMap<string, readonly FaultReport[]>;
  /**
   * The errors of each node's diagnose scripts. A node with errors may have faults that it does not report.
   */
  readonly problems: ReadonlyMap<string, readonly string[]>;
  /** The scripts of each node that have run their check, and found no fault. */
  readonly healthy?: ReadonlyMap<string, readonly string[]>;
}

/** A fault as one diagnosis reports it, regardless of how long it has lasted. */
export type Fault = Omit<FaultReport, 'isConfirmed'>;

/** One answer of a node about its faults. */
export interface ReportedFaults {
  readonly kind: 'answered';
  readonly reports: readonly Fault[];
  readonly problems: readonly string[];
  readonly healthy: readonly string[];
}

/**
 * Merges a node's latest diagnosis into its known faults.
 *
 * Sets `isConfirmed` on each fault that is ready to start an incident. Such a fault was reported before, and
 * is old enough according to `hasLasted`.
 */
export function mergeFaultReports(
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

  // If any diagnose script has failed, keep the earlier faults, because their absence from this answer does
  // not show that they are fixed.
  const old = read.problems.length === 0 ? [] : before;
  const missing = old.filter(({ uuid }) => current.every((report) => report.uuid !== uuid));
  return [...current, ...missing];
}

/** A fault that most nodes share. Its cause lies outside the nodes, so moving instances would not help. */
export interface FaultReportedByMostNodes {
  readonly script: string;
  readonly reporting: readonly string[];
  /**
   * The nodes that may have the fault too, because their diagnosis has failed, for example by hanging on the
   * same dead mount.
   */
  readonly doubtful: readonly string[];
  /** The nodes that must not be evacuated while this fault lasts. */
  readonly held: readonly string[];
}

/**
 * Returns the faults that affect more than half of the polled nodes, in the cluster or in one node group.
 *
 * Two nodes have the same fault if the same diagnose script reports it. A node whose diagnosis has failed may
 * count as affected too.
 * Scenario: `nothing-moves-if-most-nodes-report-the-same`.
 */
export function findFaultsOnMostNodes(
  nodes: readonly RepairNode[],
  answers: NodeDiagnoses,
): readonly FaultReportedByMostNodes[] {
  const groups = Map.groupBy(nodes, ({ group }) => group).values();
  return [nodes, ...groups].flatMap((scope) => findMajorityFaults(scope, answers));
}

function findMajorityFaults(
  nodes: readonly RepairNode[],
  answers: NodeDiagnoses,
): readonly FaultReportedByMostNodes[] {
  const names = nodes.map(({ name }) => name);
  const isMajority = (count: number): boolean => count > 1 && 2 * count > names.length;
  const scripts = new Set(names.flatMap((node) => listEvacuatingScripts(node, answers)));

  const faults: FaultReportedByMostNodes[] = [];
  for (const script of scripts) {
    const reporting = names.filter((node) => listEvacuatingScripts(node, answers).includes(script));
    const doubtful = names.filter((node) => !reporting.includes(node) && mayHideFault(node, script, answers));

    if (isMajority(reporting.length)) {
      // Block the evacuation of all these nodes, even for unrelated faults, because the instances would move
      // to nodes that have the shared fault.
      faults.push({ script, reporting, doubtful: [], held: names });
    } else if (isMajority(reporting.length + doubtful.length)) {
      faults.push({ script, reporting, doubtful, held: reporting });
    }
  }
  return faults;
}

/** Returns the node's scripts that report a fault for which instances have to move. */
function listEvacuatingScripts(node: string, answers: NodeDiagnoses): readonly string[] {
  const reports = answers.reports.get(node) ?? [];
  return reports.filter(({ action }) => action !== 'live-repair').map(({ script }) => script);
}

/** Whether a failed diagnosis leaves open if the node has the fault that `script` checks for. */
function mayHideFault(node: string, script: string, answers: NodeDiagnoses): boolean {
  const problems = answers.problems.get(node) ?? [];
  return problems.length > 0 && answers.healthy?.get(node)?.includes(script) !== true;
}
