// Which pauses and lifted limits have expired.

import { liftedLimitProperty, type Overrides, pauseProperty } from '../../permissions/rules/overrides.ts';
import type { OfflineDecision } from './offline.ts';

/**
 * An expired pause is kept for this time. Otherwise a master with a fast clock could delete a pause that is still
 * active.
 */
const KEEP_PAUSE_MS = 3_600_000;

/**
 * Returns the names of the cluster properties to delete. A lifted limit also ends once its node is offline or a member
 * again. It is for one failure only.
 */
export function findExpiredOverrides(
  overrides: Overrides,
  decisions: readonly OfflineDecision[],
  nowMs: number,
): readonly string[] {
  if (overrides.kind === 'unknown') return [];
  const settled = new Set(decisions.flatMap((decision) => (isDone(decision) ? [decision.node] : [])));
  return [
    ...overrides.pauses
      .filter(({ untilMs }) => untilMs !== undefined && untilMs + KEEP_PAUSE_MS < nowMs)
      .map(({ id }) => pauseProperty(id)),
    ...overrides.releases
      .filter(({ node, untilMs }) => untilMs <= nowMs || settled.has(node))
      .map(({ node }) => liftedLimitProperty(node)),
  ];
}

function isDone(decision: OfflineDecision): boolean {
  return decision.kind === 'nothing' && (decision.rule === 'member' || decision.rule === 'already-offline');
}
