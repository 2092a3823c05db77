// Plain failures with real guests: hosts die or are cut off, a QEMU crashes, and users shut their guests down.

import assert from 'node:assert/strict';
import { qemuStates, shutDownFromInside } from '../guests/guests.ts';
import { instances } from '../instances.ts';
import type { Lab } from '../lab.ts';
import { bootAndWait, bringBack, readmit } from './drill-lab.ts';
import { assertNeverAway, guestDrillsOn, killQemu, waitForStatus, waitUntilSettled } from './guest-drills.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: false });

const GUESTS = ['shop', 'wiki'];

drill(
  'a guest whose QEMU is killed is started again',
  { shop: 'third', wiki: 'third' },
  async ({ lab, client, third }) => {
    await killQemu(lab, third, 'shop');
    await client.waitUntilHeard('shop', { on: third });
    assertNeverAway(client, 'wiki');
    return {};
  },
);

drill(
  'guests migrate away for a maintenance, and come home',
  { shop: 'third', wiki: 'third' },
  async ({ lab, client, master, third }) => {
    await maintain(lab, master, third, 'on');
    for (const name of GUESTS) assert.notEqual(await client.waitUntilHeard(name), third);
    await maintain(lab, master, third, 'off');
    for (const name of GUESTS) {
      await client.waitUntilHeard(name, { on: third });
      assertNeverAway(client, name);
    }
    return {};
  },
);

drill(
  'the guests of a dead node come back, and its watcher starts no second copy',
  { shop: 'third', wiki: 'third' },
  async ({ lab, client, third }) => {
    await lab.kill(third);
    await waitUntilSettled(lab, client, GUESTS);
    await bootAndWait(lab, third);
    await runWatcher(lab, third);
    await readmit(lab, third);
    return { fenced: [third], offlined: [third] };
  },
);

drill(
  'the guest of a dead master comes back, and the watcher of the old master starts no second copy',
  { shop: 'master', wiki: 'third' },
  async ({ lab, client, master }) => {
    await lab.kill(master);
    await waitUntilSettled(lab, client, GUESTS);
    await lab.boot(master);
    await runWatcher(lab, master);
    await bringBack(lab, master);
    assertNeverAway(client, 'wiki');
    return { fenced: [master], offlined: [master] };
  },
);

drill(
  'the guests of an isolated node start on other nodes only after its fencing works',
  { shop: 'third', wiki: 'third' },
  async ({ lab, client, third }) => {
    // The delay keeps Pacemaker below its limit of attempts.
    await lab.bmc({ fail: true, delaySeconds: 2 });
    await lab.cut(third);
    await waitForStatus(lab, /GNH402/);
    for (const name of GUESTS) assert.deepEqual(await qemuStates(lab, name), { [third]: 'running' });
    await lab.bmc({ fail: false, delaySeconds: 0 });
    await waitUntilSettled(lab, client, GUESTS);
    await lab.heal(third);
    await bringBack(lab, third);
    return { fenced: [third], offlined: [third] };
  },
);

drill(
  'a guest that its user has shut down is not started, and does not hold up a maintenance',
  { shop: 'third', wiki: 'third' },
  async ({ lab, client, master, third }) => {
    const enable = ['gnt-cluster', 'modify', '--user-shutdown=true', '-H', 'kvm:user_shutdown=true'];
    await lab.exec(master, enable, { timeoutMs: 60_000 });
    // QEMU gets the socket for ganeti-kvmd only at its start. The watcher starts that daemon.
    await runWatcher(lab, third);
    await lab.exec(master, ['gnt-instance', 'reboot', '--shutdown-timeout=0', 'shop'], { timeoutMs: 90_000 });
    await client.waitUntilHeard('shop');
    await shutDownFromInside(lab, 'shop');
    const { stdout } = await lab.exec(master, ['gnt-ha', 'repair', '--dry-run']);
    assert.match(stdout, /^Nothing was done\. instances: 2 healthy\n/);
    await maintain(lab, master, third, 'on');
    await maintain(lab, master, third, 'off');
    assert.deepEqual(await qemuStates(lab, 'shop'), {});
    assert.equal((await instances(lab)).get('shop')?.host, third);
    await lab.exec(master, ['gnt-instance', 'startup', 'shop'], { timeoutMs: 90_000 });
    assertNeverAway(client, 'wiki');
    return {};
  },
);

async function maintain(lab: Lab, master: string, host: string, state: 'on' | 'off'): Promise<void> {
  await lab.exec(master, ['gnt-ha', 'maintenance', host, state], { timeoutMs: 240_000 });
}

/** A host of the lab has no cron. On an old master the watcher hangs, because luxid wins no vote. */
async function runWatcher(lab: Lab, host: string): Promise<void> {
  await lab.exec(host, ['ganeti-watcher'], { check: false, timeoutMs: 20_000 });
}
