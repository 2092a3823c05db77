// The cluster, the guests and the steps that the drills on Ceph share.

import assert from 'node:assert/strict';
import { countFailedWrites } from '../guests/guests.ts';
import { masterOf } from '../instances.ts';
import type { Lab } from '../lab.ts';
import { shortName } from '../network.ts';
import { listBlocklist, runCeph, waitForCeph } from '../storage/ceph/ceph.ts';
import { bootAndReadmit } from './drill-lab.ts';
import {
  assertNeverRestarted,
  type GuestDrillContext,
  guestDrillsOn,
  type HostRoles,
  type Placement,
} from './guest-drills.ts';
import { runHaCheck } from './setup-assertions.ts';

/** Returns the function that defines drills on a cluster whose hosts each have a monitor, a manager and an OSD. */
export function cephDrills(): ReturnType<typeof guestDrillsOn> {
  // When the target of a migration opens the image, the kernel on the source may need ten seconds to get the
  // lock back (drivers/block/rbd.c, rbd_acquire_lock). Ganeti aborts a migration that is ready to end during
  // that stall.
  return guestDrillsOn({ hasSlowMigrations: true, storage: 'ceph' });
}

/** Places one guest with each kind of access that the template rbd has. */
export function bothCephGuestsOn(on: keyof HostRoles): Placement {
  return { kernel: { on, access: 'kernelspace' }, user: { on, access: 'userspace' } };
}

export async function bringBack(lab: Lab, host: string): Promise<void> {
  await bootAndReadmit(lab, host);
  await waitForCeph(lab);
}

/** Waits until `gnt-ha check --fail` gives the victim's guests these protections, and returns its report. */
export async function waitForPrediction(
  lab: Lab,
  victim: string,
  wanted: Readonly<Record<string, string>>,
): ReturnType<typeof runHaCheck> {
  const ask = async () => {
    const report = await runHaCheck(lab, '--fail', victim);
    const instances = report.prediction?.instances ?? [];
    const found = instances.map(({ instance, protection }) => [shortName(instance), protection]);
    console.log(`check --fail ${victim}: ${JSON.stringify(instances)}`);
    assert.deepEqual(Object.fromEntries(found), wanted);
    return report;
  };
  return await lab.waitFor(`the prediction for ${victim}`, ask, 120_000, 3_000);
}

/** Replaces the capabilities of the key that Ganeti uses. */
export async function setCapabilities(
  lab: Lab,
  capabilities: Readonly<Record<string, string>>,
): Promise<void> {
  await runCeph(lab, ['auth', 'caps', 'client.admin', ...Object.entries(capabilities).flat()]);
}

/** Asserts that a guest has run on its host all the time, and that none of its writes has failed. */
export async function assertUndisturbed(
  { lab, client }: GuestDrillContext,
  name: string,
  host: string,
): Promise<void> {
  await client.waitUntilHeard(name, { on: host });
  assertNeverRestarted(client, name);
  assert.equal(await countFailedWrites(lab, host, name), 0, `failed writes of ${name}`);
}

/**
 * Runs `steps`, in which the victim dies. Then asserts that the report has the step in which Ceph was told, that
 * `clients` are on the blocklist, and that no address of another host has been added to it.
 */
export async function expectShortcut(
  lab: Lab,
  victim: string,
  clients: readonly string[],
  steps: () => Promise<void>,
): Promise<void> {
  const before = await listBlocklist(lab);
  await steps();

  const isReported = async (): Promise<boolean> => {
    const { stdout } = await lab.exec(await masterOf(lab), ['gnt-ha', 'report', '--output=json']);
    const { steps: reported }: { steps: { step: string; node: string }[] } = JSON.parse(stdout);
    return reported.some(({ step, node }) => step === 'ceph' && shortName(node) === victim);
  };
  await lab.waitFor('the step in which Ceph was told', isReported, 60_000, 2_000);

  const added = (await listBlocklist(lab)).filter((address) => !before.includes(address));
  const ofVictim = new RegExp(`^198\\.18\\.0\\.[12]${victim.slice(1)}:`);
  assert.deepEqual(
    clients.filter((address) => !added.includes(address)),
    [],
    'clients that are not blocklisted',
  );
  assert.deepEqual(
    added.filter((address) => !ofVictim.test(address)),
    [],
    'addresses of other hosts',
  );
}
