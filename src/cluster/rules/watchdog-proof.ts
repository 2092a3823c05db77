// Decides whether a fencing counts in a cluster where Pacemaker may only have waited for a watchdog.

// Such a wait always succeeds, and the fencing history shows it like the success of a device. But sbd resets a node only
// while Pacemaker runs there. After `pcs cluster stop` its instances run on, with or without a network.

/** What this host knew about a node before its fencing succeeded. */
export interface WatchdogMemory {
  /** Pacemaker was running there, or was lost while it ran. So sbd was watching. */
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

/** `name`: Pacemaker's. Undefined if Pacemaker has never relied on a watchdog. */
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

/** Within this time a monitor sees a new membership. */
const MONITOR_MS = 25_000;

/**
 * Returns what still holds for a node that this host last saw as a member. In maintenance mode no monitor runs, so the
 * node may have stopped cleanly. Pacemaker then fences it when that mode ends, before any monitor starts again.
 * A fencing that ended sooner after the new membership than the wait was done by a device.
 */
export function afterUnseenLeave(
  before: WatchdogMemory | undefined,
  { watchdogSeconds = 0, ringAgeMs = Number.POSITIVE_INFINITY }: WatchdogSnapshot,
): WatchdogMemory | undefined {
  const isRecent = ringAgeMs < Math.max(watchdogSeconds * 1_000, MONITOR_MS);
  return isRecent ? before : distrustWatchdog(before);
}

/** Returns what holds for a node that its watchdog may not reset. Only a device or a person can prove it off. */
export function distrustWatchdog(before: WatchdogMemory | undefined): WatchdogMemory {
  return { ...before, isArmed: false };
}

/** The delegate of `stonith_admin --confirm` (fenced_remote.c, fenced_handle_manual_confirmation). */
const ADMINISTRATOR = 'a human';

export const WATCHDOG_DOUBT =
  'Pacemaker may only have waited for a watchdog, and sbd did not watch that node';

/** An observation gets its time after Pacemaker has answered twice, each time within 5 s. */
const LATE_MS = 10_000;

/**
 * Returns why a new success may be only Pacemaker's assumption about a node that sbd did not watch. A fencing that ended
 * sooner than the wait was done by a device.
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
  const isQuick =
    before.idleMs !== undefined && Math.abs(nowMs - before.idleMs) < watchdogSeconds * 1_000 - LATE_MS;
  return isQuick ? undefined : WATCHDOG_DOUBT;
}

export function isWatchdogMemory(value: unknown): value is WatchdogMemory {
  const { isArmed, idleMs = 0 } = { ...(value as Partial<Record<keyof WatchdogMemory, unknown>>) };
  return typeof isArmed === 'boolean' && Number.isFinite(idleMs);
}
