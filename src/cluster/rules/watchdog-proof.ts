// Decides whether a successful fencing proves that a node is off in a cluster with sbd watchdog fencing.
//
// Pacemaker reports success once the watchdog timeout has passed, and its history shows that like the success
// of a fence device. But sbd resets a node only while Pacemaker runs there. A node "fenced" after
// `pcs cluster stop` therefore keeps running its instances.

/** What this host last knew about a node's sbd watchdog before the node was fenced. */
export interface LastKnownWatchdogState {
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
export function updateKnownWatchdogState(
  name: string,
  before: LastKnownWatchdogState | undefined,
  { nodes, fenceEvents, watchdogSeconds }: WatchdogSnapshot,
  nowMs: number,
): LastKnownWatchdogState | undefined {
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
 * Decides whether to still trust the watchdog of a node that has left since this host last checked. It is
 * trusted only if the node left recently. Within the watchdog timeout, only a real fence device can succeed.
 *
 * A node that left earlier may have stopped Pacemaker cleanly, which disarms sbd. This host can miss such a
 * stop, because no monitor runs in maintenance mode.
 */
export function assessWatchdogOfAbsentNode(
  before: LastKnownWatchdogState | undefined,
  { watchdogSeconds = 0, ringAgeMs = Number.POSITIVE_INFINITY }: WatchdogSnapshot,
): LastKnownWatchdogState | undefined {
  const isRecent = ringAgeMs < Math.max(watchdogSeconds * 1_000, MONITOR_MS);
  return isRecent ? before : markWatchdogUnarmed(before);
}

/**
 * Marks a node's watchdog as unreliable, so that only a fence device or an administrator can prove it off.
 */
export function markWatchdogUnarmed(before: LastKnownWatchdogState | undefined): LastKnownWatchdogState {
  return { ...before, isArmed: false };
}

/**
 * The `delegate` that the fencing history shows for a manual `stonith_admin --confirm` (fenced_remote.c,
 * fenced_handle_manual_confirmation).
 */
export const ADMINISTRATOR = 'a human';

/**
 * The explanation shown for a fencing that is not trusted, because Pacemaker may only have waited out the
 * timeout of an unarmed watchdog.
 */
export const UNPROVEN_WATCHDOG_FENCING_TEXT =
  'Pacemaker may only have waited for a watchdog, and sbd did not watch that node';

/**
 * How old the cluster state can already be when this host timestamps it. The queries of Pacemaker and
 * Corosync come first, and take up to 5 s each.
 */
const LATE_MS = 10_000;

/**
 * Returns why a successful fencing cannot be trusted, or undefined if it can.
 *
 * Pacemaker reports success once the watchdog timeout has passed, even if sbd was not watching the node.
 * Scenario: `the-wait-for-a-watchdog-proves-nothing-after-a-clean-stop`.
 */
export function explainUnprovenWatchdogFencing(
  { delegate }: { readonly delegate?: string },
  before: LastKnownWatchdogState | undefined,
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
  return isQuick ? undefined : UNPROVEN_WATCHDOG_FENCING_TEXT;
}

export function isLastKnownWatchdogState(value: unknown): value is LastKnownWatchdogState {
  const { isArmed, idleMs = 0 } = { ...(value as Partial<Record<keyof LastKnownWatchdogState, unknown>>) };
  return typeof isArmed === 'boolean' && Number.isFinite(idleMs);
}
