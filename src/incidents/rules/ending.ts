// Decides what changes when an administrator ends the incidents of a node.

import { type Failure, failure } from '../../env/attempt.ts';
import { shell } from '../../env/quote.ts';
import type { GanetiNode } from '../../ganeti/queries.ts';
import { advise, formatWithRemedy } from '../../problems/remedy.ts';
import {
  describeFault,
  findObsoleteIncidentTags,
  isLiveRepairId,
  readIncidentTags,
} from '../../state/incident-tags.ts';
import { isInMaintenance, WAS_DRAINED_TAG } from '../../state/maintenance-tags.ts';
import type { ReportedFaults } from './faults.ts';

/** The changes that close the incidents of a node. */
export interface IncidentClosurePlan {
  readonly kind: 'end';
  /** The tags to remove from the node. */
  readonly remove: readonly string[];
  /** How the node gets back into service. */
  readonly next: 'readmit' | 'undrain' | 'nothing';
  /** Whether an incident may have moved instances off the node. */
  readonly wasEvacuated: boolean;
}

type Node = Pick<GanetiNode, 'name' | 'tags' | 'offline' | 'drained'>;

/**
 * Plans `gnt-ha readmit --retry`, which removes the node's incident tags. If the node still reports a fault,
 * a new incident then starts.
 */
export function planIncidentRetry({ name, tags, offline }: Node): IncidentClosurePlan | Failure {
  const incidents = readIncidentTags(tags);
  if (incidents.length === 0) {
    return failure(formatWithRemedy(`${name} has no incident to end`, advise('See', 'gnt-ha incidents')));
  }

  // Refuse while an incident is still being handled, unless the node is offline. Offline nodes are not
  // polled, so their incident would stay pending forever.
  const open = offline ? undefined : incidents.find(({ status }) => status === 'pending');
  if (open !== undefined) {
    return failure(
      formatWithRemedy(
        `The reaction to the fault of ${name} still runs`,
        advise('To stop it', shell`gnt-ha incidents cancel ${open.uuid.slice(0, 8)}`),
      ),
    );
  }

  return {
    kind: 'end',
    remove: [...incidents, ...findObsoleteIncidentTags(tags)].map(({ tag }) => tag),
    next: 'nothing',
    wasEvacuated: incidents.some(({ uuid }) => !isLiveRepairId(uuid)),
  };
}

/**
 * Plans how `gnt-ha readmit` closes the incidents of a repaired node.
 *
 * Fails if the node still reports a fault, because it would get instances only to be evacuated again. Ignores
 * faults whose incident an administrator has cancelled.
 * Scenario: `an-incident-ends-only-when-its-node-no-longer-reports-the-fault`.
 *
 * @param answer What the node's diagnose scripts report now.
 */
export function planIncidentClosure(
  node: Node,
  answer: ReportedFaults | Failure,
): IncidentClosurePlan | Failure {
  const { name, tags, offline, drained } = node;
  const ending = planIncidentRetry(node);
  if (ending.kind === 'failed') return ending;

  const unknown = (why: string): Failure => failure(`It is not known whether ${name} is healthy: ${why}`);
  if (answer.kind === 'failed') return unknown(`${answer.message}. If it is off, switch it on.`);

  const ignored = readIncidentTags(tags).filter(
    ({ status, uuid }) => status === 'canceled' && answer.reports.some((report) => report.uuid === uuid),
  );
  const fault = answer.reports.find((report) => !ignored.some(({ uuid }) => uuid === report.uuid));
  if (fault !== undefined) {
    const retry = offline ? [] : advise('To react to it again', shell`gnt-ha readmit --retry ${name}`);
    const ignore = advise('To ignore it', shell`gnt-ha incidents cancel ${fault.uuid.slice(0, 8)}`);
    const text = `${name} still reports a fault (${describeFault(fault)}). Repair it first.`;
    return failure(formatWithRemedy(text, [...retry, ...ignore]));
  }
  if (answer.problems.length > 0) return unknown(answer.problems.join(' '));

  // `WAS_DRAINED_TAG` means "leave this node drained when its maintenance ends". Remove that tag if the node
  // was drained for the fault that is now repaired.
  const drainTags = ending.wasEvacuated && tags?.includes(WAS_DRAINED_TAG) ? [WAS_DRAINED_TAG] : [];
  const ignoredTags = ignored.map(({ tag }) => tag);
  const remove = [...ending.remove, ...drainTags].filter((tag) => !ignoredTags.includes(tag));
  if (offline) return { ...ending, remove, next: 'readmit' };

  const needsUndrain = drained && ending.wasEvacuated && !isInMaintenance(tags);
  return { ...ending, remove, next: needsUndrain ? 'undrain' : 'nothing' };
}
