// The locks on shared disks that outlive their node, and how starts fail because of them.

import type { InstanceEntry } from './config.ts';
import type { Ganeti, GanetiHost, Operation } from './state.ts';

/** The lease of Linux's NFSv4 server. */
const LEASE_MS = 90_000;

/** Records the locks that a host's guests hold when it loses its power. */
export function leaveDiskLocks({ faults, world }: Ganeti, { host, guests }: GanetiHost): void {
  if (faults.locks === undefined) return;

  faults.heldLocks ??= new Map();
  for (const name of guests.keys()) {
    faults.heldLocks.set(name, { host, boot: host.boot, diedMs: world.clock.now() });
  }
}

/** Whether QEMU would find a lock on the instance's disk file. */
function isFileLocked({ faults, world }: Ganeti, name: string): boolean {
  const lock = faults.heldLocks?.get(name);
  if (lock === undefined || lock.host.boot !== lock.boot) return false;
  if (lock.diedMs === undefined || faults.locks === 'nfs3') return true;

  return faults.locks === 'nfs4' && world.clock.now() < lock.diedMs + LEASE_MS;
}

/** Whether a lock keeps the instance from starting on any node. */
export function isDiskLocked(ganeti: Ganeti, { name, disk_template: template }: InstanceEntry): boolean {
  if (template === 'sharedfile') return isFileLocked(ganeti, name);

  const { locks, heldLocks } = ganeti.faults;
  return template === 'rbd' && locks === 'rbd-weak-key' && heldLocks?.has(name) === true;
}

/** Returns the instances whose disks a living process on this host has locked. */
export function listUsedDisks({ faults }: Ganeti, { host, guests }: GanetiHost): readonly string[] {
  const held = [...(faults.heldLocks ?? [])].filter(
    ([, lock]) => lock.host === host && lock.boot === host.boot && lock.diedMs === undefined,
  );
  return [...guests.keys(), ...held.map(([name]) => name)];
}

/** Writes the warning of a refused `rbd map` to the job's log. */
export function logRefusedMap({ log }: Operation, node: string): void {
  log(
    ` - WARNING: Could not prepare block device disk/0 on node ${node} (is_primary=True, pass=2): Error while assembling disk: rbd map failed (exited with exit code 13): rbd: sysfs write failed\nrbd: map failed: (13) Permission denied\n`,
  );
}

/** Writes QEMU's log of a start on a locked file, and returns the error that Ganeti gives. */
export function failOnLockedFile({ host }: GanetiHost, name: string): string {
  host.disk.write(
    `/var/log/ganeti/kvm/${name}.log`,
    `qemu-system-x86_64: -device virtio-blk-pci,id=disk-0: Failed to get "write" lock\nIs another process using the image [/var/run/ganeti/instance-disks/${name}:0]?\n`,
  );
  return `Failed to start instance ${name}: exited with exit code 1 ()`;
}

const POLL_MS = 500;

/** Answers the hook's request `await-unlock`. */
export async function awaitUnlock(
  ganeti: Ganeti,
  { disks, waitMs }: { readonly disks: object; readonly waitMs: number },
): Promise<{ readonly unlocked: readonly string[] }> {
  for (let waitedMs = POLL_MS; ; waitedMs += POLL_MS) {
    await ganeti.world.clock.sleep(POLL_MS);

    const unlocked = Object.keys(disks).filter((name) => !isFileLocked(ganeti, name));
    if (unlocked.length > 0 || waitedMs >= waitMs) return { unlocked };
  }
}
