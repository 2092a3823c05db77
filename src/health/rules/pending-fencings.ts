// Reports the fencings that no failure of a node explains, such as that of a member on which a stop has failed.

import { ganetiNameOf } from '../../cluster/rules/node.ts';
import { hasQuorum, isFencingOn, type NodesSnapshot } from '../../cluster/rules/snapshot.ts';
import { formatTruncatedList } from '../../env/format.ts';
import type { ResourcePlacement } from '../../pacemaker/cib.ts';
import type { FenceEvent } from '../../pacemaker/crm-mon.ts';
import { Reason } from '../../problems/codes.ts';
import type { Problem } from '../../problems/problem.ts';
import { FENCING_REHEARSAL_TAG } from '../../state/maintenance-tags.ts';

/**
 * Returns a problem for each node of Pacemaker that waits to be fenced, unless that is already reported or part
 * of a rehearsal.
 * Scenario: `status-names-the-pending-fencing-of-a-member`.
 */
export function listPendingFencings(
  { cluster, ganeti }: NodesSnapshot,
  placement: ResourcePlacement | undefined,
  reported: readonly Problem[],
): readonly Problem[] {
  if (cluster.answer.kind !== 'ok' || !hasQuorum(cluster)) return [];

  const { nodes, fenceEvents } = cluster.answer.value;
  const pending = fenceEvents.filter(({ status }) => status === 'pending');
  const problems: Problem[] = [];

  for (const { name, online, unclean } of nodes) {
    const request = pending.find(({ target }) => target === name);
    const isUncleanMember = online && unclean && isFencingOn(cluster);
    if (request === undefined && !isUncleanMember) continue;

    const node = ganetiNameOf(cluster, name) ?? name;
    const isReported = reported.some(
      (problem) => problem.node === node && problem.code === Reason.nodeNotFenced,
    );
    const isRehearsal = ganeti?.nodes
      .find((entry) => entry.name === node)
      ?.tags?.includes(FENCING_REHEARSAL_TAG);
    if (isReported || isRehearsal) continue;

    const text = `The fencing of ${node} is pending, because ${explainFencing(name, request, placement)}.`;
    problems.push({ code: Reason.fencingPending, node, text });
  }
  return problems;
}

function explainFencing(
  name: string,
  request: FenceEvent | undefined,
  placement: ResourcePlacement | undefined,
): string {
  const resources = (placement?.failedStops ?? [])
    .filter(({ node }) => node === name)
    .map(({ resource }) => resource);
  if (resources.length > 0) return `the stop of ${formatTruncatedList(resources)} has failed there`;

  return request === undefined
    ? 'Pacemaker considers it unclean'
    : `a program on ${request.origin} has asked for it`;
}
