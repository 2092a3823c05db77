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
    activateInitialMirror(ganeti, name, ganetiHost, peer);
    ganetiHost.guests.set(name, { status: 'running' });
    ganetiHost.runtimes.add(name);
  }

  settleMirrors(ganeti);
}

/** Brings up an instance's DRBD devices, if it has any, and promotes one without asking the handler. */
function activateInitialMirror(
  ganeti: Ganeti,
  name: string,
  primary: GanetiHost,
  peer: GanetiHost | undefined,
): void {
  activateDrbd(ganeti, primary, name);
  if (peer !== undefined) activateDrbd(ganeti, peer, name);

  const device = primary.drbd.get(name);
  if (device === undefined) return;

  device.role = 'Primary';
  device.isOnlyConsistent = false;
  if (peer === undefined) primary.peerOutdated.add(name);
}

/**
 * Simulates noded's `instance_start`, which starts nothing and reports success if it finds any process of the
 * instance.
 *
 * @param how With `half`, the start fails before it lets the guest run.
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

/**
 * Lets the guest run in a process, and records any damage. From now on it writes, and acknowledges its
 * writes.
 */
function runGuest(ganeti: Ganeti, ganetiHost: GanetiHost, name: string, qemu: Qemu): void {
  const copy = ganetiHost.copies.get(name) ?? ganeti.shared.get(name);
  const state = copy?.state ?? 'good';
  qemu.status = 'running';
  const detail = state === 'good' ? '' : ` on disks that are ${state}`;
  ganeti.world.log(ganetiHost.host, `${name} runs here${detail}`);

  if (qemu.hasOldMemory === true) noteDamage(ganeti, ganetiHost, name, 'old-memory');
  if (state === 'behind' || state === 'diverged') {
    if (copy?.lacksWrites === true) noteDamage(ganeti, ganetiHost, name, 'old-copy');
    adoptOldCopy(ganeti, ganetiHost, name);
  }

  checkOtherProcesses(ganeti, ganetiHost, name, qemu);
  settleMirrors(ganeti);
}

/** Records a second writer beside `qemu`, and marks the memory of the instance's paused processes as old. */
function checkOtherProcesses(ganeti: Ganeti, ganetiHost: GanetiHost, name: string, qemu: Qemu): void {
  for (const { guests } of ganeti.hosts) {
    const other = guests.get(name);
    if (other === undefined || other === qemu) continue;

    if (other.status === 'running') {
      noteDamage(ganeti, ganetiHost, name, 'two-writers');
    } else if (other.status !== 'inmigrate') {
      other.hasOldMemory = true;
    }
  }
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

/** Simulates noded's `instance_shutdown`: ends the process in any state, and removes its files. */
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

/** Lets the guest switch itself off. ganeti-kvmd records such a shutdown in a file below /run. */
export function shutDownFromInside(ganeti: Ganeti, ganetiHost: GanetiHost, name: string): void {
  killGuest(ganeti, ganetiHost, name, 'is shut down by its user');
  ganetiHost.userDown.add(name);
}

/** The default time from the power button until a guest is off. */
const GUEST_SHUTDOWN_MS = 1_000;

/** Lets a guest react to its power button. If it migrates meanwhile, it ends on its new host. */
export function beginGuestShutdown(ganeti: Ganeti, name: string): void {
  const qemu = ganeti.hosts
    .map(({ guests }) => guests.get(name))
    .find((found) => found?.status === 'running');
  if (qemu === undefined || qemu.isShuttingDown === true) return;

  qemu.isShuttingDown = true;
  ganeti.world.clock.after(ganeti.faults.shutdownMs?.[name] ?? GUEST_SHUTDOWN_MS, () => {
    for (const ganetiHost of ganeti.hosts) {
      const found = ganetiHost.guests.get(name);
      if (found?.status !== 'running' || found.isShuttingDown !== true) continue;

      killGuest(ganeti, ganetiHost, name, 'shuts down cleanly');
      ganetiHost.poweredOff.add(name);
    }
  });
}

/** Ends all guests and DRBD devices of a host that has lost its power, without notice to their peers. */
export function endGuests(ganeti: Ganeti, ganetiHost: GanetiHost): void {
  for (const name of [...ganetiHost.guests.keys()]) killGuest(ganeti, ganetiHost, name, 'dies with its host');

  ganetiHost.runtimes.clear();
  ganetiHost.userDown.clear();
  ganetiHost.poweredOff.clear();
  ganetiHost.backups.clear();
  ganetiHost.drbd.clear();
}

/**
 * Simulates QMP's `cont`, with which Ganeti's abort wakes the source of a migration. QEMU does not check
 * whether the guest has run elsewhere.
 */
export function wakeGuest(ganeti: Ganeti, ganetiHost: GanetiHost, name: string): void {
  const qemu = ganetiHost.guests.get(name);
  if (qemu === undefined) {
    ganetiHost.runtimes.delete(name);
  } else if (qemu.status !== 'running' && qemu.status !== 'inmigrate') {
    runGuest(ganeti, ganetiHost, name, qemu);
  }
}

/** The default duration of a memory transfer, as for a small instance on a fast network. */
const TRANSFER_MS = 5_000;

/** The time without an answer after which Linux gives up a connection (tcp_retries2). */
const TCP_TIMEOUT_MS = 900_000;

const TRANSFER_STEP_MS = 500;

/**
 * Simulates QMP's `migrate`. Once the transfer has begun, the two processes need no job and no master.
 *
 * @returns QEMU's error, or undefined if the transfer has begun.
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

/** Schedules the next step of a transfer. `silentMs` is how long the target has been unreachable. */
function continueTransfer(ganeti: Ganeti, transfer: Transfer, restMs: number, silentMs: number): void {
  const connection = transfer.source.transfer;
  ganeti.world.clock.after(TRANSFER_STEP_MS, () =>
    advanceTransfer(ganeti, transfer, connection, restMs, silentMs),
  );
}

function advanceTransfer(
  ganeti: Ganeti,
  transfer: Transfer,
  connection: Qemu['transfer'],
  restMs: number,
  silentMs: number,
): void {
  const { name, from, to, source, target, sourceBoot } = transfer;

  // The target only listens, so it waits forever for a source that has lost its power (observed with QEMU 7.2).
  if (!from.host.on || from.host.boot !== sourceBoot) return;

  const isConnected = ganeti.world.connected(from.host, to.host);
  const isReceiving = target?.status === 'inmigrate' && to.guests.get(name) === target;
  const isSending = from.guests.get(name) === source && source.transfer === connection;

  if (!isSending) {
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
}

/** Closes the connection of a transfer. The guest keeps running on the source. */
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
  target.isShuttingDown = source.isShuttingDown === true;
  target.status = status === 'running' ? 'paused' : status;
  if (status === 'running' && !startsPaused) {
    runGuest(ganeti, to, name, target);
  } else {
    ganeti.world.log(to.host, `${name} has arrived, ${target.status}`);
  }
}
