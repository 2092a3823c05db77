// ganeti-ha tells hyper-converged Ceph of a fencing, and names nothing that belongs to a living node.

import assert from 'node:assert/strict';
import { CEPH_OWNERS_FILE } from '../../../src/env/paths.ts';
import { waitForTransfer } from '../guests/guests.ts';
import { masterOf } from '../instances.ts';
import type { Lab } from '../lab.ts';
import { runsOn } from '../running.ts';
import { listOsdStarts, waitUntilClientsListed } from '../storage/ceph/ceph.ts';
import {
  assertUndisturbed,
  bothCephGuestsOn,
  bringBack,
  cephDrills,
  expectShortcut,
  setCapabilities,
  waitForPrediction,
} from './ceph-drills.ts';
import { type GuestDrillContext, migrateByHand, waitUntilSettled } from './guest-drills.ts';
import { killAsPredicted } from './setup-assertions.ts';
import { runStep } from './steps.ts';

const { drill } = cephDrills();

const RECOVERY_MS = 300_000;

const BOTH = ['kernel', 'user'];

drill(
  'the source and then the target of a live migration die, and no write fails on the surviving node',
  { ...bothCephGuestsOn('second'), mover: 'third' },
  async (scene) => {
    const { lab, client, master, second, third } = scene;

    const ofSource = await waitUntilClientsListed(lab, third, 1);
    await expectShortcut(lab, third, ofSource, async () => {
      await migrateUntilListed(lab, third, second);
      await lab.kill(third);
      await waitUntilSettled(lab, client, ['mover', ...BOTH], RECOVERY_MS);
    });
    await bringBack(lab, third);

    await moveGuests(lab, ['mover'], second);
    await waitUntilClientsListed(lab, third, 0);
    await expectShortcut(lab, third, [], async () => {
      await migrateUntilListed(lab, second, third);
      await lab.kill(third);
      await waitUntilSettled(lab, client, ['mover', ...BOTH], RECOVERY_MS);
    });
    await bringBack(lab, third);

    for (const name of BOTH) await assertUndisturbed(scene, name, second);
    await runStep(lab, master, 'gnt-cluster remove-tags from-h2 from-h3');
    return { fenced: [third], offlined: [third] };
  },
);

drill('a key with only the profile rbd blocklists the clients', bothCephGuestsOn('third'), async (scene) => {
  const { lab, master, third } = scene;
  const checkWithKey = async (mon: string): Promise<string> => {
    await setCapabilities(lab, { mon, osd: 'profile rbd' });
    const { results } = await waitForPrediction(lab, third, { kernel: 'protected', user: 'protected' });
    const { status, text } = results.find(({ id }) => id === 'instances') ?? assert.fail('no finding');
    assert.equal(status, 'ok');
    return text;
  };

  // The first key is the one that the manual advises.
  assert.doesNotMatch(await checkWithKey('profile rbd, allow command "osd down"'), /OSDs/);
  assert.match(await checkWithKey('profile rbd'), /may not mark OSDs down/);

  await surviveDeath(scene, third);
  assert.doesNotMatch(await readLastToldEvent(lab, master), /osd\.\d/);

  await setCapabilities(lab, { mon: 'allow *', osd: 'allow *', mgr: 'allow *' });
  return { fenced: [third], offlined: [third] };
});

// `runHaCheck` asks h1, so the drill that moves the master comes last.
drill(
  'a node and then the master die on Ceph, with both kinds of access',
  bothCephGuestsOn('third'),
  async (scene) => {
    const { lab, client, master, third } = scene;
    await surviveDeath(scene, third);
    assert.match(await readLastToldEvent(lab, master), /osd\.2 is down/);

    // The blocklist still has the old clients of the readmitted node.
    await moveGuests(lab, BOTH, third);
    await Promise.all(BOTH.map((name) => client.waitUntilHeard(name, { on: third, timeoutMs: 30_000 })));

    await moveGuests(lab, BOTH, master);
    await surviveDeath(scene, master);
    assert.match(await readLastToldEvent(lab, await masterOf(lab)), /osd\.0 is down/);

    return { fenced: [third, master], offlined: [third, master] };
  },
);

/** Kills the host of both guests, waits until they write where check has predicted, and brings it back. */
async function surviveDeath({ lab, client }: GuestDrillContext, victim: string): Promise<void> {
  await waitForPrediction(lab, victim, { kernel: 'protected', user: 'protected' });
  const listOtherOsds = async () => (await listOsdStarts(lab)).toSpliced(lab.hosts.indexOf(victim), 1);
  const before = await listOtherOsds();

  await expectShortcut(lab, victim, await waitUntilClientsListed(lab, victim, 2), async () => {
    await killAsPredicted(lab, [victim]);
    await waitUntilSettled(lab, client, BOTH, RECOVERY_MS);
  });
  assert.deepEqual(await listOtherOsds(), before, 'the OSDs of the other hosts have stayed up');
  await bringBack(lab, victim);
}

async function moveGuests(lab: Lab, names: readonly string[], host: string): Promise<void> {
  for (const name of names.filter((guest) => !runsOn(lab, guest).includes(host))) {
    await runStep(
      lab,
      await masterOf(lab),
      `gnt-instance failover -f --shutdown-timeout=0 -n ${host} ${name}`,
    );
  }
}

/** Begins a slow migration of `mover`, and waits until ganeti-ha has seen that both nodes have its image open. */
async function migrateUntilListed(lab: Lab, source: string, target: string): Promise<void> {
  const master = await masterOf(lab);
  const readListTime = async () => (await lab.exec(master, ['stat', '-c', '%y', CEPH_OWNERS_FILE])).stdout;
  await runStep(lab, master, 'gnt-cluster modify --hypervisor-parameters=kvm:migration_bandwidth=1');

  await migrateByHand(lab, master, 'mover', target);
  await waitForTransfer(lab, source);
  const before = await readListTime();

  // A change of the configuration makes the daemon renew the list.
  await runStep(lab, master, `gnt-cluster add-tags from-${source}`);
  await lab.waitFor('a new list of clients', async () => (await readListTime()) !== before, 70_000);
  await waitForTransfer(lab, source, 5_000);
}

async function readLastToldEvent(lab: Lab, master: string): Promise<string> {
  const { stdout } = await lab.exec(master, 'grep ceph-told /var/lib/ganeti-ha/events.jsonl | tail -n 1');
  return JSON.parse(stdout).result;
}
