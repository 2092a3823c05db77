// How long a real guest is away after a crash of its QEMU. Most of that is the emulated boot, so this drill runs alone.

import assert from 'node:assert/strict';
import { assertNeverAway, guestDrillsOn, killQemu } from './guest-drills.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: false });

const MAX_AWAY_SECONDS = 30;

drill(
  'a guest whose QEMU is killed writes again within 30 s',
  { shop: 'third', wiki: 'second' },
  async ({ lab, client, third, t }) => {
    await client.waitUntilHeard('shop');
    const killedMs = Date.now();
    await killQemu(lab, third, 'shop');
    await client.waitUntilHeard('shop', { on: third });
    const seconds = (Date.now() - killedMs) / 1000;
    const start = (await lab.gntJobs()).findLast(({ summary }) => summary.includes('INSTANCE_STARTUP'));
    const submitted = (start?.received ?? Number.NaN) - killedMs / 1000;
    t.diagnostic(`its start was submitted after ${submitted.toFixed(1)} s; it wrote after ${seconds} s`);
    assert.equal(client.verdict().guests.get('shop')?.runs.length, 2, 'boots of shop');
    assert.ok(seconds <= MAX_AWAY_SECONDS, `shop wrote again after ${seconds} s`);
    assertNeverAway(client, 'wiki');
    return {};
  },
);
