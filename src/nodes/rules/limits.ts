// The offline limit: how many nodes may be marked offline, and the cooldown after a mass failure.

import { OFFLINE_LIMIT_WINDOW_MS, type OfflineLimit } from '../../cluster/rules/pass-settings.ts';
import type { EntryOf, LogEntry, LogEvent } from '../../state/event-log.ts';

/** A node that was marked offline, and when, in milliseconds since the epoch. */
export interface OfflineEvent {
  readonly node: string;
  readonly atMs: number;
}

/**
 * Returns how many nodes may be marked offline within the window. Without a limit: fewer than half of them, but at
 * least one. A fraction is rounded down, but allows at least one node unless it is 0. A count of 0 allows none.
 */
export function offlineSlots(limit: OfflineLimit | undefined, nodeCount: number): number {
  if (limit === undefined) return Math.max(1, Math.ceil(nodeCount / 2) - 1);
  if (limit.kind === 'count') return limit.count;
  if (limit.numerator === 0) return 0;
  return Math.max(1, Math.floor((nodeCount * limit.numerator) / limit.denominator));
}

/**
 * Returns the nodes that use a slot: marked within the window, and still offline or about to be. If an administrator
 * sets a node online again, its slot is free. Entries in the future also count, because a clock that was set back
 * must not lift the limit.
 */
export function usedSlots(
  recent: readonly OfflineEvent[],
  stillOffline: ReadonlySet<string>,
  nowMs: number,
): readonly string[] {
  const inWindow = recent.filter(
    ({ node, atMs }) => nowMs - atMs < OFFLINE_LIMIT_WINDOW_MS && stillOffline.has(node),
  );
  return [...new Set(inWindow.map(({ node }) => node))].sort();
}

/**
 * More nodes failed than the offline limit allows. They probably have a common cause, and another node may look
 * failed for the same reason. No further node is marked offline until it is over and the cooldown has passed.
 */
export type MassFailure =
  | { readonly kind: 'none' }
  | { readonly kind: 'on' }
  /** `atMs`: when a pass first found enough free slots again. */
  | { readonly kind: 'over'; readonly atMs: number };

export const NO_MASS_FAILURE: MassFailure = { kind: 'none' };

/**
 * Returns when slots may be used again: a time, `unknown` during a mass failure, or undefined if nothing blocks them.
 * If the clock was set back, `atMs` may lie in the future. Its distance to now is used, otherwise the cooldown would
 * last until that time.
 * Scenario: `after-a-mass-failure-the-next-node-waits-for-the-cooldown`.
 */
export function cooldownEnd(
  massFailure: MassFailure,
  cooldownMs: number,
  nowMs: number,
): number | 'unknown' | undefined {
  if (cooldownMs === 0 || massFailure.kind === 'none') return undefined;
  if (massFailure.kind === 'on') return 'unknown';
  return Math.abs(nowMs - massFailure.atMs) < cooldownMs ? massFailure.atMs + cooldownMs : undefined;
}

/** The part of a decision about a node that matters here. */
type Decision =
  | { readonly kind: 'blocked'; readonly node: string; readonly rule: string }
  | { readonly kind: 'offline' | 'nothing' };

/**
 * Returns the state after a pass with these decisions. A mass failure starts only if all slots were in use before the
 * pass (`isLimitReached`). Until then the allowed nodes must still be marked, even if a job failed or luxid did
 * not answer.
 */
export function nextMassFailure(
  before: MassFailure,
  decisions: readonly Decision[],
  isLimitReached: boolean,
  nowMs: number,
): MassFailure {
  const isAnyBlockedBy = (rules: readonly string[]): boolean =>
    decisions.some((decision) => decision.kind === 'blocked' && rules.includes(decision.rule));
  // These nodes are blocked for another reason, so it is not known how many would be marked offline.
  if (isAnyBlockedBy(['pause', 'pause-unknown', 'no-quorum'])) return before;
  if (isAnyBlockedBy(['limit'])) return before.kind === 'on' || isLimitReached ? { kind: 'on' } : before;
  return before.kind === 'on' ? { kind: 'over', atMs: nowMs } : before;
}

/**
 * An ongoing mass failure is logged again after this time. Otherwise it would disappear from the part of the event
 * log that a pass reads.
 */
const LOG_AGAIN_MS = 3_600_000;

export function massFailureIn(entries: readonly LogEntry[]): MassFailure {
  const last = lastMassFailureEntry(entries);
  if (last === undefined) return NO_MASS_FAILURE;
  return last.state === 'on' ? { kind: 'on' } : { kind: 'over', atMs: last.at };
}

/**
 * Returns the event if a mass failure starts, continues or is over. Log it after the jobs of a pass were submitted,
 * because a new mass failure must not stop them.
 */
export function findMassFailureEvent(
  decisions: readonly Decision[],
  isLimitReached: boolean,
  nowMs: number,
  entries: readonly LogEntry[],
): LogEvent | undefined {
  const before = massFailureIn(entries);
  const after = nextMassFailure(before, decisions, isLimitReached, nowMs);
  if (after.kind === 'none') return undefined;
  const loggedMs = lastMassFailureEntry(entries)?.at ?? nowMs;
  if (after.kind === before.kind && (after.kind === 'over' || Math.abs(nowMs - loggedMs) < LOG_AGAIN_MS)) {
    return undefined;
  }
  const blocked = decisions.flatMap((decision) =>
    decision.kind === 'blocked' && decision.rule === 'limit' ? [decision.node] : [],
  );
  return { event: 'mass-failure', state: after.kind, blocked };
}

function lastMassFailureEntry(entries: readonly LogEntry[]): EntryOf<'mass-failure'> | undefined {
  return entries.findLast((entry) => entry.event === 'mass-failure');
}
