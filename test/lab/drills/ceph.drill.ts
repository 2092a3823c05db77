// Guests on hyper-converged Ceph. Each host has a monitor, a manager and an OSD, which die with it.

import assert from 'node:assert/strict';
import { Reason } from '../../../src/problems/codes.ts';
import { fullName } from '../network.ts';
import { runsOn } from '../running.ts';
import { AS_ADMINISTRATOR, runCeph } from '../storage/ceph/ceph.ts';
import { waitUntilListed } from '../storage/records.ts';
import { waitForDrbd } from '../storage/storage.ts';
import {
  bothCephGuestsOn,
  bringBack,
  cephDrills,
  setCapabilities,
  waitForPrediction,
} from './ceph-drills.ts';
import { type GuestDrillContext, waitForStatus, waitUntilSettled } from './guest-drills.ts';
import { killAsPredicted, readStatus } from './setup-assertions.ts';
import { runStep } from './steps.ts';

const { drill } = cephDrills();

const RECOVERY_MS = 300_000;

// This drill comes first because it needs a new guest, which writes next to the sector that the target reads
// when it starts. It fails if the lab serves that part of the disk from an outdated cache.
drill('a live migration with kernel access loses no write', { kernel: 'second' }, async (scene) => {
  const { lab, client, master, third } = scene;

  await runStep(lab, master, `gnt-instance migrate -f -n ${third} kernel`);
  await client.waitUntilHeard('kernel', { on: third });
  return { fenced: [], offlined: [] };
});

drill(
  'a guest on DRBD fails over while the pool of a more important guest hangs',
  { kernel: 'third', db: ['third', 'second'] },
  async ({ lab, t, client, master, second, third }) => {
    await runStep(lab, master, 'gnt-instance add-tags kernel ocf:repair:priority:90');
    await waitUntilListed(lab);
    await runCeph(lab, ['osd', 'pause']);

    try {
      await waitForPrediction(lab, third, { kernel: 'unknown', db: 'protected' });
      await lab.kill(third);
      await client.waitUntilHeard('db', { on: second, timeoutMs: RECOVERY_MS });

      assert.deepEqual(runsOn(lab, 'kernel'), []);
      t.diagnostic(await waitForStatus(lab, /CRITICAL GNH433 kernel/, 2 * RECOVERY_MS));
    } finally {
      await runCeph(lab, ['osd', 'unpause']);
    }

    await client.waitUntilHeard('kernel', { timeoutMs: RECOVERY_MS });
    await bringBack(lab, third);
    await waitForDrbd(lab, third, /ds:UpToDate\/UpToDate/, RECOVERY_MS);
    await runStep(lab, master, 'gnt-instance remove-tags kernel ocf:repair:priority:90');
    return { fenced: [third], offlined: [third] };
  },
);

drill(
  'a weak key keeps guests down or without writes, and the advice of check cures it',
  { ...bothCephGuestsOn('third'), ext: { on: 'third', access: 'ext' } },
  async (scene) => {
    const { lab, t, client, master, third } = scene;
    await setCapabilities(lab, { mon: 'allow r', osd: 'allow rwx pool=rbd' });

    const risks = { kernel: 'no-takeover', user: 'no-takeover', ext: 'undeclared-storage' };
    const { results } = await waitForPrediction(lab, third, risks);
    const { text, remedy } = results.find(({ id }) => id === 'instances') ?? assert.fail('no finding');
    assert.match(text, /client\.admin on \S+ may not blocklist/);

    await lab.kill(third);
    await waitForStatus(lab, new RegExp(`CRITICAL ${Reason.diskRequestsFail} ext`), RECOVERY_MS);
    for (const name of ['kernel', 'user']) {
      const locked = new RegExp(`${name}\\.lab.*still locked by the dead node ${third}`);
      t.diagnostic(await waitForStatus(lab, locked, RECOVERY_MS));
      assert.deepEqual(runsOn(lab, name), []);
    }

    const advised = remedy.find(({ command }) => command?.includes('ceph auth'))?.command;
    const env = { CEPH_ARGS: AS_ADMINISTRATOR.join(' ') };
    await lab.exec(master, advised ?? assert.fail('no command for Ceph'), { env });
    await restartGuestWithoutWrites(scene);
    await waitUntilSettled(lab, client, ['kernel', 'user', 'ext'], RECOVERY_MS);
    await bringBack(lab, third);

    for (const name of ['kernel', 'user']) {
      await runStep(lab, master, `gnt-instance migrate -f -n ${third} ${name}`);
    }
    await surviveDeath(scene, third);

    await setCapabilities(lab, { mon: 'allow *', osd: 'allow *', mgr: 'allow *' });
    return { fenced: [third], offlined: [third] };
  },
);

/** Kills the host of both guests, waits until they write where check has predicted, and brings it back. */
async function surviveDeath({ lab, client }: GuestDrillContext, victim: string): Promise<void> {
  await waitForPrediction(lab, victim, { kernel: 'protected', user: 'protected' });
  await killAsPredicted(lab, [victim]);
  await waitUntilSettled(lab, client, ['kernel', 'user'], RECOVERY_MS);
  await bringBack(lab, victim);
}

/** Gives the guest `ext` a new QEMU, which connects with the new capabilities, and waits for the problem to end. */
async function restartGuestWithoutWrites({ lab, client, master }: GuestDrillContext): Promise<void> {
  await runStep(lab, master, `gnt-instance reboot --shutdown-timeout=0 ${fullName('ext')}`);
  await client.waitUntilHeard('ext');

  const isCured = async (): Promise<boolean> => {
    const { problems } = await readStatus(lab, master);
    return problems.every(({ code }) => code !== Reason.diskRequestsFail);
  };
  await lab.waitFor('the end of the failing requests', isCured, 90_000, 3_000);
}
