// What noded and our hook answer when ganeti-ha asks about guests and mirrors, or ends what a migration left.

import type { NetResult, Stream } from '../../../src/env/env.ts';
import { DRBD_STATE, DRBD_WITNESS } from '../../../src/env/paths.ts';
import type { GuestsAnswer, GuestsRequest, ScriptRequest } from '../../../src/ganeti/guests-hook.ts';
import { instanceOfDisk, MIGRATION_PORT, VOLUME_GROUP, volumeOf } from './config-file.ts';
import { forgetDrbd } from './drbd-devices.ts';
import { formatDevices } from './drbd-tools.ts';
import { listStorage } from './equipment.ts';
import { failTransfer, stopGuest, wakeGuest } from './guests.ts';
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
    case '/vg_list':
      return listStorage(ganeti, to, 'groups');
    case '/extstorage_diagnose':
      return listStorage(ganeti, to, 'providers');
    case '/node_info':
      return [`${to.host.name}-${to.host.boot}`, null, null];
    case '/node_powercycle':
      return schedulePowerCycle(ganeti, to);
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

const POWERCYCLE_MS = 5_000;

/** noded answers first. So its success does not prove that the node is ever down. */
function schedulePowerCycle(ganeti: Ganeti, to: GanetiHost): string {
  const { boot } = to.host;
  ganeti.world.log(to.host, 'noded is asked for a power cycle');
  ganeti.world.clock.after(POWERCYCLE_MS, () => {
    if (to.host.boot === boot && to.host.on && to.ignoresPowerCycle !== true) powerCycleHost(ganeti, to);
  });
  return 'Reboot scheduled in 5 seconds';
}

export function powerCycleHost({ world, rebootMs }: Ganeti, { host }: GanetiHost): void {
  world.log(host, 'power-cycled by Ganeti');
  world.powerOff(host);
  world.clock.after(rebootMs, () => world.powerOn(host));
}

/** What the guests hook prints on this host. Undefined if the real program has to answer, from the host's disks. */
export function answerGuestsHook(
  ganeti: Ganeti,
  ganetiHost: GanetiHost,
  request: GuestsRequest | ScriptRequest,
): string | undefined {
  switch (request.kind) {
    case 'take-fingerprint':
      return takeFingerprint(ganeti, ganetiHost);
    case 'report-mirrors':
      return reportMirrors(ganeti, ganetiHost);
    case 'report-guests':
      return JSON.stringify(reportGuests(ganeti, ganetiHost));
    case 'probe-node': {
      const target = ganeti.world.host(request.node);
      const isUp = target !== undefined && ganeti.world.connected(ganetiHost.host, target);
      return JSON.stringify({ signOfLife: isUp ? `it answers at ${target.address}` : null });
    }
    case 'close-transfers': {
      const closed = [...ganetiHost.guests].filter(
        ([, { transfer }]) =>
          request.port === MIGRATION_PORT && request.addresses.includes(transfer?.to.host.address ?? ''),
      );
      for (const [name] of closed) failTransfer(ganeti, ganetiHost, name);
      return JSON.stringify({ kind: 'ended', count: closed.length });
    }
    case 'wake-guest': {
      const qemu = ganetiHost.guests.get(request.instance);
      if (qemu?.status === 'paused') wakeGuest(ganeti, ganetiHost, request.instance);
      return JSON.stringify({ isRunning: qemu?.status === 'running' });
    }
    case 'end-backup':
      ganetiHost.backups.delete(request.instance);
      return '{}';
    default:
      return undefined;
  }
}

function reportGuests(ganeti: Ganeti, ganetiHost: GanetiHost): GuestsAnswer<'report-guests'> {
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
    exitsAtReboot: [...ganetiHost.exitsAtReboot],
    userDown: [...ganetiHost.userDown],
  };
}

/** What the script of the hook prints for a round. It has the state of each device, but not the progress of a resync. */
function takeFingerprint(ganeti: Ganeti, ganetiHost: GanetiHost): string {
  const guests = [...ganetiHost.guests].map(([name, qemu]) => `${name} ${pidOf(qemu)}`);
  const devices = formatDevices(ganeti, ganetiHost).flatMap((line) => /^.* ds:\S+/.exec(line)?.[0] ?? []);
  // noded escapes the end of each line.
  return [...guests, ...devices, 'complete'].join('\\n');
}

function reportMirrors(ganeti: Ganeti, ganetiHost: GanetiHost): string {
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
