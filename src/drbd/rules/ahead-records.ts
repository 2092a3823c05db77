// The cluster properties that say which DRBD copy is ahead of its peer (ahead records), and which nodes
// promise to store such a record before they write without a peer (write guards).
// See docs/internals/drbd-records.md.

import { formatIsoSeconds } from '../../env/format.ts';

/** A record that one copy of a disk may have writes that the other lacks, which makes the other outdated. */
export interface AheadRecord {
  readonly volume: string;
  /** Ganeti's name of the node whose copy is ahead. */
  readonly node: string;
  /** When the node began to write alone, in milliseconds since the epoch. */
  readonly sinceMs: number;
  /**
   * Whether the loss of the writes that only this copy has was accepted, by an administrator or by a policy
   * tag. The other, outdated copy may then be promoted.
   */
  readonly isGivenUp: boolean;
}

/**
 * The state of a write guard: a node's promise to record in the CIB that its DRBD copy is ahead before it
 * writes without its peer.
 */
type GuardState =
  /** The node stores an ahead record before it writes without its peer, and the other nodes rely on that. */
  | 'guarded'
  /**
   * The node still stores an ahead record before it writes without its peer, but the other nodes no longer
   * rely on that.
   */
  | 'releasing';

/** Everything that ganeti-ha stores about DRBD in the CIB. */
export interface DrbdCibState {
  /**
   * The path of the DRBD usermode helper that was configured before ours. The field is set if, and only if,
   * `gnt-ha setup` has enabled our fence-peer handler.
   */
  readonly siteHelper: string | undefined;
  /**
   * The write guard of each node, by Ganeti's node name. A node without an entry may write without its DRBD
   * peer even if it cannot record that in the CIB.
   */
  readonly guards: ReadonlyMap<string, GuardState>;
  readonly ahead: readonly AheadRecord[];
  /**
   * The volumes to which a node may write without its DRBD peer even if it cannot record that in the CIB,
   * because their instances are tagged to prefer availability.
   */
  readonly exempt: readonly string[];
}

export const EMPTY_DRBD_CIB_STATE: DrbdCibState = {
  siteHelper: undefined,
  guards: new Map(),
  ahead: [],
  exempt: [],
};

/**
 * The cluster property that enables our fence-peer handler. Its value is the path of the DRBD usermode helper
 * that was configured before ours.
 */
export const FENCE_PEER_HANDLER_PROPERTY = 'ganeti-ha-drbd-handler';

/**
 * The cluster property that lists the volumes to which a node may write without its DRBD peer, even if it
 * cannot record that in the CIB.
 */
export const EXEMPT_VOLUMES_PROPERTY = 'ganeti-ha-drbd-exempt';

const GUARD_PREFIX = 'ganeti-ha-drbd-guard-';

const AHEAD_PREFIX = 'ganeti-ha-drbd-ahead-';

/**
 * Returns the name of the cluster property for a node's write guard, its promise to store an ahead record
 * before it writes without a DRBD peer.
 */
export function toWriteGuardPropertyName(node: string): string {
  return GUARD_PREFIX + node;
}

/**
 * Returns the name of the cluster property which records that a node's copy of a volume is ahead. The name
 * includes the node, so that two DRBD peers never overwrite each other's record.
 */
export function toAheadPropertyName({ volume, node }: Pick<AheadRecord, 'volume' | 'node'>): string {
  const safeVolume = volume.replaceAll(/[^\w.-]/g, '_');
  return `${AHEAD_PREFIX}${safeVolume}-${node}`;
}

/** Returns the name and the value of the cluster property which records that a DRBD copy is ahead. */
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
 * Extracts the ahead records, the write guards and the other DRBD settings from the cluster properties. A
 * state that this version does not know is read in the way that allows fewer failovers: as `releasing` for a
 * guard, and as `ahead` for a record.
 */
export function parseDrbdCibState(properties: Readonly<Record<string, string>>): DrbdCibState {
  const guards = new Map<string, GuardState>();
  const ahead: AheadRecord[] = [];

  for (const [name, value] of Object.entries(properties)) {
    if (name.startsWith(GUARD_PREFIX)) {
      guards.set(name.slice(GUARD_PREFIX.length), value === 'guarded' ? 'guarded' : 'releasing');
    } else if (name.startsWith(AHEAD_PREFIX)) {
      ahead.push(parseAhead(value));
    }
  }

  const exempt = properties[EXEMPT_VOLUMES_PROPERTY]?.match(/\S+/g) ?? [];
  return { siteHelper: properties[FENCE_PEER_HANDLER_PROPERTY], guards, ahead, exempt };
}

/**
 * Returns the record that the copy of `volume` on `node` is ahead of its peer, even if the loss of that
 * copy's extra writes has been accepted.
 */
export function findAheadRecord(
  { ahead }: DrbdCibState,
  volume: string,
  node: string,
): AheadRecord | undefined {
  return ahead.find((record) => record.volume === volume && record.node === node);
}

/**
 * Returns the record that another node's copy of `volume` is ahead, which makes the copy on `node` outdated.
 */
export function findPeerAheadRecord(
  { ahead }: DrbdCibState,
  volume: string,
  node: string,
): AheadRecord | undefined {
  return ahead.find((record) => record.volume === volume && record.node !== node && !record.isGivenUp);
}

/**
 * Whether `node` has promised to store an ahead record before it writes to `volume` without its DRBD peer. If
 * so, the absence of such a record proves that the node has not written alone.
 */
export function mustRecordBeforeWritingAlone(
  { siteHelper, guards, exempt }: DrbdCibState,
  volume: string,
  node: string,
): boolean {
  return siteHelper !== undefined && guards.get(node) === 'guarded' && !exempt.includes(volume);
}
