// What the cluster has recorded about DRBD, and the form of these records as properties in Pacemaker's CIB.

import { isoSeconds } from '../../env/format.ts';

/** The copy of a disk on `node` may have writes that the other copy lacks. So the other copy is outdated. */
export interface AheadRecord {
  readonly volume: string;
  /** Ganeti's name. */
  readonly node: string;
  /** In milliseconds since the epoch. */
  readonly sinceMs: number;
  /** A person or a tag has given these writes up, so the other copy may be promoted. */
  readonly isGivenUp: boolean;
}

/**
 * `guarded`: the node has promised that it writes alone only after it has stored a record. `releasing`: the promise is
 * being withdrawn. The node still keeps it, but the others no longer rely on it. A node without an entry promises nothing.
 */
type Guard = 'guarded' | 'releasing';

export interface DrbdRecords {
  /** The usermode helper that the site had before. It is set if, and only if, setup has enabled the handler. */
  readonly siteHelper: string | undefined;
  /** Key: Ganeti's name of the node. */
  readonly guards: ReadonlyMap<string, Guard>;
  readonly ahead: readonly AheadRecord[];
  /** The volumes of instances that prefer availability. No promise covers them. */
  readonly exempt: readonly string[];
}

export const NO_RECORDS: DrbdRecords = { siteHelper: undefined, guards: new Map(), ahead: [], exempt: [] };

export const HANDLER_PROPERTY = 'ganeti-ha-drbd-handler';

export const EXEMPT_PROPERTY = 'ganeti-ha-drbd-exempt';

const GUARD_PREFIX = 'ganeti-ha-drbd-guard-';

const AHEAD_PREFIX = 'ganeti-ha-drbd-ahead-';

export function guardProperty(node: string): string {
  return GUARD_PREFIX + node;
}

/** Each node has its own property for a disk, so that two nodes never overwrite each other's record. */
export function aheadProperty({ volume, node }: Pick<AheadRecord, 'volume' | 'node'>): string {
  return `${AHEAD_PREFIX}${volume.replaceAll(/[^\w.-]/g, '_')}-${node}`;
}

/** Returns the name and the value of the property. */
export function formatAhead(record: AheadRecord): readonly [string, string] {
  const { volume, node, sinceMs, isGivenUp } = record;
  return [
    aheadProperty(record),
    `${isGivenUp ? 'given-up' : 'ahead'} ${isoSeconds(sinceMs)} ${volume} ${node}`,
  ];
}

/** `properties`: all that ganeti-ha has in the CIB. A state that this version does not know is read as the safe one. */
export function parseRecords(properties: Readonly<Record<string, string>>): DrbdRecords {
  const withPrefix = (prefix: string) =>
    Object.entries(properties).filter(([name]) => name.startsWith(prefix));
  return {
    siteHelper: properties[HANDLER_PROPERTY],
    guards: new Map(
      withPrefix(GUARD_PREFIX).map(([name, value]) => [
        name.slice(GUARD_PREFIX.length),
        value === 'guarded' ? 'guarded' : 'releasing',
      ]),
    ),
    ahead: withPrefix(AHEAD_PREFIX).map(([, value]) => {
      const [state, since = '', volume = '', node = ''] = value.split(' ');
      return { volume, node, sinceMs: Date.parse(since) || 0, isGivenUp: state === 'given-up' };
    }),
    exempt: properties[EXEMPT_PROPERTY]?.match(/\S+/g) ?? [],
  };
}

export function findRecord({ ahead }: DrbdRecords, volume: string, node: string): AheadRecord | undefined {
  return ahead.find((record) => record.volume === volume && record.node === node);
}

/** Returns the record by which the copy of `volume` on `node` is outdated. */
export function findRival({ ahead }: DrbdRecords, volume: string, node: string): AheadRecord | undefined {
  return ahead.find((record) => record.volume === volume && record.node !== node && !record.isGivenUp);
}

/** Whether the other nodes may conclude from a missing record that `node` has not written alone to `volume`. */
export function isGuarded(
  { siteHelper, guards, exempt }: DrbdRecords,
  volume: string,
  node: string,
): boolean {
  return siteHelper !== undefined && guards.get(node) === 'guarded' && !exempt.includes(volume);
}
