// Finds an administrator's expired overrides: pauses of ganeti-ha, and exemptions of nodes from the offline
// limit.

import {
  type AdminOverrides,
  toOfflineLimitLiftPropertyName,
  toPausePropertyName,
} from '../../permissions/rules/overrides.ts';
import type { OfflineDecision } from './offline.ts';

/** How long an expired pause is kept, so that a master with a fast clock does not delete an active one. */
const KEEP_PAUSE_MS = 3_600_000;

/**
 * Returns the names of the Pacemaker properties that store an expired pause of ganeti-ha, or a node's expired
 * exemption from the offline limit. An exemption covers one failure only, so it also ends once its node is
 * marked offline or has rejoined.
 */
export function findExpiredOverrideProperties(
  answer: AdminOverrides,
  decisions: readonly OfflineDecision[],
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

function isMemberOrOffline(decision: OfflineDecision): boolean {
  return decision.kind === 'nothing' && (decision.rule === 'member' || decision.rule === 'already-offline');
}
