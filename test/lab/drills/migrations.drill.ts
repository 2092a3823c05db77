// A host dies during or after the transfer of a live migration: its source or its target, the master or another.

import assert from 'node:assert/strict';
import { qemuStates, waitForTransfer } from '../guests/guests.ts';
import { masterOf } from '../instances.ts';
import { NotYet } from '../lab.ts';
import { fullName } from '../network.ts';
import { bootAndReadmit } from './drill-lab.ts';
import {
  assertNeverAway,
  type GuestDrillContext,
  guestDrillsOn,
  killJobs,
  migrateByHand,
  runWatcher,
  waitForStatus,
  waitUntilSettled,
} from './guest-drills.ts';
import type { ExpectedOutcome } from './invariants.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: true });

const GUESTS = ['shop', 'wiki'];

drill(
  'a migration to a dead node is ended, and the instances of that node fail over',
  { shop: 'third', wiki: 'second' },
  async (scene) => {
    const { lab, client, master, second, third } = scene;
    await migrateByHand(lab, master, 'shop', second);
    await waitForTransfer(lab, third);
    await lab.kill(second);
    // Without help, TCP would give up after a quarter of an hour.
    await client.waitUntilHeard('wiki', { timeoutMs: 120_000 });
    assertNeverAway(client, 'shop');
    return await recover(scene, second);
  },
);

drill(
  'the leftover of a migration from a dead master is ended before the failover',
  { shop: 'master', wiki: 'third' },
  async (scene) => {
    const { lab, client, master, second } = scene;
    await migrateByHand(lab, master, 'shop', second);
    await waitForTransfer(lab, master);
    await lab.kill(master);
    const expected = await recover(scene, master);
    assertNeverAway(client, 'wiki');
    return expected;
  },
);

drill(
  'a guest whose target dies after the transfer is started again, and its old memory never runs',
  { shop: 'third', wiki: 'third' },
  async (scene) => {
    const { lab, client, master, third } = scene;
    await migrateByHand(lab, master, 'shop', master);
    await waitForTransfer(lab, third);
    await lab.exec(master, ['pkill', '-STOP', '-f', 'jqueue/exec[.]py']);
    await waitForArrival(scene, third, master);
    await lab.kill(master);
    const expected = await recover(scene, master);
    assertNeverAway(client, 'wiki');
    return expected;
  },
);

drill(
  'a guest whose source dies after the transfer goes on running on its target',
  { shop: 'third', wiki: 'master' },
  async (scene) => {
    const { lab, client, master, second, third } = scene;
    // The pause keeps the maintenance daemon from ending the migration before the source dies.
    await lab.exec(master, ['gnt-ha', 'pause', '--for', '10m', '--reason', 'a drill']);
    await migrateByHand(lab, master, 'shop', second);
    await waitForTransfer(lab, third);
    await killJobs(lab, master);
    await waitForArrival(scene, third, second);
    await lab.kill(third);
    await lab.exec(master, ['gnt-ha', 'resume', '--yes']);
    const expected = await recover(scene, third);
    assertNeverAway(client, 'shop');
    await waitForStatus(lab, /GNH436 .*gnt-instance reboot shop/);
    const { stdout: report } = await lab.exec(master, ['gnt-ha', 'report']);
    assert.match(report, /No instance had to be started\.\n.*\nshop\S* kept running/);
    await lab.exec(master, ['gnt-instance', 'reboot', '--shutdown-timeout=0', 'shop'], { timeoutMs: 90_000 });
    return expected;
  },
);

/** Waits until shop has written on the target, while the source still has its old memory. */
async function waitForArrival(
  { lab, client }: GuestDrillContext,
  source: string,
  target: string,
): Promise<void> {
  await client.waitUntilHeard('shop', { on: target });
  await lab.waitFor(
    `shop paused on ${source}`,
    async () => {
      const states = await qemuStates(lab, 'shop');
      return states[source] === 'postmigrate' || new NotYet(JSON.stringify(states));
    },
    10_000,
  );
}

/** The guests must be back before anybody helps. The watcher of the dead host, with its old files, must start no second copy. */
async function recover({ lab, client }: GuestDrillContext, victim: string): Promise<ExpectedOutcome> {
  await lab.waitFor(
    `${victim} offline in Ganeti`,
    async () => (await lab.gntNodeFlags()).get(victim)?.role === 'offline',
    120_000,
    2_000,
  );
  await waitUntilSettled(lab, client, GUESTS);
  await lab.boot(victim);
  await runWatcher(lab, victim);
  await bootAndReadmit(lab, victim);
  return { fenced: [victim], offlined: [victim] };
}

// QEMU finishes alone. A second migration would make Ganeti kill the running guest, and wake the old copy.
drill(
  'a migration that loses its master is adopted on its target',
  { shop: 'third' },
  async ({ lab, client, master, second, third }) => {
    // So the maintenance daemon can only choose the second host.
    await lab.exec(master, ['gnt-node', 'modify', '--vm-capable=no', master]);
    await lab.exec(master, ['gnt-node', 'modify', '-f', '--drained=yes', third]);
    await waitForTransfer(lab, third);
    await lab.kill(master);

    await client.waitUntilHeard('shop', { on: second });
    await waitUntilSettled(lab, client, ['shop']);
    assertNeverAway(client, 'shop');
    const list = ['gnt-instance', 'list', '--no-headers', '--separator= ', '-o', 'pnode,status'];
    const { stdout } = await lab.exec(await masterOf(lab), list);
    assert.equal(stdout.trim(), `${fullName(second)} running`, 'Ganeti knows the guest on its target');
    return { fenced: [master], offlined: [master], offlineNow: [master] };
  },
);
