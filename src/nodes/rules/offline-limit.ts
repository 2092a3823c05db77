// The offline limit: how many nodes may be marked offline, and the cooldown after a mass failure.

import { OFFLINE_LIMIT_WINDOW_MS, type OfflineNodeLimit } from '../../cluster/rules/pass-settings.ts';
import type { LogEntry, LogEntryOfKind, LogEvent } from '../../state/event-log.ts';

/** A node that was marked offline, and when, in milliseconds since the epoch. */
export interface NodeMarkedOfflineEvent {
  readonly node: string;
  readonly atMs: number;
}

/**
 * Returns how many nodes may be marked offline within `OFFLINE_LIMIT_WINDOW_MS`.
 *
 * The default is fewer than half of the nodes. A fraction is rounded down. The result is at least 1, unless
 * the limit is set to 0.
 */
export function countAllowedOfflineNodes(limit: OfflineNodeLimit | undefined, nodeCount: number): number {
  if (limit === undefined) return Math.max(1, Math.ceil(nodeCount / 2) - 1);
  if (limit.kind === 'count') return limit.count;
  if (limit.numerator === 0) return 0;
  return Math.max(1, Math.floor((nodeCount * limit.numerator) / limit.denominator));
}

/**
 * Returns the nodes in `stillOffline` that were marked offline within the last `OFFLINE_LIMIT_WINDOW_MS`.
 * These count against the limit on offline nodes.
 *
 * Times in the future count too, so that setting the clock back does not lift the limit.
 */
export function listRecentlyOfflinedNodes(
  recent: readonly NodeMarkedOfflineEvent[],
  stillOffline: ReadonlySet<string>,
  nowMs: number,
): readonly string[] {
  const inWindow = recent.filter(
    ({ node, atMs }) => nowMs - atMs < OFFLINE_LIMIT_WINDOW_MS && stillOffline.has(node),
  );
  return [...new Set(inWindow.map(({ node }) => node))].sort();
}

/**
 * The state of a mass failure, in which more nodes have failed than the offline limit allows. Such failures
 * probably have a common cause, which may also make a healthy node look failed. No further node is marked
 * offline until the mass failure is over and the cooldown has passed.
 */
export type MassNodeFailureState =
  | { readonly kind: 'none' }
  | { readonly kind: 'on' }
  /**
   * The mass failure has ended. `atMs` is when the failed nodes first fitted within the offline limit again.
   */
  | { readonly kind: 'over'; readonly atMs: number };

export const INITIAL_MASS_FAILURE_STATE: MassNodeFailureState = { kind: 'none' };

/**
 * Returns when the cooldown after a mass failure ends. The result is `unknown` while the mass failure lasts,
 * and undefined if no cooldown applies.
 * Scenario: `after-a-mass-failure-the-next-node-waits-for-the-cooldown`.
 */
export function findMassFailureCooldownEnd(
  massFailure: MassNodeFailureState,
  cooldownMs: number,
  nowMs: number,
): number | 'unknown' | undefined {
  if (cooldownMs === 0 || massFailure.kind === 'none') return undefined;
  if (massFailure.kind === 'on') return 'unknown';

  // After the clock was set back, `atMs` may lie in the future. The cooldown must not last until then.
  return Math.abs(nowMs - massFailure.atMs) < cooldownMs ? massFailure.atMs + cooldownMs : undefined;
}

/** The fields of an `MarkOfflineDecision` that are needed to detect a mass failure. */
type Decision =
  | { readonly kind: 'blocked'; readonly node: string; readonly rule: string }
  | { readonly kind: 'offline' | 'nothing' };

/**
 * Returns whether a mass failure begins, continues or ends. In a mass failure, more nodes have failed than
 * may be marked offline.
 *
 * @param isLimitReached Whether the allowed number of nodes is already marked offline. A mass failure must
 *   not begin earlier, because it would block those nodes too.
 */
export function advanceMassFailureState(
  before: MassNodeFailureState,
  decisions: readonly Decision[],
  isLimitReached: boolean,
  nowMs: number,
): MassNodeFailureState {
  const isAnyBlockedBy = (rules: readonly string[]): boolean =>
    decisions.some((decision) => decision.kind === 'blocked' && rules.includes(decision.rule));

  // Keep the previous state while ganeti-ha is paused or lacks quorum. The offline limit is not evaluated
  // then, so the decisions do not show whether it is exceeded.
  if (isAnyBlockedBy(['pause', 'pause-unknown', 'no-quorum'])) return before;

  if (isAnyBlockedBy(['limit'])) {
    return before.kind === 'on' || isLimitReached ? { kind: 'on' } : before;
  }
  return before.kind === 'on' ? { kind: 'over', atMs: nowMs } : before;
}

/**
 * How often an ongoing mass failure is logged again. Only the recent part of the event log is read, so a
 * single old entry would be forgotten.
 */
const LOG_AGAIN_MS = 3_600_000;

/** Returns the state of the mass failure according to the event log. */
export function readMassFailureState(entries: readonly LogEntry[]): MassNodeFailureState {
  const last = lastMassFailureEntry(entries);
  if (last === undefined) return INITIAL_MASS_FAILURE_STATE;
  return last.state === 'on' ? { kind: 'on' } : { kind: 'over', atMs: last.at };
}

/**
 * Returns the event to log if a mass failure starts, continues or ends.
 *
 * Once a mass failure is logged, no more nodes are marked offline. The caller must therefore first submit the
 * jobs for as many nodes as the limit allows.
 */
export function buildMassFailureLogEvent(
  decisions: readonly Decision[],
  isLimitReached: boolean,
  nowMs: number,
  entries: readonly LogEntry[],
): LogEvent | undefined {
  const before = readMassFailureState(entries);
  const after = advanceMassFailureState(before, decisions, isLimitReached, nowMs);
  if (after.kind === 'none') return undefined;

  const loggedMs = lastMassFailureEntry(entries)?.at ?? nowMs;
  const isLoggedRecently = Math.abs(nowMs - loggedMs) < LOG_AGAIN_MS;
  const isUnchanged = after.kind === before.kind;
  if (isUnchanged && (after.kind === 'over' || isLoggedRecently)) return undefined;

  const blocked: string[] = [];
  for (const decision of decisions) {
    if (decision.kind === 'blocked' && decision.rule === 'limit') blocked.push(decision.node);
  }
  return { event: 'mass-failure', state: after.kind, blocked };
}

function lastMassFailureEntry(entries: readonly LogEntry[]): LogEntryOfKind<'mass-failure'> | undefined {
  return entries.findLast((entry) => entry.event === 'mass-failure');
}
