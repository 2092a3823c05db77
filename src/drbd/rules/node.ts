// Decides which of its DRBD copies a node records in the CIB as ahead of their peers, and which devices may
// write without their peers.
// See docs/internals/drbd-records.md.

import {
  type Device,
  type DeviceSettings,
  isConnected,
  isInSync,
  mayHaveNewerDataThanPeer,
} from './device.ts';
import {
  type DrbdCibState,
  findNewerDataRecord,
  findPeerNewerDataRecord,
  hasSealRecord,
  type NewerDataRecord,
} from './newer-data-records.ts';

/** A DRBD device on this node that has a backing volume. */
export interface LocalDevice extends Device, Pick<DeviceSettings, 'hasPolicy' | 'allowsTwoPrimaries'> {
  readonly volume: string;
  /** Whether DRBD has called the fence-peer handler for this device, and is waiting for the answer. */
  readonly hasPendingCall: boolean;
  /** How long the pending call has waited. */
  readonly callAgeMs?: number | undefined;
}

/**
 * For each volume, the time at which this node began to write without its DRBD peer, in milliseconds since
 * the epoch.
 */
export type NewerDataSinceMsByVolume = Readonly<Record<string, number>>;

/** The DRBD devices of this node, and the records of which copies are ahead of their peers. */
export interface DrbdNodeFacts {
  /** Ganeti's name of this node. */
  readonly me: string;
  readonly nowMs: number;
  readonly devices: readonly LocalDevice[];
  readonly records: DrbdCibState;
  /**
   * The volumes to which this node has written without its peer, and has not yet recorded that in the CIB.
   */
  readonly unrecorded: NewerDataSinceMsByVolume;
}

/** Whether a device waits for permission to continue without its peer, or to be promoted without it. */
export function isAwaitingFencePeerVerdict(device: LocalDevice): boolean {
  const isSuspendedPrimary = device.isSuspended && device.hasPolicy && device.role === 'Primary';
  return !isConnected(device) && (device.hasPendingCall || isSuspendedPrimary);
}

/** Returns the volumes that have newer data here than on the DRBD peer, but no record of that in the CIB. */
export function computePendingNewerDataRecords({
  me,
  nowMs,
  devices,
  records,
  unrecorded,
}: DrbdNodeFacts): NewerDataSinceMsByVolume {
  const entries = new Map(Object.entries(unrecorded));

  for (const device of devices) {
    const { volume } = device;
    const ownRecord = findNewerDataRecord(records, volume, me);
    // Somebody may have agreed to discard this copy's newer data (`isGivenUp`). That decision is final only
    // once the peer has written to its own copy. Until then, further writes here need a new record.
    const isReplaced =
      ownRecord?.isGivenUp === true && findPeerNewerDataRecord(records, volume, me) !== undefined;
    const isRecorded = ownRecord?.isGivenUp === false && mayHaveNewerDataThanPeer(device);

    if (isInSync(device) || isReplaced || isRecorded) {
      entries.delete(volume);
    } else if (mayHaveNewerDataThanPeer(device)) {
      entries.set(volume, entries.get(volume) ?? ownRecord?.sinceMs ?? nowMs);
    }
  }

  // A volume without a DRBD device gets no more writes, so its newer-data record needs no update.
  const hasFinalRecord = (volume: string): boolean =>
    findNewerDataRecord(records, volume, me) !== undefined &&
    !devices.some((device) => device.volume === volume);
  return Object.fromEntries([...entries].filter(([volume]) => !hasFinalRecord(volume)));
}

/**
 * Returns the volumes for which this node has a valid newer-data record in the CIB.
 *
 * The caller saves them on disk, to restore the records if another node's CIB replaces this one.
 */
export function listOwnNewerDataRecords({ me, devices, records }: DrbdNodeFacts): NewerDataSinceMsByVolume {
  const isObsolete = (volume: string): boolean =>
    devices.some((device) => device.volume === volume && isInSync(device));

  const valid = records.ahead.filter(
    ({ volume, node, isGivenUp }) => node === me && !isGivenUp && !isObsolete(volume),
  );
  return Object.fromEntries(valid.map(({ volume, sinceMs }) => [volume, sinceMs]));
}

/**
 * Returns the newer-data records that this node must add to the CIB. A record is needed for:
 * - each volume that was already written without its DRBD peer
 * - each device in `waiting`, which is about to write without its peer
 */
export function listNewerDataRecordsToStore(
  facts: DrbdNodeFacts,
  waiting: readonly LocalDevice[],
): readonly NewerDataRecord[] {
  const { me, nowMs, records, unrecorded } = facts;
  const volumes = new Set([...Object.keys(unrecorded), ...waiting.map(({ volume }) => volume)]);

  return [...volumes].map((volume) => ({
    volume,
    node: me,
    sinceMs: findNewerDataRecord(records, volume, me)?.sinceMs ?? unrecorded[volume] ?? nowMs,
    isGivenUp: false,
  }));
}

/** An upper bound on the time for which a device still shows a broken connection as established. */
const STALE_CONNECTION_MS = 60_000;

/**
 * Returns the newer-data records that may be removed from the CIB, because both copies are in sync again.
 * Scenario: `a-record-ends-with-the-resync`.
 */
export function listObsoleteNewerDataRecords({
  me,
  nowMs,
  devices,
  records,
}: DrbdNodeFacts): readonly NewerDataRecord[] {
  return records.ahead.filter(({ volume, node, sinceMs }) => {
    const device = devices.find((candidate) => candidate.volume === volume);
    if (device === undefined || !isInSync(device)) return false;

    // This node's own newer-data record can be removed at once, even if the peer is just being lost again.
    // The fence-peer handler waits for the lock that our caller holds, and then stores a new record.
    if (node === me) return true;

    // A primary also removes its peer's newer-data record. Otherwise the local copy would count as outdated
    // at the next disconnection, and the guest's I/O would stay suspended.
    //
    // A recent record is kept. It may be about a disconnection that this node has not noticed yet.
    const isOnlyPrimary = device.role === 'Primary' && device.peerRole === 'Secondary';
    return isOnlyPrimary && nowMs - sinceMs > STALE_CONNECTION_MS;
  });
}

/**
 * Returns the records that a DRBD peer has newer data than this node. The caller saves them on disk, to
 * refuse promotions even while Pacemaker is stopped.
 *
 * A record is dropped once the local copy is in sync or primary. Without Pacemaker, nothing else would show
 * that the record is obsolete.
 */
export function listRecordsBlockingPromotion(
  me: string,
  devices: readonly LocalDevice[],
  ahead: readonly NewerDataRecord[],
): readonly NewerDataRecord[] {
  const isCurrent = (volume: string): boolean =>
    devices.some((device) => device.volume === volume && (isInSync(device) || device.role === 'Primary'));

  return ahead.filter(({ volume, node, isGivenUp }) => node !== me && !isGivenUp && !isCurrent(volume));
}

/** The volumes that this node may write without its DRBD peer only after recording that in the CIB. */
export type WriteGuardedVolumes =
  | { readonly kind: 'none' }
  | { readonly kind: 'all'; readonly except: readonly string[]; readonly isRelaxed?: true };

/**
 * Returns the volumes that node `me` may write without its DRBD peer only after recording that in the CIB.
 *
 * A write guard in the state `releasing` still counts, because other nodes may not have seen that state yet.
 */
export function findWriteGuardedVolumes(
  { siteHelper, guards, exempt }: DrbdCibState,
  me: string,
): WriteGuardedVolumes {
  if (siteHelper === undefined || !guards.has(me)) return { kind: 'none' };

  return { kind: 'all', except: exempt, ...(guards.get(me) === 'relaxed' && { isRelaxed: true }) };
}

/**
 * The volumes that this node has promised not to promote alone without a newer-data record, by minor. Ganeti
 * reuses minors, so the entries of removed disks do not pile up.
 */
export type SealedVolumes = Readonly<Record<string, string>>;

/**
 * Returns the promises on which a peer may still rely. A peer that has connected has lost its seal, and the
 * seal of a volume that prefers availability does not count.
 */
export function keepBindingSeals(sealed: SealedVolumes, { devices, records }: DrbdNodeFacts): SealedVolumes {
  const released = [...devices.filter(isConnected).map(({ volume }) => volume), ...records.exempt];
  return Object.fromEntries(Object.entries(sealed).filter(([, volume]) => !released.includes(volume)));
}

/** The fence-peer handler's decision. `refuse` fails a promotion, and `wait` leaves the I/O suspended. */
export type FencePeerVerdict =
  | { readonly kind: 'allow' }
  | { readonly kind: 'refuse' | 'wait'; readonly because: string; readonly isOutdated?: true };

/**
 * The input of `decideFencePeerVerdict`: the outcome of this node's attempt to record its copies as ahead.
 */
export interface FencePeerVerdictFacts extends Pick<DrbdNodeFacts, 'me' | 'records'> {
  readonly guardScope: WriteGuardedVolumes;
  readonly sealed: SealedVolumes;
  /** The devices whose node may have missed a failover. See doubtful-copies.ts. */
  readonly doubtful?: readonly LocalDevice[];
  /**
   * Why the local copy could not be recorded as ahead in the CIB, or undefined if the record was committed.
   */
  readonly failure: string | undefined;
  /** Whether the lease of the other of two nodes has certainly expired. See lease.ts. */
  readonly hasOutlastedPeer?: boolean;
  /** Whether the local state file cannot be written, so that a write without a record would be forgotten. */
  readonly isStateUnwritable?: boolean;
}

/**
 * How long a node with a relaxed guard waits before it writes without a record. A secondary notices a broken
 * connection up to this much later, and until then its connection history shows its copy as current.
 */
const PEER_NOTICE_MS = 15_000;

/**
 * Whether a guarded device may write now and be recorded later, because no other node relies on the guard.
 * That never holds for a promotion or during a live migration, where the peer may be writing too.
 */
function mayRecordLater(device: LocalDevice, facts: FencePeerVerdictFacts, isRelaxed = false): boolean {
  const { role, allowsTwoPrimaries, callAgeMs = PEER_NOTICE_MS } = device;
  if (role !== 'Primary' || allowsTwoPrimaries || facts.isStateUnwritable) return false;

  return facts.hasOutlastedPeer || (isRelaxed && callAgeMs >= PEER_NOTICE_MS);
}

/**
 * Decides whether a DRBD device may continue without its peer.
 *
 * The caller must first store this node's newer-data record, and then read `records` from the CIB. If both
 * peers do so at the same time, at least one sees the other's record and does not write.
 * Scenarios: `a-primary-without-quorum-does-not-write-alone`,
 * `an-outdated-copy-is-not-promoted-whoever-asks`.
 */
export function decideFencePeerVerdict(device: LocalDevice, facts: FencePeerVerdictFacts): FencePeerVerdict {
  const { volume, role, disk } = device;
  const { me, records, guardScope, failure } = facts;

  // A primary can wait with its I/O suspended. A promotion is refused instead, because DRBD does not connect
  // to its peer while the fence-peer handler for a promotion runs.
  const denial = role === 'Primary' ? 'wait' : 'refuse';

  const peerRecord = findPeerNewerDataRecord(records, volume, me);
  if (peerRecord !== undefined) {
    return { kind: denial, because: `the copy on ${peerRecord.node} has newer writes`, isOutdated: true };
  }
  if (facts.doubtful?.includes(device)) return { kind: denial, because: 'its peer may have newer writes' };

  // A disk is only `Consistent` until it connects or is promoted, so a seal never suspends a running guest.
  // Scenario: `a-sealed-copy-is-not-promoted-alone-without-a-record`.
  const hasPromised = Object.values(facts.sealed).includes(volume) || hasSealRecord(records, volume);
  const mayPeerBeSealed = hasPromised && disk === 'Consistent';
  if (mayPeerBeSealed && failure !== undefined) return { kind: denial, because: failure };

  const needsRecord =
    guardScope.kind === 'all' &&
    !guardScope.except.includes(volume) &&
    !mayRecordLater(device, facts, guardScope.isRelaxed);
  if (needsRecord && failure !== undefined) return { kind: denial, because: failure };

  return { kind: 'allow' };
}
