// The cluster properties that store the list of DRBD copies.
//
// All mirrors of a primary node share one property, because Pacemaker's tools slow down with the number of
// properties. Each `ahead` entry has its own, so that two peers never overwrite each other's claim.

import { formatIsoSeconds } from '../../env/format.ts';
import type { AheadRecord, CopyList, ListMode, MirrorRecord } from './list.ts';

/**
 * The cluster property that enables our fence-peer handler. Its value is the path of the DRBD usermode helper
 * that was configured before ours.
 */
export const FENCE_PEER_HANDLER_PROPERTY = 'ganeti-ha-drbd-handler';

const MIRRORS_PREFIX = 'ganeti-ha-drbd-list-';

const AHEAD_PREFIX = 'ganeti-ha-drbd-ahead-';

/** The name and the value of a cluster property. */
export type Property = readonly [name: string, value: string];

/** A change of the list: the properties to write, and the names of those to delete afterwards. */
export interface ListChange {
  readonly set: readonly Property[];
  readonly remove: readonly string[];
}

/** Returns the mirror records that a node has stored. */
export function listMirrorRecords({ mirrors }: CopyList, node: string): readonly MirrorRecord[] {
  return [...mirrors.values()].flat().filter(({ primary }) => primary === node);
}

/** Returns the change that replaces all mirror records of a node. */
export function planMirrorRecords(primary: string, records: readonly MirrorRecord[]): ListChange {
  const name = MIRRORS_PREFIX + primary;
  const words = records.map(({ volume, secondary, state, seconds }) =>
    [state, seconds, secondary, volume].join('/'),
  );
  return words.length === 0 ? { set: [], remove: [name] } : { set: [[name, words.join(' ')]], remove: [] };
}

function parseMirrorRecords([name, value]: Property): readonly MirrorRecord[] {
  const primary = name.slice(MIRRORS_PREFIX.length);
  const words = [...value.matchAll(/([^ /]+)\/(\d{1,12})\/([^ /]+)\/([^ /]+)/g)];

  return words.map(([, state = '', seconds, secondary = '', volume = '']) => ({
    volume,
    primary,
    secondary,
    state,
    seconds: Number(seconds),
  }));
}

export function toAheadPropertyName({ volume, node }: Pick<AheadRecord, 'volume' | 'node'>): string {
  return `${AHEAD_PREFIX}${volume.replaceAll(/[^\w.-]/g, '_')}-${node}`;
}

export function formatAheadRecord(record: Omit<AheadRecord, 'state'>): Property {
  const { volume, node, sinceMs, isAccepted } = record;
  const since = sinceMs === undefined ? 'unknown' : formatIsoSeconds(sinceMs);
  return [toAheadPropertyName(record), `ahead ${since} ${volume} ${node}${isAccepted ? ' accepted' : ''}`];
}

function parseAheadRecord([, value]: Property): AheadRecord {
  const [state = '', since = '', volume = '', node = '', note] = value.split(' ');
  return { volume, node, state, sinceMs: Date.parse(since) || undefined, isAccepted: note === 'accepted' };
}

/**
 * Reads the list from our cluster properties.
 *
 * @param mode Which entries count if the handler is enabled.
 */
export function parseCopyList(properties: Readonly<Record<string, string>>, mode: ListMode): CopyList {
  const siteHelper = properties[FENCE_PEER_HANDLER_PROPERTY];
  const select = (prefix: string): readonly Property[] =>
    Object.entries(properties).filter(([name]) => name.startsWith(prefix));

  return {
    siteHelper,
    mode: siteHelper === undefined ? 'unenforced' : mode,
    mirrors: Map.groupBy(select(MIRRORS_PREFIX).flatMap(parseMirrorRecords), ({ volume }) => volume),
    ahead: Map.groupBy(select(AHEAD_PREFIX).map(parseAheadRecord), ({ volume }) => volume),
  };
}

/** Returns the names of the properties whose mirror records do not count, and must never count again. */
export function listDistrustedProperties({ mode, mirrors }: CopyList): readonly string[] {
  const records = mode === 'complete' ? [] : [...mirrors.values()].flat();
  return [...new Set(records.map(({ primary }) => MIRRORS_PREFIX + primary))];
}

/** Returns the change that makes a copy the only good one of its volume. */
export function planSoleCopies(list: CopyList, chosen: readonly Omit<AheadRecord, 'state'>[]): ListChange {
  const rivals = chosen.flatMap(({ volume, node }) =>
    (list.ahead.get(volume) ?? []).filter((record) => record.node !== node),
  );
  return { set: chosen.map(formatAheadRecord), remove: rivals.map(toAheadPropertyName) };
}
