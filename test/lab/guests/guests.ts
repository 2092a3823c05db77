// Real Linux guests in a lab that was opened with `realGuests`. Drills need only this file.

import type { Lab } from '../cluster.ts';
import { askHolder } from '../holder/client.ts';
import { addInstances, masterOf, type NewInstance } from '../instances.ts';
import { type CephAccess, hasCeph } from '../storage/ceph/ceph.ts';
import { NotYet } from '../wait.ts';
import { listenToGuests } from './client.ts';
import { qemuStates } from './qemu.ts';

export { type GuestClient, listenToGuests } from './client.ts';
export { countFailedWrites, qemuStates, waitForTransfer } from './qemu.ts';
export {
  assertNothingLost,
  formatVerdict,
  isNothingLost,
  type Verdict,
} from './verdict.ts';

export interface NewGuest extends Pick<NewInstance, 'name' | 'host' | 'secondary' | 'tags'> {
  /** The way in which a guest on Ceph reaches its image. Default: kernelspace. */
  readonly access?: CephAccess;
  /** Whether the disk is a file on the host itself, so that the guest cannot migrate. */
  readonly isLocal?: boolean;
}

/**
 * Creates and starts all guests at the same time. Returns when each is heard. A guest with a `secondary` is
 * on DRBD, any other on shared storage.
 */
export async function addGuests(lab: Lab, guests: readonly NewGuest[]): Promise<void> {
  const client = listenToGuests(lab);
  try {
    await addInstances(
      lab,
      guests.map((guest) => ({ ...guest, ...chooseDisk(lab, guest) })),
    );
    await Promise.all(guests.map(({ name, host }) => client.waitUntilHeard(name, { on: host })));
  } finally {
    client.close();
  }
}

function chooseDisk(lab: Lab, guest: NewGuest): Pick<NewInstance, 'template' | 'disk'> {
  const { secondary, access = 'kernelspace' } = guest;
  if (secondary !== undefined) return { template: 'drbd' };
  if (guest.isLocal) return { template: 'file' };
  if (!hasCeph(lab)) return { template: 'sharedfile' };
  if (access === 'ext') return { template: 'ext', disk: { provider: 'librbd', access: 'userspace' } };
  return { template: 'rbd', disk: { access } };
}

/**
 * Makes a live migration last about 20 s, so that a drill can hit it. With less downtime it may never finish.
 */
export async function slowMigrations(lab: Lab): Promise<void> {
  const parameters = '--hypervisor-parameters=kvm:migration_bandwidth=5,migration_downtime=500';
  await lab.exec(await masterOf(lab), ['gnt-cluster', 'modify', parameters], { timeoutMs: 60_000 });
}

/** Makes a guest power itself off, as if its user had typed `poweroff`, and waits until it runs nowhere. */
export async function shutDownFromInside(lab: Lab, name: string): Promise<void> {
  // If ganeti-kvmd has missed the guest, the next pass of the maintenance daemon makes it connect.
  for (const host of Object.keys(await qemuStates(lab, name))) {
    const count = `grep -c '/${name}[.][^/]*kvmd$' /proc/net/unix`;
    const isWatched = async () => Number((await lab.exec(host, count)).stdout) > 1;
    await lab.waitFor(`ganeti-kvmd connected to ${name}`, isWatched, 20_000);
  }

  const isOff = async (): Promise<true | NotYet> => {
    const states = await qemuStates(lab, name);
    if (Object.values(states).every((status) => status === 'shutdown')) return true;
    await askHolder(lab.paths, { op: 'shut-down-guest', guest: name });
    return new NotYet(JSON.stringify(states));
  };
  await lab.waitFor(`${name} switched off from inside`, isOff, 30_000);
}
