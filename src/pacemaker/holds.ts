// The record of a fencing that ganeti-ha holds back. Pacemaker's history shows such a fencing only as failed.

import type { Env } from '../env/env.ts';
import { readText } from '../env/process.ts';
import { CIB_FILE } from './cib.ts';

/** Why a fencing is held back. Each text continues "held back". */
export const HOLD_TEXTS = {
  pause: 'by a pause',
  answers: 'for a node that still answered',
  restart: 'just after a start of the cluster or a loss of quorum',
} as const;

export type HoldReason = keyof typeof HOLD_TEXTS;

/** A cluster property, because another member may run the next attempt. */
export interface Hold {
  /** `over`: the fencing went on. */
  readonly state: 'held' | 'returned' | 'over';
  readonly reason: HoldReason;
  readonly writtenMs: number;
  /** How long the node had been waited for by then. */
  readonly waitedMs: number;
  /** Corosync's ring sequence number. */
  readonly ring: number;
  /** When a fencing of the node last failed for another cause. 0: never. */
  readonly failedMs: number;
}

/**
 * One attempt is held so long, and then refused. Pacemaker asks again at once. One long attempt would not do: if the
 * member that runs it dies, Pacemaker waits for its whole timeout.
 */
export const ATTEMPT_MS = 30_000;

/** So long after a record was written, a failed attempt is our refusal. */
const REFUSES_MS = { held: ATTEMPT_MS + 15_000, returned: 5_000, over: 0 } as const;

const PREFIX = 'ganeti-ha-hold-';

/** `node`: Pacemaker's name. */
export function holdProperty(node: string): string {
  return PREFIX + node;
}

export function formatHold({ state, reason, writtenMs, waitedMs, ring, failedMs }: Hold): string {
  return [state, reason, ...[writtenMs, waitedMs, ring, failedMs].map(Math.round)].join(' ');
}

export function parseHold(value = ''): Hold | undefined {
  if (!/^(held|returned|over) (pause|answers|restart)( \d+){4}$/.test(value)) return undefined;
  const [state, reason, ...numbers] = value.split(' ') as [Hold['state'], HoldReason, ...string[]];
  const [writtenMs = 0, waitedMs = 0, ring = 0, failedMs = 0] = numbers.map(Number);
  return { state, reason, writtenMs, waitedMs, ring, failedMs };
}

export function isHeldNow(hold: Hold | undefined, nowMs: number): boolean {
  return hold?.state === 'held' && Math.abs(nowMs - hold.writtenMs) <= REFUSES_MS.held;
}

/** By Pacemaker's name, from the configuration on disk. It is not parsed as XML, because each monitor comes here. */
export function readStoredHolds(env: Env): ReadonlyMap<string, Hold | undefined> {
  const pairs = readText(env, CIB_FILE).matchAll(new RegExp(` name="${PREFIX}(.*?)" value="(.*?)"`, 'g'));
  return new Map([...pairs].map(([, node = '', value]) => [node, parseHold(value)]));
}

export interface FencingAttempt {
  readonly status: 'success' | 'failed' | 'pending';
  readonly client: string;
  /** When it ended, in milliseconds since the epoch, by the clock of the host that did the fencing. */
  readonly completedMs?: number;
  /** Why ganeti-ha holds this fencing back, or has done so. */
  readonly heldFor?: HoldReason;
}

/** Pacemaker's default timeout for the device that follows. */
export const DEVICE_MS = 60_000;

/** Between a refusal and Pacemaker's next attempt, the fencing is still held. */
const RETRY_MS = 3_000;

/** Drops an attempt that we have refused: it says nothing about the device. Marks one that we hold, or have held. */
export function applyHold<T extends FencingAttempt>(
  attempt: T,
  hold: Hold | undefined,
  nowMs: number,
): readonly T[] {
  if (hold === undefined || !attempt.client.startsWith('pacemaker-controld')) return [attempt];
  const { status, completedMs = 0 } = attempt;
  const afterMs = completedMs - hold.writtenMs;
  if (status === 'failed' && afterMs > 0 && isHeldNow(hold, nowMs) && nowMs - completedMs < RETRY_MS) {
    return [{ ...attempt, status: 'pending', heldFor: hold.reason }];
  }
  if (status === 'failed') {
    return completedMs > hold.failedMs && afterMs <= REFUSES_MS[hold.state] ? [] : [attempt];
  }
  const isHeld =
    status === 'pending' ? isHeldNow(hold, nowMs) : hold.state === 'over' && Math.abs(afterMs) <= DEVICE_MS;
  return [isHeld ? { ...attempt, heldFor: hold.reason } : attempt];
}

/** Each refusal counts as a failed attempt. With its default of 10, Pacemaker would not fence when a pause ends. */
export const MAX_ATTEMPTS = { property: 'stonith-max-attempts', value: 1_000_000 } as const;
