// Finds an administrator's expired overrides: pauses of ganeti-ha, and exemptions of nodes from the offline
// limit.

import {
  type AdminOverrides,
  toOfflineLimitLiftPropertyName,
  toPausePropertyName,
} from '../../permissions/rules/overrides.ts';
import type { MarkOfflineDecision } from './offline.ts';

/** How long an expired pause is kept, so that a master with a fast clock does not delete an active one. */
const KEEP_PAUSE_MS = 3_600_000;

/**
 * Returns the names of the Pacemaker properties whose override has expired. There are two kinds:
 * - A pause of ganeti-ha.
 * - A node's exemption from the limit on offline nodes. It covers one failure, so it also expires when the
 *   node is marked offline or rejoins.
 */
export function findExpiredOverrideProperties(
  answer: AdminOverrides,
  decisions: readonly MarkOfflineDecision[],
  nowMs: number,
): readonly string[] {
  if (answer.kind === 'unknown') return [];
  const overrides = answer.value;

  const expiredPauses = overrides.pauses
    .filter(({ untilMs }) => untilMs !== undefined && untilMs + KEEP_PAUSE_MS < nowMs)
    .map(({ id }) => toPausePropertyName(id));

  const settled = new Set(decisions.filter(isMemberOrOffline).map(({ node }) => node));
  const expiredLifts = overrides.liftedLimits
    .filter(({ node, untilMs }) => untilMs <= nowMs || settled.has(node))
    .map(({ node }) => toOfflineLimitLiftPropertyName(node));

  return [...expiredPauses, ...expiredLifts];
}

function isMemberOrOffline(decision: MarkOfflineDecision): boolean {
  return decision.kind === 'nothing' && (decision.rule === 'member' || decision.rule === 'already-offline');
}
