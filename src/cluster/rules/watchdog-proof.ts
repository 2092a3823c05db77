// Decides whether a fencing counts in a cluster where Pacemaker may only have waited for a watchdog.
//
// The wait for a watchdog always succeeds, and the fencing history shows it like the success of a device. But
// sbd resets a node only while Pacemaker runs there. After `pcs cluster stop`, the node's instances keep
// running.

/** What this host knew about a node before its fencing succeeded. */
export interface WatchdogMemory {
  /** Whether sbd was watching the node: Pacemaker was running there, or was until the node was lost. */
  readonly isArmed: boolean;
  /** When this host last saw that no fencing of the node was under way, by its own clock. */
  readonly idleMs?: number;
}

interface WatchdogSnapshot {
  readonly nodes: readonly {
    readonly name: string;
    readonly expectedUp?: boolean;
    readonly shutdown?: boolean;
  }[];
  readonly fenceEvents: readonly { readonly target: string; readonly status: string }[];
  readonly watchdogSeconds?: number | undefined;
  readonly ringAgeMs?: number | undefined;
}

/**
 * Returns what to remember about a node's watchdog, or undefined if Pacemaker has never relied on one.
 *
 * @param name The node's name in Pacemaker.
 */
export function rememberWatchdog(
  name: string,
  before: WatchdogMemory | undefined,
  { nodes, fenceEvents, watchdogSeconds }: WatchdogSnapshot,
  nowMs: number,
): WatchdogMemory | undefined {
  if (watchdogSeconds === undefined && before === undefined) return undefined;

  const node = nodes.find((seen) => seen.name === name);
  const isPending = fenceEvents.some(({ target, status }) => target === name && status === 'pending');
  const idleMs = isPending ? before?.idleMs : nowMs;

  return {
    isArmed: node?.expectedUp === true && node.shutdown !== true,
    ...(idleMs !== undefined && { idleMs }),
  };
}

/** The time within which a monitor notices a new membership. */
const MONITOR_MS = 25_000;

/**
 * Returns the watchdog state of an absent node that this host last saw as a member. The watchdog is
 * distrusted unless the node left recently.
 *
 * No monitor runs in maintenance mode, so the node may have stopped cleanly without being seen. Pacemaker
 * then fences it when that mode ends, before any monitor starts again. However, a fencing that ends within
 * the watchdog timeout of the membership change must have been done by a device.
 */
export function distrustWatchdogUnlessJustLeft(
  before: WatchdogMemory | undefined,
  { watchdogSeconds = 0, ringAgeMs = Number.POSITIVE_INFINITY }: WatchdogSnapshot,
): WatchdogMemory | undefined {
  const isRecent = ringAgeMs < Math.max(watchdogSeconds * 1_000, MONITOR_MS);
  return isRecent ? before : distrustWatchdog(before);
}

/**
 * Marks a node's watchdog as unreliable, so that only a fence device or an administrator can prove it off.
 */
export function distrustWatchdog(before: WatchdogMemory | undefined): WatchdogMemory {
  return { ...before, isArmed: false };
}

/** The delegate of `stonith_admin --confirm` (fenced_remote.c, fenced_handle_manual_confirmation). */
const ADMINISTRATOR = 'a human';

/** The reason why a fencing is no proof if it may have been a mere wait for an inactive watchdog. */
export const WATCHDOG_DOUBT =
  'Pacemaker may only have waited for a watchdog, and sbd did not watch that node';

/** How late the timestamp of an observation can be. It is taken after two queries of up to 5 s each. */
const LATE_MS = 10_000;

/**
 * Returns why a successful fencing may be only Pacemaker's assumption about a node that sbd did not watch, or
 * undefined if the fencing can be trusted.
 * Scenario: `the-wait-for-a-watchdog-proves-nothing-after-a-clean-stop`.
 */
export function findWatchdogDoubt(
  { delegate }: { readonly delegate?: string },
  before: WatchdogMemory | undefined,
  watchdogSeconds: number | undefined,
  nowMs: number,
): string | undefined {
  if (watchdogSeconds === undefined || delegate === ADMINISTRATOR || before?.isArmed === true) {
    return undefined;
  }
  if (before === undefined) return 'this host has not observed it since there is a watchdog';

  // A fencing that took less than the watchdog timeout must have been done by a device.
  const isQuick =
    before.idleMs !== undefined && Math.abs(nowMs - before.idleMs) < watchdogSeconds * 1_000 - LATE_MS;
  return isQuick ? undefined : WATCHDOG_DOUBT;
}

export function isWatchdogMemory(value: unknown): value is WatchdogMemory {
  const { isArmed, idleMs = 0 } = { ...(value as Partial<Record<keyof WatchdogMemory, unknown>>) };
  return typeof isArmed === 'boolean' && Number.isFinite(idleMs);
}
