// What noded and our hook answer when ganeti-ha asks about guests and mirrors, or ends what a migration left.

import type { GuestsReport } from '../../../src/instances/node-hook.ts';
import { instanceOfDisk, MIGRATION_PORT, VOLUME_GROUP, volumeOf } from './config-file.ts';
import { failTransfer, stopGuest } from './guests.ts';
import { findConnectedEnds, readDrbdStatus } from './mirrors.ts';
import { readConfig } from './network.ts';
import type { Ganeti, GanetiHost, Qemu } from './state.ts';

/** Returns the payload of the answer. Undefined if the call fails, or if it is none of these calls. */
export function executeGuestCall(
  ganeti: Ganeti,
  path: string,
  to: GanetiHost,
  [argument, , isSuccess]: readonly unknown[],
): unknown {
  const name = String(Object(argument).name);
  switch (path) {
    case '/instance_list':
      return [...to.guests.keys()];
    case '/blockdev_getmirrorstatus_multi':
      return (Array.isArray(argument) ? argument : []).map(({ uuid }: { readonly uuid: string }) => {
        const status = readDrbdStatus(ganeti, to, instanceOfDisk(uuid));
        return status === undefined ? [false, `Can't find device ${uuid}`] : [true, status];
      });
    case '/bridges_exist':
      return null;
    case '/lv_list':
      return Object.fromEntries(
        [...to.copies.keys()].map((copy) => [`${VOLUME_GROUP}/${volumeOf(copy)}`, []]),
      );
    case '/blockdev_remove': {
      const instance = instanceOfDisk(String(Object(argument).logical_id[1]));
      // LVM removes no volume that is in use.
      if (to.drbd.has(instance) || to.guests.has(instance)) return undefined;
      to.copies.delete(instance);
      return null;
    }
    case '/instance_shutdown':
      stopGuest(ganeti, to, name);
      return null;
    case '/migration_info':
      return to.runtimes.has(name) ? `runtime of ${name}` : undefined;
    case '/instance_finalize_migration_dst':
      if (isSuccess !== true) return undefined;
      to.runtimes.add(name);
      return null;
    default:
      return undefined;
  }
}

/** What src/instances/node-hook.ts prints on this host. */
export function runGuestsHook(ganeti: Ganeti, ganetiHost: GanetiHost, vars: unknown): GuestsReport {
  const { GANETI_MAINTD_DEAD: dead, GANETI_MAINTD_PORT: port, GANETI_MAINTD_EXPORT: backup } = Object(vars);
  const { GANETI_MAINTD_COPIES: copies, GANETI_MAINTD_PROBE: probed } = Object(vars);
  const target = ganeti.world.host(String(probed));
  if (target !== undefined) {
    const isUp = ganeti.world.connected(ganetiHost.host, target);
    return { guests: [], userDown: [], signOfLife: isUp ? `it answers at ${target.address}` : null };
  }
  if (typeof copies === 'string')
    return { guests: [], userDown: [], incomplete: listIncomplete(ganetiHost, copies) };
  ganetiHost.backups.delete(backup);
  const addresses = typeof dead === 'string' && port === String(MIGRATION_PORT) ? dead.split(' ') : [];
  const closed = [...ganetiHost.guests].filter(([, { transfer }]) =>
    addresses.includes(transfer?.to.host.address ?? ''),
  );
  for (const [name] of closed) failTransfer(ganeti, ganetiHost, name);
  return {
    guests: [...ganetiHost.guests].map(([name, qemu]) => ({
      name,
      status: qemu.status,
      pid: pidOf(qemu),
      ...(qemu.migration === undefined ? {} : { migration: qemu.migration }),
      ...(qemu.transfer === undefined
        ? {}
        : { transferMs: ganeti.world.clock.now() - qemu.transfer.beganMs }),
      hasRuntime: ganetiHost.runtimes.has(name),
    })),
    poweredOff: [...ganetiHost.poweredOff],
    userDown: [...ganetiHost.userDown],
    twoPrimaries: listTwoPrimaries(ganeti, ganetiHost),
    ...(dead === undefined ? {} : { closed: closed.length }),
  };
}

/** What the script of the hook prints for a round. It has the state of each device, but not the progress of a resync. */
export function takeFingerprint(ganeti: Ganeti, ganetiHost: GanetiHost): string {
  const guests = [...ganetiHost.guests].map(([name, qemu]) => `${name} ${pidOf(qemu)}`);
  const devices = [...ganetiHost.drbd.keys()].map((name) => {
    const status = readDrbdStatus(ganeti, ganetiHost, name);
    return [name, status?.is_degraded, status?.ldisk_status, status?.sync_percent === null].join(' ');
  });
  // noded escapes the end of each line.
  return [...guests, ...devices, 'complete'].join('\\n');
}

/** What `drbdmeta` reads, also without a device. `copies`: words such as `0:xenvg/VOLUME_meta`. */
function listIncomplete(ganetiHost: GanetiHost, copies: string): number[] {
  return copies.split(' ').flatMap((word) => {
    const [, minor, volume = ''] = /^(\d+):.*\/(.*)_meta$/.exec(word) ?? [];
    return ganetiHost.copies.get(instanceOfDisk(volume))?.state === 'incomplete' ? [Number(minor)] : [];
  });
}

const pids = new WeakMap<Qemu, number>();

let lastPid = 0;

/** Each process gets its number when it is first asked. No log shows it. */
function pidOf(qemu: Qemu): number {
  if (!pids.has(qemu)) pids.set(qemu, ++lastPid);
  return pids.get(qemu) ?? 0;
}

/** The minor of an instance is its place in the configuration: see config-file.ts. */
function listTwoPrimaries(ganeti: Ganeti, ganetiHost: GanetiHost): number[] {
  if (ganeti.twoPrimaries.size === 0) return [];
  return Object.keys(readConfig(ganetiHost)?.instances ?? {}).flatMap((name, minor) =>
    ganeti.twoPrimaries.has(name) && findConnectedEnds(ganeti, name).includes(ganetiHost) ? [minor] : [],
  );
}
