// What noded and our hook answer when ganeti-ha asks about guests and mirrors, or ends what a migration left.

import type { NetResult, Stream } from '../../../src/env/env.ts';
import { DRBD_STATE, DRBD_WITNESS } from '../../../src/env/paths.ts';
import type { GuestsReport } from '../../../src/instances/node-hook.ts';
import { instanceOfDisk, MIGRATION_PORT, VOLUME_GROUP, volumeOf } from './config-file.ts';
import { forgetDrbd } from './drbd-devices.ts';
import { formatDevices } from './drbd-tools.ts';
import { failTransfer, stopGuest } from './guests.ts';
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
      forgetDrbd(to, instance);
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
  const { GANETI_MAINTD_PROBE: probed } = Object(vars);
  const target = ganeti.world.host(String(probed));
  if (target !== undefined) {
    const isUp = ganeti.world.connected(ganetiHost.host, target);
    return { guests: [], userDown: [], signOfLife: isUp ? `it answers at ${target.address}` : null };
  }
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
    ...(dead === undefined ? {} : { closed: closed.length }),
  };
}

/** What the script of the hook prints for a round. It has the state of each device, but not the progress of a resync. */
export function takeFingerprint(ganeti: Ganeti, ganetiHost: GanetiHost): string {
  const guests = [...ganetiHost.guests].map(([name, qemu]) => `${name} ${pidOf(qemu)}`);
  const devices = formatDevices(ganeti, ganetiHost).flatMap((line) => /^.* ds:\S+/.exec(line)?.[0] ?? []);
  // noded escapes the end of each line.
  return [...guests, ...devices, 'complete'].join('\\n');
}

/** What the script of the hook prints for `GANETI_MAINTD_DRBD`. */
export function reportMirrors(ganeti: Ganeti, ganetiHost: GanetiHost): string {
  const files = [DRBD_WITNESS, DRBD_STATE].map((path) => ganetiHost.host.disk.read(path));
  const remembered = files.flatMap((read) => (read.kind === 'text' ? read.text.trim() : []));
  return [...formatDevices(ganeti, ganetiHost), ...remembered, 'complete'].join('\\n');
}

/** The QMP socket of a guest. It answers the three commands of `askQemu`. Undefined for other paths. */
export function openQmpSocket({ guests }: GanetiHost, path: string): NetResult<Stream> | undefined {
  const qemu = guests.get(/\/ctrl\/(.+)\.qmp$/.exec(path)?.[1] ?? '');
  if (qemu === undefined) return undefined;
  const returns = [{}, { status: qemu.migration }, { status: qemu.status }];
  const value = returns.map((result) => `${JSON.stringify({ return: result })}\n`).join('');
  return {
    kind: 'ok',
    value: { write: () => {}, read: async () => ({ kind: 'ok', value }), close: () => {} },
  };
}

const pids = new WeakMap<Qemu, number>();

let lastPid = 0;

/** Each process gets its number when it is first asked. No log shows it. */
function pidOf(qemu: Qemu): number {
  if (!pids.has(qemu)) pids.set(qemu, ++lastPid);
  return pids.get(qemu) ?? 0;
}
