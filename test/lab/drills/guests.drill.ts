// Plain failures with real guests: hosts die or are cut off, and a maintenance moves guests.

import assert from 'node:assert/strict';
import { qemuStates } from '../guests/guests.ts';
import { bootAndWait, bringBack, readmit } from './drill-lab.ts';
import {
  assertNeverAway,
  guestDrillsOn,
  maintain,
  runWatcher,
  waitForStatus,
  waitUntilSettled,
} from './guest-drills.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: false });

const GUESTS = ['shop', 'wiki'];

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
    await waitForStatus(lab, /repairs +2 blocked.*GNH303 .*its fencing has failed/s);
    for (const name of GUESTS) assert.deepEqual(await qemuStates(lab, name), { [third]: 'running' });
    await lab.bmc({ fail: false, delaySeconds: 0 });
    await waitUntilSettled(lab, client, GUESTS);
    return { fenced: [third], offlined: [third], offlineNow: [third] };
  },
);
