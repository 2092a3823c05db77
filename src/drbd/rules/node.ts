// What a node records about its own DRBD devices, and which of them may write without their peers.

import { type Device, type DeviceSettings, isAhead, isConnected, isInSync } from './device.ts';
import { type AheadRecord, type DrbdRecords, findRecord, findRival } from './records.ts';

export interface OwnDevice extends Device, Omit<DeviceSettings, 'volume'> {
  readonly volume: string;
  /** DRBD has called the handler for it, and waits for the answer. */
  readonly isAsking: boolean;
}

/** When this node began to write alone, for each volume whose record is not stored yet. Milliseconds since the epoch. */
export type Unrecorded = Readonly<Record<string, number>>;

export interface DrbdNodeFacts {
  /** Ganeti's name of this node. */
  readonly me: string;
  readonly nowMs: number;
  readonly devices: readonly OwnDevice[];
  readonly records: DrbdRecords;
  readonly unrecorded: Unrecorded;
}

/** Whether DRBD waits for the permission to go on without the peer: as a suspended primary, or to become primary. */
export function isWaiting(device: OwnDevice): boolean {
  const isSuspended = device.isSuspended && device.hasPolicy && device.role === 'Primary';
  return !isConnected(device) && (device.isAsking || isSuspended);
}

/** Adds the devices that are ahead now, and drops those whose peers have caught up. */
export function listUnrecorded({ me, nowMs, devices, records, unrecorded }: DrbdNodeFacts): Unrecorded {
  const entries = new Map(Object.entries(unrecorded));
  for (const device of devices) {
    const { volume } = device;
    const own = findRecord(records, volume, me);
    // Writes that were given up count again if the guest goes on here, and nobody has used the other copy.
    const isReplaced = own?.isGivenUp === true && findRival(records, volume, me) !== undefined;
    const isRecorded = own?.isGivenUp === false && isAhead(device);
    if (isInSync(device) || isReplaced || isRecorded) {
      entries.delete(volume);
    } else if (isAhead(device)) {
      entries.set(volume, entries.get(volume) ?? own?.sinceMs ?? nowMs);
    }
  }
  // Without a device nothing is written any more, so a record that exists stays as it is.
  const isKnown = (volume: string): boolean =>
    findRecord(records, volume, me) !== undefined && !devices.some((device) => device.volume === volume);
  return Object.fromEntries([...entries].filter(([volume]) => !isKnown(volume)));
}

/** The records of this node that still count, so that it can store them again if another CIB replaces its own. */
export function listOwnRecords({ me, devices, records }: DrbdNodeFacts): Unrecorded {
  const isObsolete = (volume: string): boolean =>
    devices.some((device) => device.volume === volume && isInSync(device));
  const own = records.ahead.filter(
    ({ volume, node, isGivenUp }) => node === me && !isGivenUp && !isObsolete(volume),
  );
  return Object.fromEntries(own.map(({ volume, sinceMs }) => [volume, sinceMs]));
}

/** The records that this node has to store: for writes that it has made, and for those that `waiting` want to make. */
export function listDueRecords(facts: DrbdNodeFacts, waiting: readonly OwnDevice[]): readonly AheadRecord[] {
  const { me, nowMs, records, unrecorded } = facts;
  const volumes = new Set([...Object.keys(unrecorded), ...waiting.map(({ volume }) => volume)]);
  return [...volumes].map((volume) => ({
    volume,
    node: me,
    sinceMs: findRecord(records, volume, me)?.sinceMs ?? unrecorded[volume] ?? nowMs,
    isGivenUp: false,
  }));
}

/** Longer than a device believes in a connection that has ended. */
const STALE_BELIEF_MS = 60_000;

/**
 * The records that a resync has made obsolete. A node removes its own record under the lock that its handler takes, so
 * the next loss of the peer stores a new one. The record of the peer may be newer than what this end knows of their
 * connection. Only a primary removes it, and only an old one, which would otherwise suspend its guest at the next loss.
 * Scenario: `a-record-ends-with-the-resync`.
 */
export function listObsoleteRecords({ me, nowMs, devices, records }: DrbdNodeFacts): readonly AheadRecord[] {
  return records.ahead.filter(({ volume, node, sinceMs }) => {
    const device = devices.find((candidate) => candidate.volume === volume);
    if (device === undefined || !isInSync(device)) return false;
    const isOnlyPrimary = device.role === 'Primary' && device.peerRole === 'Secondary';
    return node === me || (isOnlyPrimary && nowMs - sinceMs > STALE_BELIEF_MS);
  });
}

/**
 * The records that must still prevent a promotion here while Pacemaker is stopped. Their removal would not be seen then,
 * so a copy that has caught up, or on which the guest runs, ends them.
 */
export function listLastingRivals(
  me: string,
  devices: readonly OwnDevice[],
  ahead: readonly AheadRecord[],
): readonly AheadRecord[] {
  const isCurrent = (volume: string): boolean =>
    devices.some((device) => device.volume === volume && (isInSync(device) || device.role === 'Primary'));
  return ahead.filter(({ volume, node, isGivenUp }) => node !== me && !isGivenUp && !isCurrent(volume));
}

/** The volumes on which this node must not write alone without a record. */
export type Duty = { readonly kind: 'none' } | { readonly kind: 'all'; readonly except: readonly string[] };

/** A promise that is being withdrawn still binds: the withdrawal may not have reached the other nodes. */
export function readDuty({ siteHelper, guards, exempt }: DrbdRecords, me: string): Duty {
  return siteHelper !== undefined && guards.has(me) ? { kind: 'all', except: exempt } : { kind: 'none' };
}

export type Verdict =
  | { readonly kind: 'allow' }
  | { readonly kind: 'refuse' | 'wait'; readonly because: string; readonly isOutdated?: true };

export interface VerdictFacts extends Pick<DrbdNodeFacts, 'me' | 'records'> {
  readonly duty: Duty;
  /** Why the record of this device was not stored. Undefined: a partition with authority has it. */
  readonly failure: string | undefined;
}

/**
 * Decides whether a device may go on without its peer. `records` were read after this node had written its own, so of
 * two nodes that ask at the same time at least one sees the other. A promotion cannot wait: DRBD does not connect meanwhile.
 * Scenarios: `a-primary-without-quorum-does-not-write-alone`, `an-outdated-copy-is-not-promoted-whoever-asks`.
 */
export function decideVerdict({ volume, role }: OwnDevice, facts: VerdictFacts): Verdict {
  const { me, records, duty, failure } = facts;
  const rival = findRival(records, volume, me);
  const isBound = duty.kind === 'all' && !duty.except.includes(volume);
  const because = rival ? `the copy on ${rival.node} has newer writes` : isBound ? failure : undefined;
  if (because === undefined) return { kind: 'allow' };
  return { kind: role === 'Primary' ? 'wait' : 'refuse', because, ...(rival && { isOutdated: true }) };
}
