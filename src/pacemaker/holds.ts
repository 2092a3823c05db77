// The record of a fencing that ganeti-ha holds back. Pacemaker's history shows such a fencing only as failed.

import type { Env } from '../env/env.ts';
import { readText } from '../env/process.ts';
import { CIB_FILE } from './cib.ts';

/** The reasons for holding a fencing back, each worded to follow "held back" in a message. */
export const HOLD_REASON_TEXTS = {
  pause: 'by a pause',
  answers: 'for a node that still answered',
  restart: 'just after a start of the cluster or a loss of quorum',
} as const;

export type HoldReason = keyof typeof HOLD_REASON_TEXTS;

/**
 * The record of a delayed fencing. It is stored as a cluster property, because another member may run the
 * next attempt.
 */
export interface FencingHold {
  /**
   * Whether the fencing is still `held`, the node has `returned`, or the hold is `over` and fencing went
   * ahead.
   */
  readonly state: 'held' | 'returned' | 'over';
  readonly reason: HoldReason;
  readonly writtenMs: number;
  /** How long the cluster had waited for the node when the record was written. */
  readonly waitedMs: number;
  /** Corosync's ring sequence number. */
  readonly ring: number;
  /** When fencing the node last failed for a reason other than the hold, or 0 if it never has. */
  readonly failedMs: number;
}

/**
 * How long one fencing attempt is held before it is refused, whereupon Pacemaker retries at once. A single
 * long attempt would not do: if the member that runs it dies, Pacemaker waits for its whole timeout.
 */
export const HOLD_PER_ATTEMPT_MS = 30_000;

/**
 * For each state of a hold, how long after its record was written a failed attempt counts as our own refusal.
 */
const REFUSES_MS = { held: HOLD_PER_ATTEMPT_MS + 15_000, returned: 5_000, over: 0 } as const;

const PREFIX = 'ganeti-ha-hold-';

/** Returns the name of the cluster property that stores the hold for a node, given by its Pacemaker name. */
export function formatHoldPropertyName(node: string): string {
  return PREFIX + node;
}

/** Formats a hold as the value of its cluster property. */
export function formatHold({ state, reason, writtenMs, waitedMs, ring, failedMs }: FencingHold): string {
  return [state, reason, ...[writtenMs, waitedMs, ring, failedMs].map(Math.round)].join(' ');
}

/** Parses the value that `formatHold` writes, or returns undefined for any other text. */
export function parseHold(value = ''): FencingHold | undefined {
  if (!/^(held|returned|over) (pause|answers|restart)( \d+){4}$/.test(value)) return undefined;

  const [state, reason, ...numbers] = value.split(' ') as [FencingHold['state'], HoldReason, ...string[]];
  const [writtenMs = 0, waitedMs = 0, ring = 0, failedMs = 0] = numbers.map(Number);
  return { state, reason, writtenMs, waitedMs, ring, failedMs };
}

/** Whether a record says that fencing is being held, and is recent enough to be believed. */
export function isHeldNow(hold: FencingHold | undefined, nowMs: number): boolean {
  return hold?.state === 'held' && Math.abs(nowMs - hold.writtenMs) <= REFUSES_MS.held;
}

/**
 * Returns the holds in the CIB on disk, by Pacemaker node name. The file is searched as text, because parsing
 * XML is too slow for a monitor.
 */
export function readStoredHolds(env: Env): ReadonlyMap<string, FencingHold | undefined> {
  const pairs = readText(env, CIB_FILE).matchAll(new RegExp(` name="${PREFIX}(.*?)" value="(.*?)"`, 'g'));
  return new Map([...pairs].map(([, node = '', value]) => [node, parseHold(value)]));
}

/** The fields of a fencing history entry that `adjustAttemptForHold` reads or changes. */
export interface FencingAttempt {
  readonly status: 'success' | 'failed' | 'pending';
  readonly client: string;
  /** When the attempt ended, in milliseconds since the epoch, by the clock of the host that ran it. */
  readonly completedMs?: number;
  /** Why ganeti-ha holds this fencing back, or has done so. */
  readonly heldFor?: HoldReason;
}

/** Pacemaker's default timeout for the real fence device, which runs after a hold. */
export const DEFAULT_DEVICE_TIMEOUT_MS = 60_000;

/** How long a fencing still counts as held after our refusal, until Pacemaker's next attempt appears. */
const RETRY_MS = 3_000;

/**
 * Corrects an entry of the fencing history for the effects of our hold.
 *
 * @returns Nothing for an attempt that we refused, because it says nothing about the device. Any other
 *   attempt is returned, with `heldFor` if we are holding it or have held it.
 */
export function adjustAttemptForHold<T extends FencingAttempt>(
  attempt: T,
  hold: FencingHold | undefined,
  nowMs: number,
): readonly T[] {
  if (hold === undefined || !attempt.client.startsWith('pacemaker-controld')) return [attempt];

  const { status, completedMs = 0 } = attempt;
  const afterMs = completedMs - hold.writtenMs;

  if (status === 'failed') {
    const isAwaitingRetry = afterMs > 0 && isHeldNow(hold, nowMs) && nowMs - completedMs < RETRY_MS;
    if (isAwaitingRetry) return [{ ...attempt, status: 'pending', heldFor: hold.reason }];

    const isOurRefusal = completedMs > hold.failedMs && afterMs <= REFUSES_MS[hold.state];
    return isOurRefusal ? [] : [attempt];
  }

  const hasFollowedHold = hold.state === 'over' && Math.abs(afterMs) <= DEFAULT_DEVICE_TIMEOUT_MS;
  const isHeld = status === 'pending' ? isHeldNow(hold, nowMs) : hasFollowedHold;
  return [isHeld ? { ...attempt, heldFor: hold.reason } : attempt];
}

/**
 * The limit on fencing attempts that holds require. Each refusal counts as a failed attempt, so with its
 * default of 10, Pacemaker would not fence when a pause ends.
 */
export const MAX_ATTEMPTS_SETTING = { property: 'stonith-max-attempts', value: 1_000_000 } as const;
