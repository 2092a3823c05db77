// The QEMU processes of the instances: their starts and ends, live migrations, and the harm that they can do.

import type { Configuration } from './config.ts';
import { activateDrbd } from './drbd-devices.ts';
import { adoptOldCopy, settleMirrors } from './mirrors.ts';
import type { Damage, Ganeti, GanetiHost, Qemu } from './state.ts';

/** Starts the instances after the first boot of their host. Later, Ganeti or an administrator must start them. */
export function startInitialGuests(ganeti: Ganeti, ganetiHost: GanetiHost, config: Configuration): void {
  const isOnline = (name: string): boolean =>
    Object.values(config.nodes).some((node) => node.name === name && !node.offline);
  for (const entry of Object.values(config.instances)) {
    const { name, primary_node: primary, secondary_node: secondary } = entry;
    if (entry.admin_state !== 'up' || primary !== ganetiHost.host.ganetiName || !isOnline(primary)) continue;
    const peer = secondary !== undefined && isOnline(secondary) ? ganeti.findHost(secondary) : undefined;
    for (const end of peer === undefined ? [ganetiHost] : [ganetiHost, peer]) activateDrbd(ganeti, end, name);
    const device = ganetiHost.drbd.get(name);
    if (device !== undefined) Object.assign(device, { role: 'Primary', isOnlyConsistent: false });
    if (device !== undefined && peer === undefined) ganetiHost.peerOutdated.add(name);
    ganetiHost.guests.set(name, { status: 'running' });
    ganetiHost.runtimes.add(name);
  }
  settleMirrors(ganeti);
}

/**
 * noded's `instance_start`. If it finds any process of the instance, it starts none and reports success. `half`: it
 * fails before it lets the guest run.
 */
export function startGuest(
  ganeti: Ganeti,
  ganetiHost: GanetiHost,
  name: string,
  memory: number,
  how: 'run' | 'paused' | 'half' = 'run',
): void {
  const found = ganetiHost.guests.get(name);
  if (found !== undefined) {
    if (found.status !== 'running') {
      ganeti.world.log(ganetiHost.host, `${name} is not started: it has a process here, ${found.status}`);
    }
    return;
  }
  const qemu: Qemu = { status: 'prelaunch', memory, startsPaused: how === 'paused' };
  ganetiHost.guests.set(name, qemu);
  ganetiHost.runtimes.add(name);
  ganetiHost.userDown.delete(name);
  ganetiHost.poweredOff.delete(name);
  ganetiHost.exitsAtReboot.delete(name);
  if (how === 'run') {
    runGuest(ganeti, ganetiHost, name, qemu);
  } else {
    ganeti.world.log(ganetiHost.host, `${name} has a process here, prelaunch`);
  }
}

/** From now on this process writes to the disk, and acknowledges its writes. */
function runGuest(ganeti: Ganeti, ganetiHost: GanetiHost, name: string, qemu: Qemu): void {
  const copy = ganetiHost.copies.get(name) ?? ganeti.shared.get(name);
  const state = copy?.state ?? 'good';
  qemu.status = 'running';
  ganeti.world.log(
    ganetiHost.host,
    `${name} runs here${state === 'good' ? '' : ` on disks that are ${state}`}`,
  );
  if (qemu.hasOldMemory === true) noteDamage(ganeti, ganetiHost, name, 'old-memory');
  if (state === 'behind' || state === 'diverged') {
    if (copy?.lacksWrites === true) noteDamage(ganeti, ganetiHost, name, 'old-copy');
    adoptOldCopy(ganeti, ganetiHost, name);
  }
  for (const { guests } of ganeti.hosts) {
    const other = guests.get(name);
    if (other === undefined || other === qemu) continue;
    if (other.status === 'running') {
      noteDamage(ganeti, ganetiHost, name, 'two-writers');
    } else if (other.status !== 'inmigrate') {
      other.hasOldMemory = true;
    }
  }
  settleMirrors(ganeti);
}

export const DAMAGE_TEXTS: Readonly<Record<Damage, string>> = {
  'old-memory': 'acknowledged writes are lost, because old memory was woken',
  'old-copy': 'acknowledged writes are lost, because an old copy was used',
  'two-writers': 'two guests have written at the same time',
};

function noteDamage({ world, damages }: Ganeti, { host }: GanetiHost, name: string, damage: Damage): void {
  damages.set(name, new Set([...(damages.get(name) ?? []), damage]));
  world.log(host, `${name}: DAMAGE: ${DAMAGE_TEXTS[damage]}`);
}

/** noded's `instance_shutdown`: ends the process in any state, and removes its files. */
export function stopGuest(ganeti: Ganeti, ganetiHost: GanetiHost, name: string): void {
  killGuest(ganeti, ganetiHost, name, 'is stopped here');
  ganetiHost.runtimes.delete(name);
  ganetiHost.userDown.delete(name);
  ganetiHost.poweredOff.delete(name);
}

/** Ends the process, and leaves its files. `how` is for the log, if the guest ran in this process. */
export function killGuest({ world }: Ganeti, { host, guests }: GanetiHost, name: string, how: string): void {
  const qemu = guests.get(name);
  if (qemu === undefined) return;
  guests.delete(name);
  world.log(host, qemu.status === 'running' ? `${name} ${how}` : `${name}: its process ends, ${qemu.status}`);
}

/** The guest switches itself off. ganeti-kvmd notes that in a file below /run. */
export function shutDownFromInside(ganeti: Ganeti, ganetiHost: GanetiHost, name: string): void {
  killGuest(ganeti, ganetiHost, name, 'is shut down by its user');
  ganetiHost.userDown.add(name);
}

/** Ends all processes of a host that has lost its power. Their peers hear nothing. */
export function endGuests(ganeti: Ganeti, ganetiHost: GanetiHost): void {
  for (const name of [...ganetiHost.guests.keys()]) killGuest(ganeti, ganetiHost, name, 'dies with its host');
  for (const inRun of [
    ganetiHost.runtimes,
    ganetiHost.userDown,
    ganetiHost.poweredOff,
    ganetiHost.backups,
    ganetiHost.drbd,
  ]) {
    inRun.clear();
  }
}

/** QMP's `cont`, with which Ganeti's abort wakes the source. QEMU does not ask whether the guest has moved on. */
export function wakeGuest(ganeti: Ganeti, ganetiHost: GanetiHost, name: string): void {
  const qemu = ganetiHost.guests.get(name);
  if (qemu === undefined) {
    ganetiHost.runtimes.delete(name);
  } else if (qemu.status !== 'running' && qemu.status !== 'inmigrate') {
    runGuest(ganeti, ganetiHost, name, qemu);
  }
}

/** For a small instance and a fast network. */
const TRANSFER_MS = 5_000;

/** After this time without an answer, Linux gives a connection up (tcp_retries2). */
const TCP_TIMEOUT_MS = 900_000;

const TRANSFER_STEP_MS = 500;

/**
 * QMP's `migrate`. From here on the two processes need no job and no master. Returns QEMU's error, or undefined if
 * the transfer has begun.
 */
export function beginTransfer(
  ganeti: Ganeti,
  from: GanetiHost,
  to: GanetiHost,
  name: string,
): string | undefined {
  const source = from.guests.get(name);
  if (source === undefined) return 'Instance not running, cannot migrate';
  if (source.migration === 'active') return "There's a migration process in progress";
  if (source.status === 'inmigrate') return 'Guest is waiting for an incoming migration';
  if (source.status === 'postmigrate') {
    return "Can't migrate the vm that was paused due to previous migration";
  }
  source.migration = 'active';
  source.transfer = { to, beganMs: ganeti.world.clock.now() };
  ganeti.world.log(from.host, `${name}: its transfer to ${to.host.name} begins`);
  const transfer = { name, from, to, source, target: to.guests.get(name), sourceBoot: from.host.boot };
  continueTransfer(ganeti, transfer, ganeti.faults.transferMs ?? TRANSFER_MS, 0);
  return undefined;
}

interface Transfer {
  readonly name: string;
  readonly from: GanetiHost;
  readonly to: GanetiHost;
  readonly source: Qemu;
  readonly target: Qemu | undefined;
  readonly sourceBoot: number;
}

function continueTransfer(ganeti: Ganeti, transfer: Transfer, restMs: number, silentMs: number): void {
  const { world } = ganeti;
  const { name, from, to, source, target, sourceBoot } = transfer;
  const { transfer: connection } = source;
  world.clock.after(TRANSFER_STEP_MS, () => {
    // The target only listens. So it waits for ever for a source that has lost its power (run, QEMU 7.2).
    if (!from.host.on || from.host.boot !== sourceBoot) return;
    const isConnected = world.connected(from.host, to.host);
    const isReceiving = target?.status === 'inmigrate' && to.guests.get(name) === target;
    if (from.guests.get(name) !== source || source.transfer !== connection) {
      if (isConnected && isReceiving) killGuest(ganeti, to, name, 'is stopped here');
    } else if (!isConnected && silentMs < TCP_TIMEOUT_MS) {
      continueTransfer(ganeti, transfer, restMs, silentMs + TRANSFER_STEP_MS);
    } else if (!isConnected || !isReceiving) {
      failTransfer(ganeti, from, name);
    } else if (restMs > TRANSFER_STEP_MS) {
      continueTransfer(ganeti, transfer, restMs - TRANSFER_STEP_MS, 0);
    } else {
      completeTransfer(ganeti, transfer, target);
    }
  });
}

/** The connection of the transfer is closed. The guest runs on at the source. */
export function failTransfer({ world }: Ganeti, { host, guests }: GanetiHost, name: string): void {
  const source = guests.get(name);
  if (source?.transfer === undefined) return;
  world.log(host, `${name}: its transfer to ${source.transfer.to.host.name} fails`);
  source.migration = 'failed';
  source.transfer = undefined;
}

function completeTransfer(ganeti: Ganeti, { name, from, to, source }: Transfer, target: Qemu): void {
  const { status, startsPaused = false } = source;
  source.status = 'postmigrate';
  source.migration = 'completed';
  source.transfer = undefined;
  target.migration = 'completed';
  ganeti.world.log(from.host, `${name} migrates live to ${to.host.name}`);
  target.startsPaused = startsPaused;
  target.status = status === 'running' ? 'paused' : status;
  if (status === 'running' && !startsPaused) {
    runGuest(ganeti, to, name, target);
  } else {
    ganeti.world.log(to.host, `${name} has arrived, ${target.status}`);
  }
}
