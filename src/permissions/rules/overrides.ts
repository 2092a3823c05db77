// Pauses and lifted limits: when they are active, and their form as cluster properties.

import { unlessThrown } from '../../env/attempt.ts';
import { formatMinute, isoSeconds } from '../../env/format.ts';

/** An order of an administrator to start nothing new. Several pauses can be active, and each ends separately. */
export interface Pause {
  /** The name for `gnt-ha resume`. */
  readonly id: string;
  /** The user and host that started the pause, for example `root@node1`. */
  readonly who: string;
  readonly why: string;
  /** Milliseconds since the epoch; undefined if the pause lasts until it is removed. */
  readonly untilMs: number | undefined;
}

/** A forgotten pause must not leave failed nodes unhandled forever, so none lasts longer than this. */
export const MAX_PAUSE_MS = 24 * 3_600_000;

export const DEFAULT_PAUSE_MS = 4 * 3_600_000;

/** Returns the pauses that are active now. While there is one, nothing new is done to any node. */
export function activePauses(pauses: readonly Pause[], nowMs: number): readonly Pause[] {
  return pauses.filter(({ untilMs }) => untilMs === undefined || nowMs < untilMs);
}

/** Returns all pauses in one line; empty if there is none. */
export function pauseText(pauses: readonly Pause[]): string {
  return pauses.map(describePause).join('; ');
}

function describePause({ id, who, why, untilMs }: Pause): string {
  const untilText = untilMs === undefined ? '' : ` until ${formatMinute(untilMs)}`;
  return `${id} by ${who}${untilText}${why === '' ? '' : `: ${why}`}`;
}

/** An administrator allows ganeti-ha to mark this node offline in spite of the offline limit. */
interface LiftedLimit {
  readonly node: string;
  readonly who: string;
  /** Milliseconds since the epoch. The permission is only for the current failure, not for a later one. */
  readonly untilMs: number;
}

export const LIFTED_LIMIT_MS = 600_000;

/** The pauses and lifted limits of the whole cluster. If they cannot be read, there may be a pause. */
export type Overrides =
  | { readonly kind: 'known'; readonly pauses: readonly Pause[]; readonly releases: readonly LiftedLimit[] }
  | { readonly kind: 'unknown'; readonly message: string };

/** Returns the nodes with a lifted limit. */
export function nodesWithLiftedLimit(overrides: Overrides, nowMs: number): ReadonlySet<string> {
  if (overrides.kind === 'unknown') return new Set();
  return new Set(overrides.releases.flatMap(({ node, untilMs }) => (nowMs < untilMs ? [node] : [])));
}

// Each pause or lifted limit is a cluster property of its own, so that two administrators never overwrite each other.
// Its value is `UNTIL SINCE WHO WHY…`, readable in `pcs property`.

const PAUSE_PREFIX = 'ganeti-ha-pause-';

const LIFTED_LIMIT_PREFIX = 'ganeti-ha-release-';

const VALUE_PATTERN = /^(\S+) (\S+) (\S+)(?: (.*))?$/;

export function pauseProperty(id: string): string {
  return PAUSE_PREFIX + id;
}

export function liftedLimitProperty(node: string): string {
  return LIFTED_LIMIT_PREFIX + node;
}

export function formatOverride({ untilMs, sinceMs, who, why }: Override): string {
  return [isoSeconds(untilMs), isoSeconds(sinceMs), who, toAscii(why)].join(' ').trim();
}

/**
 * Reads a pause from a cluster property; undefined for other properties. An unreadable pause is active until it is
 * removed, because an administrator wanted a pause. A pause for more than a day ends after a day.
 */
export function parsePause(name: string, value: string): Pause | undefined {
  if (!name.startsWith(PAUSE_PREFIX)) return undefined;
  const id = name.slice(PAUSE_PREFIX.length);
  const order = parseOverride(value);
  if (order === undefined) return { id, who: 'an unreadable entry', why: value, untilMs: undefined };
  const { who, why, sinceMs, untilMs } = order;
  return { id, who, why, untilMs: Math.min(untilMs, sinceMs + MAX_PAUSE_MS) };
}

/**
 * Reads a lifted limit from a cluster property; undefined for other properties. An unreadable one lifts nothing and
 * counts as expired.
 */
export function parseLiftedLimit(name: string, value: string): LiftedLimit | undefined {
  if (!name.startsWith(LIFTED_LIMIT_PREFIX)) return undefined;
  const { who = '', untilMs = 0 } = parseOverride(value) ?? {};
  return { node: name.slice(LIFTED_LIMIT_PREFIX.length), who, untilMs };
}

export interface Override {
  readonly untilMs: number;
  readonly sinceMs: number;
  readonly who: string;
  readonly why: string;
}

function parseOverride(value: string): Override | undefined {
  const [, until = '', since = '', who = '', why = ''] = VALUE_PATTERN.exec(value) ?? [];
  const untilMs = Date.parse(until);
  const sinceMs = Date.parse(since);
  if (Number.isNaN(untilMs) || Number.isNaN(sinceMs)) return undefined;
  // An administrator may have written the value by hand, without the encoding of `toAscii`.
  return { untilMs, sinceMs, who, why: unlessThrown(() => decodeURIComponent(why)) ?? why };
}

/** In the C locale, Pacemaker's tools accept only ASCII. Other characters are encoded as in a URL. */
function toAscii(text: string): string {
  return text.replaceAll(/[^\x20-\x7e]|%/gu, (character) => encodeURIComponent(character.toWellFormed()));
}
