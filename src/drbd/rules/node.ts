// Decides which records a node stores for its DRBD devices, and which devices may write without their peers.
// See docs/internals/drbd-records.md.

import { type Device, type DeviceSettings, isAheadOfPeer, isConnected, isInSync } from './device.ts';
import { type AheadRecord, type DrbdRecords, findPeerRecord, findRecord } from './records.ts';

/** A DRBD device on this node that has a backing volume. */
export interface LocalDevice extends Device, Omit<DeviceSettings, 'volume'> {
  readonly volume: string;
  /** Whether DRBD has called the fence-peer handler for this device, and is waiting for the answer. */
  readonly hasPendingCall: boolean;
}

/** For each volume, the time at which this node began to write alone, in milliseconds since the epoch. */
export type AheadSinceByVolume = Readonly<Record<string, number>>;

/** The devices of this node, and what has been recorded about them. */
export interface DrbdNodeFacts {
  /** Ganeti's name of this node. */
  readonly me: string;
  readonly nowMs: number;
  readonly devices: readonly LocalDevice[];
  readonly records: DrbdRecords;
  /** The volumes to which this node has written alone, and whose records are not in the CIB yet. */
  readonly unrecorded: AheadSinceByVolume;
}

/** Whether a device waits for permission to continue without its peer, or to be promoted without it. */
export function isAwaitingVerdict(device: LocalDevice): boolean {
  const isSuspendedPrimary = device.isSuspended && device.hasPolicy && device.role === 'Primary';
  return !isConnected(device) && (device.hasPendingCall || isSuspendedPrimary);
}

/**
 * Returns the volumes that still need a record: `unrecorded`, plus the devices that are ahead now, minus
 * those that have a record or whose peers have caught up.
 */
export function listUnrecordedWrites({
  me,
  nowMs,
  devices,
  records,
  unrecorded,
}: DrbdNodeFacts): AheadSinceByVolume {
  const entries = new Map(Object.entries(unrecorded));

  for (const device of devices) {
    const { volume } = device;
    const ownRecord = findRecord(records, volume, me);
    // Writes that were given up count again if the guest continues here and nobody has used the other copy.
    const isReplaced = ownRecord?.isGivenUp === true && findPeerRecord(records, volume, me) !== undefined;
    const isRecorded = ownRecord?.isGivenUp === false && isAheadOfPeer(device);

    if (isInSync(device) || isReplaced || isRecorded) {
      entries.delete(volume);
    } else if (isAheadOfPeer(device)) {
      entries.set(volume, entries.get(volume) ?? ownRecord?.sinceMs ?? nowMs);
    }
  }

  // A volume without a device gets no more writes, so an existing record for it stays as it is.
  const hasFinalRecord = (volume: string): boolean =>
    findRecord(records, volume, me) !== undefined && !devices.some((device) => device.volume === volume);
  return Object.fromEntries([...entries].filter(([volume]) => !hasFinalRecord(volume)));
}

/** Returns this node's valid records, which it must store again if another node's CIB replaces its own. */
export function listOwnRecords({ me, devices, records }: DrbdNodeFacts): AheadSinceByVolume {
  const isObsolete = (volume: string): boolean =>
    devices.some((device) => device.volume === volume && isInSync(device));

  const valid = records.ahead.filter(
    ({ volume, node, isGivenUp }) => node === me && !isGivenUp && !isObsolete(volume),
  );
  return Object.fromEntries(valid.map(({ volume, sinceMs }) => [volume, sinceMs]));
}

/** Returns the records that this node has to store: for its unrecorded writes, and for `waiting` devices. */
export function listDueRecords(
  facts: DrbdNodeFacts,
  waiting: readonly LocalDevice[],
): readonly AheadRecord[] {
  const { me, nowMs, records, unrecorded } = facts;
  const volumes = new Set([...Object.keys(unrecorded), ...waiting.map(({ volume }) => volume)]);

  return [...volumes].map((volume) => ({
    volume,
    node: me,
    sinceMs: findRecord(records, volume, me)?.sinceMs ?? unrecorded[volume] ?? nowMs,
    isGivenUp: false,
  }));
}

/** An upper bound on the time for which a device still shows a broken connection as established. */
const STALE_CONNECTION_MS = 60_000;

/**
 * Returns the records that a resync has made obsolete, and that this node may remove.
 * Scenario: `a-record-ends-with-the-resync`.
 */
export function listObsoleteRecords({ me, nowMs, devices, records }: DrbdNodeFacts): readonly AheadRecord[] {
  return records.ahead.filter(({ volume, node, sinceMs }) => {
    const device = devices.find((candidate) => candidate.volume === volume);
    if (device === undefined || !isInSync(device)) return false;

    // A node removes its own record under the handler's lock, so the next loss of the peer stores a new one.
    if (node === me) return true;

    // The peer's record may be about a break that this end has not noticed yet, so it must be old enough.
    // Only a primary removes it, because it would suspend that primary's guest at the next break.
    const isOnlyPrimary = device.role === 'Primary' && device.peerRole === 'Secondary';
    return isOnlyPrimary && nowMs - sinceMs > STALE_CONNECTION_MS;
  });
}

/**
 * Returns the peers' records that must still prevent a promotion on this node while Pacemaker is stopped.
 * The node cannot see their removal from the CIB then, so it drops one when its copy is in sync or primary.
 */
export function listBlockingPeerRecords(
  me: string,
  devices: readonly LocalDevice[],
  ahead: readonly AheadRecord[],
): readonly AheadRecord[] {
  const isCurrent = (volume: string): boolean =>
    devices.some((device) => device.volume === volume && (isInSync(device) || device.role === 'Primary'));

  return ahead.filter(({ volume, node, isGivenUp }) => node !== me && !isGivenUp && !isCurrent(volume));
}

/** The volumes that this node's guard covers: those to which it must not write alone without a record. */
export type GuardScope =
  | { readonly kind: 'none' }
  | { readonly kind: 'all'; readonly except: readonly string[] };

/**
 * Returns the volumes that the guard of node `me` covers. A guard that is being released still binds its
 * node, because the release may not have reached the other nodes.
 */
export function findGuardScope({ siteHelper, guards, exempt }: DrbdRecords, me: string): GuardScope {
  return siteHelper !== undefined && guards.has(me) ? { kind: 'all', except: exempt } : { kind: 'none' };
}

/** The answer to a device without a peer: `refuse` fails a promotion, and `wait` leaves the I/O suspended. */
export type FencePeerVerdict =
  | { readonly kind: 'allow' }
  | { readonly kind: 'refuse' | 'wait'; readonly because: string; readonly isOutdated?: true };

/** The outcome of this node's attempt to store its records, from which each device's verdict follows. */
export interface VerdictFacts extends Pick<DrbdNodeFacts, 'me' | 'records'> {
  readonly guardScope: GuardScope;
  /** Why the device's record was not stored, or undefined if it was committed with write quorum. */
  readonly failure: string | undefined;
}

/**
 * Decides whether a device may continue without its peer. `records` must have been read after this node wrote
 * its own, so that of two nodes that ask at the same time, at least one sees the other's record.
 * Scenarios: `a-primary-without-quorum-does-not-write-alone`,
 * `an-outdated-copy-is-not-promoted-whoever-asks`.
 */
export function decideFencePeerVerdict({ volume, role }: LocalDevice, facts: VerdictFacts): FencePeerVerdict {
  const { me, records, guardScope: guardScope, failure } = facts;

  // A promotion cannot wait, because DRBD does not connect while the handler runs.
  const denial = role === 'Primary' ? 'wait' : 'refuse';

  const peerRecord = findPeerRecord(records, volume, me);
  if (peerRecord !== undefined) {
    return { kind: denial, because: `the copy on ${peerRecord.node} has newer writes`, isOutdated: true };
  }

  const needsRecord = guardScope.kind === 'all' && !guardScope.except.includes(volume);
  if (needsRecord && failure !== undefined) return { kind: denial, because: failure };

  return { kind: 'allow' };
}
