// The administrator's overrides, which are stored as cluster properties. There are two kinds:
// - A pause keeps ganeti-ha from starting new actions.
// - A lifted limit lets one node be marked offline although too many nodes have failed.

import { type Result, tryOrUndefined } from '../../env/attempt.ts';
import { formatIsoSeconds, formatTimeToMinute } from '../../env/format.ts';

/**
 * An administrator's request to start no new action. Several pauses can be active, and each ends separately.
 */
export interface Pause {
  /** The name by which `gnt-ha resume` selects the pause. */
  readonly id: string;
  /** The user and host that started the pause, for example `root@node1`. */
  readonly who: string;
  readonly why: string;
  /** When the pause expires, in milliseconds since the epoch, or undefined if it lasts until removed. */
  readonly untilMs: number | undefined;
}

/** The maximum length of a pause, so that a forgotten one does not leave failed nodes unhandled forever. */
export const MAX_PAUSE_MS = 24 * 3_600_000;

export const DEFAULT_PAUSE_MS = 4 * 3_600_000;

/** Returns the pauses that are active now. While there is one, nothing new is done to any node. */
export function listActivePauses(pauses: readonly Pause[], nowMs: number): readonly Pause[] {
  return pauses.filter(({ untilMs }) => untilMs === undefined || nowMs < untilMs);
}

/** Describes all pauses in one line, which is empty if there are none. */
export function describePauses(pauses: readonly Pause[]): string {
  return pauses.map(describePause).join('; ');
}

function describePause({ id, who, why, untilMs }: Pause): string {
  const untilText = untilMs === undefined ? '' : ` until ${formatTimeToMinute(untilMs)}`;
  const reasonText = why === '' ? '' : `: ${why}`;
  return `${id} by ${who}${untilText}${reasonText}`;
}

/**
 * An administrator's permission to mark one node offline although that exceeds the limit on offline nodes.
 */
interface LiftedLimit {
  readonly node: string;
  readonly who: string;
  /** When the permission expires, in milliseconds since the epoch. */
  readonly untilMs: number;
}

/**
 * How long an administrator's permission to exceed the limit on offline nodes lasts. The time is enough to
 * handle the current failure, but too short to cover a later one.
 */
export const OFFLINE_LIMIT_LIFT_DURATION_MS = 600_000;

/**
 * The administrators' pauses, and their permissions to exceed the limit on offline nodes. If the result is
 * `unknown`, callers must assume that a pause is active.
 */
export type AdminOverrides = Result<
  { readonly pauses: readonly Pause[]; readonly liftedLimits: readonly LiftedLimit[] },
  { readonly kind: 'unknown'; readonly message: string }
>;

/** Returns the nodes that may currently be marked offline even if that exceeds the limit on offline nodes. */
export function listNodesExemptFromOfflineLimit(
  overrides: AdminOverrides,
  nowMs: number,
): ReadonlySet<string> {
  if (overrides.kind === 'unknown') return new Set();

  const active = overrides.value.liftedLimits.filter(({ untilMs }) => nowMs < untilMs);
  return new Set(active.map(({ node }) => node));
}

// Each pause or lifted limit has its own cluster property, so that two administrators never overwrite each
// other. The value is `UNTIL SINCE WHO WHY…`, which is readable in `pcs property`.

const PAUSE_PREFIX = 'ganeti-ha-pause-';

const LIFTED_LIMIT_PREFIX = 'ganeti-ha-release-';

const VALUE_PATTERN = /^(\S+) (\S+) (\S+)(?: (.*))?$/;

export function toPausePropertyName(id: string): string {
  return PAUSE_PREFIX + id;
}

export function toOfflineLimitLiftPropertyName(node: string): string {
  return LIFTED_LIMIT_PREFIX + node;
}

/**
 * Returns the value of the cluster property that stores a pause, or a permission to exceed the offline limit.
 */
export function formatOverride({ untilMs, sinceMs, who, why }: StoredAdminOverride): string {
  return [formatIsoSeconds(untilMs), formatIsoSeconds(sinceMs), who, toAscii(why)].join(' ').trim();
}

/**
 * Parses a cluster property that `gnt-ha pause` has written. Returns undefined for any other property.
 *
 * The pause is capped at one day. An unreadable value gives a pause without an end, because the administrator
 * evidently wanted a pause.
 */
export function parsePause(name: string, value: string): Pause | undefined {
  if (!name.startsWith(PAUSE_PREFIX)) return undefined;

  const id = name.slice(PAUSE_PREFIX.length);
  const override = parseOverride(value);
  if (override === undefined) return { id, who: 'an unreadable entry', why: value, untilMs: undefined };

  const { who, why, sinceMs, untilMs } = override;
  return { id, who, why, untilMs: Math.min(untilMs, sinceMs + MAX_PAUSE_MS) };
}

/**
 * Parses a cluster property as a permission to exceed the limit on offline nodes, or returns undefined if it
 * is another property. An unreadable value is treated as expired.
 */
export function parseLiftedOfflineLimit(name: string, value: string): LiftedLimit | undefined {
  if (!name.startsWith(LIFTED_LIMIT_PREFIX)) return undefined;

  const { who = '', untilMs = 0 } = parseOverride(value) ?? {};
  return { node: name.slice(LIFTED_LIMIT_PREFIX.length), who, untilMs };
}

/**
 * The stored fields of a pause, or of a permission to exceed the limit on offline nodes. Times are in
 * milliseconds since the epoch.
 */
export interface StoredAdminOverride {
  readonly untilMs: number;
  readonly sinceMs: number;
  readonly who: string;
  readonly why: string;
}

function parseOverride(value: string): StoredAdminOverride | undefined {
  const [, until = '', since = '', who = '', why = ''] = VALUE_PATTERN.exec(value) ?? [];
  const untilMs = Date.parse(until);
  const sinceMs = Date.parse(since);
  if (Number.isNaN(untilMs) || Number.isNaN(sinceMs)) return undefined;

  // An administrator may have written the value by hand, without the encoding of `toAscii`.
  return { untilMs, sinceMs, who, why: tryOrUndefined(() => decodeURIComponent(why)) ?? why };
}

/** Percent-encodes all but printable ASCII, because Pacemaker's tools accept nothing else in the C locale. */
function toAscii(text: string): string {
  return text.replaceAll(/[^\x20-\x7e]|%/gu, (character) => encodeURIComponent(character.toWellFormed()));
}
