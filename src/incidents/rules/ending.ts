// Decides what changes when an administrator ends the incidents of a node.

import { type Failure, failure } from '../../env/attempt.ts';
import type { GanetiNode } from '../../ganeti/queries.ts';
import {
  describeFault,
  findObsoleteTags,
  isLiveRepairId,
  readIncidentTags,
} from '../../state/incident-tags.ts';
import { isInMaintenance, wasDrainedTag } from '../../state/maintenance-tags.ts';
import type { ReportedFaults } from './common.ts';

export interface IncidentEnding {
  readonly kind: 'end';
  /** Tags of the node. */
  readonly remove: readonly string[];
  /** How the node gets back into service. */
  readonly next: 'readmit' | 'undrain' | 'nothing';
  /** Instances may have left it. */
  readonly wasEvacuated: boolean;
}

type Node = Pick<GanetiNode, 'name' | 'tags' | 'offline' | 'drained'>;

/** `gnt-ha readmit --retry`: without its tag, a fault that the node still reports is handled again. */
export function planRetry({ name, tags, offline }: Node): IncidentEnding | Failure {
  const incidents = readIncidentTags(tags);
  if (incidents.length === 0) return failure(`${name} has no incident to end. See: gnt-ha incidents`);
  // Nobody asks an offline node, so a repair command that died with it would be pending for ever.
  const open = offline ? undefined : incidents.find(({ status }) => status === 'pending');
  if (open !== undefined) {
    return failure(
      `The reaction to the fault of ${name} still runs. To stop it: gnt-ha incidents cancel ${open.uuid.slice(0, 8)}`,
    );
  }
  return {
    kind: 'end',
    remove: [...incidents, ...findObsoleteTags(tags)].map(({ tag }) => tag),
    next: 'nothing',
    wasEvacuated: incidents.some(({ uuid }) => !isLiveRepairId(uuid)),
  };
}

/**
 * `gnt-ha readmit`. `answer`: what the scripts of the node say now. Only they can call it repaired: with its fault
 * it would get instances, and be emptied again. A fault that an administrator has cancelled stays ignored.
 * Scenario: `an-incident-ends-only-when-its-node-no-longer-reports-the-fault`.
 */
export function planDone(node: Node, answer: ReportedFaults | Failure): IncidentEnding | Failure {
  const { name, tags, offline, drained } = node;
  const all = planRetry(node);
  if (all.kind === 'failed') return all;
  const unknown = (why: string): Failure => failure(`It is not known whether ${name} is healthy: ${why}`);
  if (answer.kind === 'failed') return unknown(`${answer.message}. If it is off, switch it on.`);
  const ignored = readIncidentTags(tags).filter(
    ({ status, uuid }) => status === 'canceled' && answer.reports.some((report) => report.uuid === uuid),
  );
  const fault = answer.reports.find((report) => !ignored.some(({ uuid }) => uuid === report.uuid));
  if (fault !== undefined) {
    const again = offline ? '' : ` To react to it again: gnt-ha readmit --retry ${name} #`;
    return failure(
      `${name} still reports a fault (${describeFault(fault)}). Repair it first.${again} To ignore it: gnt-ha incidents cancel ${fault.uuid.slice(0, 8)}`,
    );
  }
  if (answer.problems.length > 0) return unknown(answer.problems.join(' '));
  const isUndrained = drained && all.wasEvacuated && !isInMaintenance(tags);
  // The evacuation drained the node before its maintenance began, so that drain ends with the maintenance.
  const marks = all.wasEvacuated && tags?.includes(wasDrainedTag) ? [wasDrainedTag] : [];
  return {
    ...all,
    remove: [...all.remove, ...marks].filter((tag) => !ignored.some((incident) => incident.tag === tag)),
    next: offline ? 'readmit' : isUndrained ? 'undrain' : 'nothing',
  };
}
