// Decides how a node lists its mirrors that are in sync.
// See docs/internals/drbd-records.md.

import { isAsynchronous, isInSync } from './device.ts';
import {
  type AheadRecord,
  type CopyList,
  findMirrorRecord,
  isMirrorReplaced,
  type MirrorRecord,
} from './list.ts';
import type { DrbdNodeFacts, LocalDevice } from './node.ts';
import { type ListChange, listMirrorRecords, planMirrorRecords, toAheadPropertyName } from './properties.ts';

export interface ListingFacts extends DrbdNodeFacts {
  /** Whether running guests should be able to write alone without asking, as during a pause. */
  readonly isReleased: boolean;
  /** The volumes that belong to no instance any more. */
  readonly removed: readonly string[];
}

/** A change of the list, and what follows from it for the devices whose mirrors it lists. */
interface ListingPlan extends ListChange {
  /** The devices that must ask from now on. That has to be in force before the change is committed. */
  readonly current: readonly LocalDevice[];
  /** The devices that need not ask once the change is committed. */
  readonly free: readonly LocalDevice[];
}

type SyncedDevice = LocalDevice & { readonly peer: string };

/**
 * Plans the change after which the list names exactly the two copies of each mirror that is in sync.
 * Scenario: `a-record-ends-with-the-resync`.
 */
export function planListing(facts: ListingFacts): ListingPlan {
  const { me, list, isReleased, removed } = facts;
  const synced = facts.devices
    .filter((device): device is SyncedDevice => isInSync(device) && device.peer !== undefined)
    .filter(({ volume, peer }) => !isMirrorReplaced(list, volume, [me, peer]));
  const ended = synced.flatMap((device) => listEndedAheadRecords(facts, device)).map(toAheadPropertyName);
  if (list.mode !== 'complete') return { set: [], remove: ended, current: [], free: [] };

  // Without the policy or with protocol A, a write can miss the peer although the handler was never called.
  const listed = synced.filter(isSolePrimary);
  const free = listed.filter((device) => isReleased || !device.hasPolicy || isAsynchronous(device));
  const current = listed.filter((device) => !free.includes(device));

  const stored = listMirrorRecords(list, me);
  const records = new Map(
    stored.filter((record) => isRecordKept(list, removed, record)).map((kept) => [kept.volume, kept]),
  );
  for (const device of listed) {
    records.set(device.volume, toMirrorRecord(facts, device, free.includes(device) ? 'free' : 'current'));
  }

  // A device becomes free only after a commit, even if the list already says so.
  const isUnchanged =
    records.size === stored.length && stored.every((old) => records.get(old.volume) === old);
  const mustWrite = !isUnchanged || free.some(({ isFree }) => !isFree);
  const { set, remove } = mustWrite ? planMirrorRecords(me, [...records.values()]) : { set: [], remove: [] };

  return { set, remove: [...remove, ...ended], current, free };
}

function isSolePrimary({ role, peerRole }: LocalDevice): boolean {
  return role === 'Primary' && peerRole === 'Secondary';
}

/**
 * Whether a mirror record stays stored. The newest record of a removed volume goes last, because an
 * older one would count again without it.
 */
export function isRecordKept(list: CopyList, removed: readonly string[], record: MirrorRecord): boolean {
  const records = list.mirrors.get(record.volume) ?? [];
  const isSuperseded = records.some(({ seconds }) => seconds > record.seconds);
  return !isSuperseded && (records.length > 1 || !removed.includes(record.volume));
}

/** Returns the record that lists a device's mirror, which is the stored one if that is still right. */
function toMirrorRecord(
  { me, nowMs, list }: ListingFacts,
  { volume, peer }: SyncedDevice,
  state: 'current' | 'free',
): MirrorRecord {
  const stored = findMirrorRecord(list, volume);
  if (stored?.primary === me && stored.secondary === peer && stored.state === state) return stored;

  const earliest = (list.mirrors.get(volume) ?? []).map(({ seconds }) => seconds + 1);
  const seconds = Math.max(Math.floor(nowMs / 1_000), ...earliest);
  return { volume, primary: me, secondary: peer, state, seconds };
}

/** An upper bound on the time for which a device still shows a broken connection as established. */
const STALE_CONNECTION_MS = 60_000;

/** Returns the `ahead` entries that this node deletes, because the device is in sync with its peer. */
function listEndedAheadRecords(
  { me, nowMs, list }: ListingFacts,
  device: SyncedDevice,
): readonly AheadRecord[] {
  const records = list.ahead.get(device.volume) ?? [];

  // A recent entry of the peer may be about a disconnection that this node has not noticed yet.
  if (isSolePrimary(device)) {
    return records.filter(
      ({ node, sinceMs = 0 }) => node !== device.peer || Math.abs(nowMs - sinceMs) > STALE_CONNECTION_MS,
    );
  }

  // Any other node deletes only its own entry, and not if that would make a former copy look good.
  const mirror = findMirrorRecord(list, device.volume);
  const named = [...records.map(({ node }) => node), ...(mirror ? [mirror.primary, mirror.secondary] : [])];
  const hasOutsider = named.some((node) => node !== me && node !== device.peer);
  return hasOutsider ? [] : records.filter(({ node }) => node === me);
}
