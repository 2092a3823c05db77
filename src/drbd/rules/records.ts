// The DRBD records and guards, and their format as cluster properties. See docs/internals/drbd-records.md.

import { formatIsoSeconds } from '../../env/format.ts';

/** A record that one copy of a disk may have writes that the other lacks, which makes the other outdated. */
export interface AheadRecord {
  readonly volume: string;
  /** Ganeti's name of the node whose copy is ahead. */
  readonly node: string;
  /** When the node began to write alone, in milliseconds since the epoch. */
  readonly sinceMs: number;
  /** Whether an administrator or a tag has given these writes up, so that the other copy may be promoted. */
  readonly isGivenUp: boolean;
}

/** The state of a guard: a node's declaration that it stores a record before it writes without its peer. */
type GuardState =
  /** The node obeys its guard, and the other nodes rely on that. */
  | 'guarded'
  /** The node still obeys its guard, but the other nodes no longer rely on that. */
  | 'releasing';

/** Everything that ganeti-ha stores about DRBD in the CIB. */
export interface DrbdRecords {
  /** The site's original usermode helper, which is set if, and only if, setup has enabled the handler. */
  readonly siteHelper: string | undefined;
  /** The guards, by Ganeti's node name. A node without an entry may write alone without a record. */
  readonly guards: ReadonlyMap<string, GuardState>;
  readonly ahead: readonly AheadRecord[];
  /** The volumes that no guard covers, because their instances prefer availability. */
  readonly exempt: readonly string[];
}

export const NO_RECORDS: DrbdRecords = { siteHelper: undefined, guards: new Map(), ahead: [], exempt: [] };

/** The cluster property that enables our handler. Its value is the site's original usermode helper. */
export const HANDLER_PROPERTY = 'ganeti-ha-drbd-handler';

/** The cluster property that lists the volumes that no guard covers. */
export const EXEMPT_PROPERTY = 'ganeti-ha-drbd-exempt';

const GUARD_PREFIX = 'ganeti-ha-drbd-guard-';

const AHEAD_PREFIX = 'ganeti-ha-drbd-ahead-';

/** Returns the name of the cluster property that holds a node's guard. */
export function toGuardPropertyName(node: string): string {
  return GUARD_PREFIX + node;
}

/**
 * Returns the name of a record's property. The name includes the node, so peers never overwrite each other.
 */
export function toAheadPropertyName({ volume, node }: Pick<AheadRecord, 'volume' | 'node'>): string {
  const safeVolume = volume.replaceAll(/[^\w.-]/g, '_');
  return `${AHEAD_PREFIX}${safeVolume}-${node}`;
}

/** Returns the name and the value of the cluster property that stores a record. */
export function formatAheadRecord(record: AheadRecord): readonly [string, string] {
  const { volume, node, sinceMs, isGivenUp } = record;
  const state = isGivenUp ? 'given-up' : 'ahead';
  return [toAheadPropertyName(record), `${state} ${formatIsoSeconds(sinceMs)} ${volume} ${node}`];
}

function parseAhead(value: string): AheadRecord {
  const [state, since = '', volume = '', node = ''] = value.split(' ');
  return { volume, node, sinceMs: Date.parse(since) || 0, isGivenUp: state === 'given-up' };
}

/**
 * Extracts the DRBD records and guards from ganeti-ha's cluster properties.
 * A state that this version does not know is read as the safe one: `releasing`, or `ahead`.
 */
export function parseRecords(properties: Readonly<Record<string, string>>): DrbdRecords {
  const guards = new Map<string, GuardState>();
  const ahead: AheadRecord[] = [];

  for (const [name, value] of Object.entries(properties)) {
    if (name.startsWith(GUARD_PREFIX)) {
      guards.set(name.slice(GUARD_PREFIX.length), value === 'guarded' ? 'guarded' : 'releasing');
    } else if (name.startsWith(AHEAD_PREFIX)) {
      ahead.push(parseAhead(value));
    }
  }

  const exempt = properties[EXEMPT_PROPERTY]?.match(/\S+/g) ?? [];
  return { siteHelper: properties[HANDLER_PROPERTY], guards, ahead, exempt };
}

/** Returns the record that `node` has for `volume`, even if its writes have been given up. */
export function findRecord({ ahead }: DrbdRecords, volume: string, node: string): AheadRecord | undefined {
  return ahead.find((record) => record.volume === volume && record.node === node);
}

/** Returns the record of another node that makes the copy of `volume` on `node` outdated. */
export function findPeerRecord(
  { ahead }: DrbdRecords,
  volume: string,
  node: string,
): AheadRecord | undefined {
  return ahead.find((record) => record.volume === volume && record.node !== node && !record.isGivenUp);
}

/**
 * Whether the other nodes may conclude from a missing record that `node` has not written alone to `volume`.
 */
export function isGuarded(
  { siteHelper, guards, exempt }: DrbdRecords,
  volume: string,
  node: string,
): boolean {
  return siteHelper !== undefined && guards.get(node) === 'guarded' && !exempt.includes(volume);
}
