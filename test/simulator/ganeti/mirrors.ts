// DRBD: which copies get the writes of an instance, when they catch up, and what each end reports.

import {
  findLivePeer,
  findMirrorEnd,
  readDiskState,
  settleConnections,
  wipeDrbdDevice,
} from './drbd-devices.ts';
import { callUnfencePeer } from './drbd-handler.ts';
import type { DiskCopy, Ganeti, GanetiHost } from './state.ts';

/** The default duration of a resync, as for a small disk on a fast network. */
const SYNC_MS = 10_000;

/** The interval at which a guest acknowledges writes. A shorter gap in the replication loses nothing. */
const WRITE_MS = 250;

/** Sets the nodes between which DRBD replicates the instance from now on. */
export function setMirror(ganeti: Ganeti, name: string, nodes: readonly string[]): void {
  ganeti.mirrors.set(name, nodes);
  settleMirrors(ganeti);
}

/** Returns both ends of a mirror if they are connected and packets pass between them, and otherwise none. */
export function findConnectedEnds(ganeti: Ganeti, name: string): readonly GanetiHost[] {
  const first = ganeti.findHost(ganeti.mirrors.get(name)?.[0] ?? '');
  const end = first && findMirrorEnd(first, name);
  const peer = end && findLivePeer(ganeti, end);
  return end && peer ? [end.on, peer.on] : [];
}

/**
 * Updates all mirrors, so that copies fall behind or begin to catch up. Call it after each change of guests,
 * devices or the network.
 */
export function settleMirrors(ganeti: Ganeti): void {
  for (const name of ganeti.mirrors.keys()) {
    if (ganeti.shared.has(name)) continue;

    settleConnections(ganeti, name);
    settleResync(ganeti, name);
    exchangeStates(ganeti, name);

    for (const peer of findSkippedPeers(ganeti, name, () => true)) {
      if (peer.copies.get(name)?.state !== 'good') continue;
      changeCopy(peer, name, { state: 'behind' });
      ganeti.world.log(peer.host, `${name}: the copy here falls behind`);
    }

    if (findPeersLosingWrites(ganeti, name).length === 0) continue;
    ganeti.world.clock.after(WRITE_MS, () => {
      for (const peer of findPeersLosingWrites(ganeti, name)) changeCopy(peer, name, { lacksWrites: true });
    });
  }
}

/** Lets each connected end learn the state of the other. */
function exchangeStates(ganeti: Ganeti, name: string): void {
  const target = ganeti.resyncs.get(name)?.target;
  for (const on of findConnectedEnds(ganeti, name)) {
    const link = on.drbd.get(name)?.link;
    if (link === undefined) continue;

    const syncState = target === on ? 'SyncTarget' : 'SyncSource';
    link.connection = target === undefined ? 'Connected' : syncState;
    link.peerRole = link.peerDevice.role;
    link.peerDisk = readDiskState(link.peer, name);
  }
}

/** Whether DRBD holds writes back, as it does while it waits for a silent peer or is suspended. */
function isWriteBlocked(ganeti: Ganeti, on: GanetiHost, name: string): boolean {
  const end = findMirrorEnd(on, name);
  if (end === undefined) return false;
  return end.device.isSuspended || (end.device.link !== undefined && !findLivePeer(ganeti, end));
}

/** Returns the hosts whose copies do not get the writes of a guest on one of the selected hosts. */
function findSkippedPeers(
  ganeti: Ganeti,
  name: string,
  isSelected: (writer: GanetiHost) => boolean,
): readonly GanetiHost[] {
  const connected = findConnectedEnds(ganeti, name);
  const skipped: GanetiHost[] = [];

  for (const writer of ganeti.hosts) {
    const copy = writer.copies.get(name);
    const runsOnGoodCopy = writer.guests.get(name)?.status === 'running' && copy?.state === 'good';
    if (!runsOnGoodCopy || !isSelected(writer) || isWriteBlocked(ganeti, writer, name)) continue;

    // A copy from before a reinstallation is no longer written, so it cannot fall behind.
    const peers = ganeti.hosts.filter(({ copies }) => copies.get(name)?.installation === copy.installation);
    for (const peer of peers) {
      const getsWrites = peer === writer || (connected.includes(writer) && connected.includes(peer));
      if (!getsWrites) skipped.push(peer);
    }
  }

  return skipped;
}

/**
 * Returns the hosts whose copies are about to miss their first acknowledged write. The clients are in the
 * common network, so they get no acknowledgement from a host that is cut off.
 */
function findPeersLosingWrites(ganeti: Ganeti, name: string): readonly GanetiHost[] {
  const skipped = findSkippedPeers(ganeti, name, ({ host }) => host.segment === 0);
  return skipped.filter(({ copies }) => copies.get(name)?.lacksWrites !== true);
}

function changeCopy({ copies }: GanetiHost, name: string, change: Partial<DiskCopy>): void {
  const copy = copies.get(name);
  if (copy !== undefined) copies.set(name, { ...copy, ...change });
}

const NEWEST_FIRST: readonly DiskCopy['state'][] = ['good', 'behind', 'blank', 'incomplete'];

/**
 * Starts or cancels the resync of a mirror. DRBD needs no job for it. The target's copy is unusable until the
 * resync has finished.
 */
function settleResync(ganeti: Ganeti, name: string): void {
  const { world, resyncs } = ganeti;
  const ends = findConnectedEnds(ganeti, name).filter(({ failedDisks }) => !failedDisks.has(name));
  const rankOf = ({ copies }: GanetiHost): number => NEWEST_FIRST.indexOf(copies.get(name)?.state ?? 'blank');
  const [source, other] = ends.toSorted((left, right) => rankOf(left) - rankOf(right));
  const target =
    source !== undefined && other !== undefined && rankOf(other) > rankOf(source) ? other : undefined;

  const running = resyncs.get(name);
  if (running !== undefined && running.target === target) return;
  running?.timer.cancel();
  resyncs.delete(name);
  if (source === undefined || target === undefined) return;

  changeCopy(target, name, { state: 'incomplete' });
  const { resyncMs = SYNC_MS } = ganeti.faults;
  const timer = world.clock.after(resyncMs, () => {
    resyncs.delete(name);
    const copy = source.copies.get(name);
    if (copy === undefined || !target.copies.has(name)) return;
    target.copies.set(name, copy);
    world.log(target.host, `${name}: the copy here is in sync`);
    settleMirrors(ganeti);
    callUnfencePeer(ganeti, source);
  });
  resyncs.set(name, { target, timer, beganMs: world.clock.now(), endMs: world.clock.now() + resyncMs });
}

/** Makes a volume fail. DRBD detaches it, and a guest on this host continues with the peer's copy. */
export function failDisk(ganeti: Ganeti, ganetiHost: GanetiHost, name: string): void {
  ganetiHost.failedDisks.add(name);
  changeCopy(ganetiHost, name, { state: 'incomplete' });
  settleMirrors(ganeti);
}

/**
 * Makes an outdated copy the current one, because a guest runs on it. The result is a split brain: the copy
 * with the newer writes can never connect again.
 */
export function adoptOldCopy({ world, hosts }: Ganeti, ganetiHost: GanetiHost, name: string): void {
  const { installation } = ganetiHost.copies.get(name) ?? {};
  const newer = hosts.filter(({ copies }) => {
    const copy = copies.get(name);
    return copy?.state === 'good' && copy.installation === installation;
  });

  changeCopy(ganetiHost, name, { state: 'good', lacksWrites: false });
  for (const peer of newer) {
    changeCopy(peer, name, { state: 'diverged' });
    world.log(peer.host, `${name}: the copy here has diverged`);
  }
}

/** Deletes an instance's data and its DRBD device on a host. */
export function removeCopy(ganeti: Ganeti, ganetiHost: GanetiHost, name: string): void {
  wipeDrbdDevice(ganetiHost, name);
  const wasPresent = ganetiHost.copies.delete(name);
  if (wasPresent) ganeti.world.log(ganetiHost.host, `${name}: the copy here is removed`);
}

/** Returns the time until an end notices that its peer is silent. A shutdown of the device waits as long. */
export function getPeerTimeoutLeftMs({ world }: Ganeti, { drbd }: GanetiHost, name: string): number {
  return Math.max(0, (drbd.get(name)?.link?.timeout?.endMs ?? 0) - world.clock.now());
}

/** Returns the progress of an instance's resync, or undefined if none runs. */
export function findResyncPercent({ resyncs, world }: Ganeti, name: string): number | undefined {
  const resync = resyncs.get(name);
  return resync && (100 * (world.clock.now() - resync.beganMs)) / (resync.endMs - resync.beganMs);
}

/** Ganeti's numbers for the state of the local disk (Constants.hs, ldsOkay and the following). */
const LOCAL_DISK = { okay: 1, syncing: 2, unknown: 3, faulty: 4 } as const;

export interface DrbdStatus {
  readonly is_degraded: boolean;
  readonly ldisk_status: number;
  readonly sync_percent: number | null;
}

/**
 * Returns the status that noded reads in /proc/drbd (lib/storage/drbd.py, GetSyncStatus), or undefined if
 * there is no device.
 *
 * An end without a peer reports its copy as up to date, however old it is. An end does not report that its
 * peer's disk has failed.
 */
export function readDrbdStatus(ganeti: Ganeti, ganetiHost: GanetiHost, name: string): DrbdStatus | undefined {
  const device = ganetiHost.drbd.get(name);
  if (device === undefined) return undefined;
  if (ganetiHost.failedDisks.has(name)) {
    return { is_degraded: true, ldisk_status: LOCAL_DISK.faulty, sync_percent: null };
  }

  const isSyncing = device.link?.connection.startsWith('Sync') === true;
  const isUpToDate = readDiskState(ganetiHost, name) === 'UpToDate';
  const staleStatus = isSyncing ? LOCAL_DISK.syncing : LOCAL_DISK.unknown;
  return {
    is_degraded: device.link === undefined || isSyncing || !isUpToDate,
    ldisk_status: isUpToDate ? LOCAL_DISK.okay : staleStatus,
    sync_percent: (isSyncing ? findResyncPercent(ganeti, name) : undefined) ?? null,
  };
}
