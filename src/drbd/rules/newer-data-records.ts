// The cluster properties that protect against using an outdated DRBD copy:
// - A newer-data record says that one copy may have writes that its peer lacks.
// - An absence record says that a mirror has changed while a node was absent.
// - A write guard is a node's promise to store such a record before it writes without its peer.
// - A comparison says whether the two copies of a stopped instance were equal, and have been sealed.
// See docs/internals/drbd-records.md.

import { formatIsoSeconds } from '../../env/format.ts';

/** A record that one copy of a disk may have writes that the other lacks, which makes the other outdated. */
export interface NewerDataRecord {
  readonly volume: string;
  /** Ganeti's name of the node whose copy is ahead. */
  readonly node: string;
  /** When the node began to write alone, in milliseconds since the epoch. */
  readonly sinceMs: number;
  /**
   * Whether an administrator or a policy tag has agreed to discard this copy's newer data. The peer's
   * outdated copy may then be promoted.
   */
  readonly isGivenUp: boolean;
}

/** A record that a node's copy of a disk, if it has one, may be older than the mirror that is in use. */
export interface AbsenceRecord {
  /**
   * - `absent`: a newer-data record of the volume was deleted while the node was absent.
   * - `left`: the master has seen the volume leave the node while that was absent.
   */
  readonly kind: 'absent' | 'left';
  readonly volume: string;
  /** Ganeti's name of the absent node. */
  readonly node: string;
  /** When the node's copy may have begun to miss writes, in milliseconds since the epoch. */
  readonly sinceMs: number;
}

/**
 * The state of a write guard: a node's promise to record in the CIB that its DRBD copy is ahead before it
 * writes without its peer.
 */
type GuardState =
  /** The node records in the CIB when it writes without its DRBD peer. Other nodes may rely on that. */
  | 'guarded'
  /** The node is about to stop recording lost DRBD peers. Other nodes must no longer rely on its records. */
  | 'releasing'
  /** The node's running guests may write without a record, because no failover could follow its loss. */
  | 'relaxed'
  /** This CIB may lack records that the node has stored in another. Only that node can end this state. */
  | 'incomplete';

const EXPLICIT_GUARD_STATES = ['guarded', 'relaxed', 'incomplete'] as const;

/** The result of comparing the two inactive copies of a disk. */
interface Comparison {
  readonly volume: string;
  /** The serial number that the instance had. It only tells the daemon when to compare the copies again. */
  readonly serial: string | undefined;
  /** Whether the copies were equal, and each node has promised not to promote its own without a record. */
  readonly isSealed: boolean;
}

/** Everything that ganeti-ha stores about DRBD in the CIB. */
export interface DrbdCibState {
  /**
   * The path of the DRBD usermode helper that was configured before ours. The field is set if, and only if,
   * `gnt-ha setup` has enabled our fence-peer handler.
   */
  readonly siteHelper: string | undefined;
  /**
   * The nodes that promise to store a newer-data record before they write without a DRBD peer. The key is
   * Ganeti's node name.
   */
  readonly guards: ReadonlyMap<string, GuardState>;
  readonly ahead: readonly NewerDataRecord[];
  readonly absences: readonly AbsenceRecord[];
  readonly comparisons: readonly Comparison[];
  /**
   * The volumes of instances that are tagged to prefer availability. Writes to them continue after the loss
   * of the DRBD peer, even if that loss cannot be recorded in the CIB.
   */
  readonly exempt: readonly string[];
  /** Set if the other of two nodes may have written without a record, in spite of its guard. See lease.ts. */
  readonly hasLeaseExpired?: true;
}

export const EMPTY_DRBD_CIB_STATE: DrbdCibState = {
  siteHelper: undefined,
  guards: new Map(),
  ahead: [],
  absences: [],
  comparisons: [],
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
export const WRITE_GUARD_EXEMPT_VOLUMES_PROPERTY = 'ganeti-ha-drbd-exempt';

const GUARD_PREFIX = 'ganeti-ha-drbd-guard-';

const AHEAD_PREFIX = 'ganeti-ha-drbd-ahead-';

const ABSENCE_PREFIX = 'ganeti-ha-drbd-copy-';

const COMPARISON_PREFIX = 'ganeti-ha-drbd-stopped-';

/** Returns the name of the cluster property for a node's write guard. See `GuardState`. */
export function toWriteGuardPropertyName(node: string): string {
  return GUARD_PREFIX + node;
}

/**
 * Returns the name of the cluster property which records that a node's copy of a volume is ahead. The name
 * includes the node, so that two DRBD peers never overwrite each other's record.
 */
export function toNewerDataPropertyName({ volume, node }: Pick<NewerDataRecord, 'volume' | 'node'>): string {
  return `${AHEAD_PREFIX}${toSafeName(volume)}-${node}`;
}

function toSafeName(volume: string): string {
  return volume.replaceAll(/[^\w.-]/g, '_');
}

/** Returns the name of the cluster property that stores a comparison. */
export function toComparisonPropertyName({ volume }: Comparison): string {
  return COMPARISON_PREFIX + toSafeName(volume);
}

/** Returns the name and the value of the cluster property that stores a comparison. */
export function formatComparison(comparison: Comparison): readonly [string, string] {
  const { volume, serial, isSealed } = comparison;
  return [toComparisonPropertyName(comparison), `${isSealed ? 'sealed' : 'unsealed'} ${volume} ${serial}`];
}

function parseComparison(value: string): Comparison {
  const [state, volume = '', serial] = value.split(' ');
  return { volume, serial, isSealed: state === 'sealed' };
}

/** Returns the name and the value of the cluster property which records that a DRBD copy is ahead. */
export function formatNewerDataRecord(record: NewerDataRecord): readonly [string, string] {
  const { volume, node, sinceMs, isGivenUp } = record;
  const state = isGivenUp ? 'given-up' : 'ahead';
  return [toNewerDataPropertyName(record), `${state} ${formatIsoSeconds(sinceMs)} ${volume} ${node}`];
}

/** Returns the name of the cluster property that stores an absence record. */
export function toAbsencePropertyName({ kind, volume, node }: AbsenceRecord): string {
  return `${ABSENCE_PREFIX}${kind}-${toSafeName(volume)}-${node}`;
}

/** Returns the name and the value of the cluster property that stores an absence record. */
export function formatAbsenceRecord(record: AbsenceRecord): readonly [string, string] {
  const { kind, volume, node, sinceMs } = record;
  return [toAbsencePropertyName(record), `${kind} ${formatIsoSeconds(sinceMs)} ${volume} ${node}`];
}

function parseAbsence(value: string): AbsenceRecord {
  const { volume, node, sinceMs } = parseAhead(value);
  return { kind: value.startsWith('absent ') ? 'absent' : 'left', volume, node, sinceMs };
}

function parseAhead(value: string): NewerDataRecord {
  const [state, since = '', volume = '', node = ''] = value.split(' ');
  return { volume, node, sinceMs: Date.parse(since) || 0, isGivenUp: state === 'given-up' };
}

/**
 * Extracts ganeti-ha's DRBD state from the cluster properties.
 *
 * Unknown values get the meaning that allows fewer failovers:
 * - A write guard counts as `releasing`.
 * - A newer-data record counts as still in force.
 * - An absence record counts as `left`.
 */
export function parseDrbdCibState(properties: Readonly<Record<string, string>>): DrbdCibState {
  const guards = new Map<string, GuardState>();
  const ahead: NewerDataRecord[] = [];
  const absences: AbsenceRecord[] = [];
  const comparisons: Comparison[] = [];

  for (const [name, value] of Object.entries(properties)) {
    if (name.startsWith(GUARD_PREFIX)) {
      guards.set(
        name.slice(GUARD_PREFIX.length),
        EXPLICIT_GUARD_STATES.find((state) => state === value) ?? 'releasing',
      );
    } else if (name.startsWith(AHEAD_PREFIX)) {
      ahead.push(parseAhead(value));
    } else if (name.startsWith(ABSENCE_PREFIX)) {
      absences.push(parseAbsence(value));
    } else if (name.startsWith(COMPARISON_PREFIX)) {
      comparisons.push(parseComparison(value));
    }
  }

  const exempt = properties[WRITE_GUARD_EXEMPT_VOLUMES_PROPERTY]?.match(/\S+/g) ?? [];
  return {
    siteHelper: properties[FENCE_PEER_HANDLER_PROPERTY],
    guards,
    ahead,
    absences,
    comparisons,
    exempt,
  };
}

/**
 * Whether both nodes have promised to store a newer-data record before they promote `volume` alone. The
 * promise lasts only until the copies connect, so the caller must also find the seal in a copy's metadata.
 */
export function hasSealRecord({ siteHelper, comparisons, exempt }: DrbdCibState, volume: string): boolean {
  const isSealed = comparisons.some((comparison) => comparison.volume === volume && comparison.isSealed);
  return isSealed && siteHelper !== undefined && !exempt.includes(volume);
}

/** Whether the CIB may lack records of `node`, because it stems from a partition without a majority. */
export function areRecordsIncomplete({ guards }: DrbdCibState, node: string): boolean {
  return guards.get(node) === 'incomplete';
}

/** Returns the record that `node` has newer data on `volume`. Records with `isGivenUp` are found too. */
export function findNewerDataRecord(
  { ahead }: DrbdCibState,
  volume: string,
  node: string,
): NewerDataRecord | undefined {
  return ahead.find((record) => record.volume === volume && record.node === node);
}

/** Returns a record that the mirror of `volume` has changed while `node` was absent. */
export function findAbsenceRecord(
  { absences }: DrbdCibState,
  volume: string,
  node: string,
): AbsenceRecord | undefined {
  return absences.find((record) => record.volume === volume && record.node === node);
}

/**
 * Returns the record that another node's copy of `volume` is ahead, which makes the copy on `node` outdated.
 */
export function findPeerNewerDataRecord(
  { ahead }: DrbdCibState,
  volume: string,
  node: string,
): NewerDataRecord | undefined {
  return ahead.find((record) => record.volume === volume && record.node !== node && !record.isGivenUp);
}

/**
 * Whether `node` has promised to store a newer-data record before it writes to `volume` without its DRBD
 * peer. If so, a missing record proves that no such write has happened.
 *
 * @param hasAnswered Whether the node has just listed its unrecorded writes. A relaxed guard then counts too,
 * because its node notes each such write in advance.
 */
export function mustRecordUnreplicatedWrites(
  { siteHelper, guards, exempt }: DrbdCibState,
  volume: string,
  node: string,
  hasAnswered?: boolean,
): boolean {
  const isGuarded =
    guards.get(node) === 'guarded' || (guards.get(node) === 'relaxed' && Boolean(hasAnswered));
  return siteHelper !== undefined && isGuarded && !exempt.includes(volume);
}
