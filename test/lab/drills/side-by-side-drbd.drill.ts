// Failovers side by side with guests that write to real DRBD.

import assert from 'node:assert/strict';
import { bringBack } from './drill-lab.ts';
import { guestDrillsOn, waitUntilSettled } from './guest-drills.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: false, blockStorage: true });

const MIRRORED = ['data1', 'data2', 'data3', 'data4'];

drill(
  'guests on DRBD fail over side by side, and no tag is written before the last one runs',
  Object.fromEntries(MIRRORED.map((name, index) => [name, ['third', index < 2 ? 'master' : 'second']])),
  async ({ lab, client, master, second, third }) => {
    const before = (await lab.gntJobs(master)).length;
    await lab.kill(third);
    const moved = MIRRORED.map((name, index) => ({ name, on: index < 2 ? master : second }));
    await Promise.all(moved.map(({ name, on }) => client.waitUntilHeard(name, { on, timeoutMs: 180_000 })));
    await bringBack(lab, third);
    await waitUntilSettled(lab, client, MIRRORED, 300_000);
    const jobs = (await lab.gntJobs(master)).slice(before);
    const moves = jobs.filter(({ summary }) => /INSTANCE_(FAILOVER|SET_PARAMS)/.test(summary));
    assert.deepEqual(
      moves.map(({ status }) => status),
      MIRRORED.map(() => 'success'),
    );
    assert.ok(
      moves.some(({ summary }) => summary.includes('SET_PARAMS')),
      'all took the plain way',
    );
    const lastEnd = Math.max(...moves.map(({ ended = Number.NaN }) => ended));
    const tagging = jobs.filter(({ summary }) => summary.includes('TAGS_SET'));
    assert.ok(tagging.length > 0, 'no tag was written');
    for (const { id, started = Number.NaN } of tagging)
      assert.ok(started >= lastEnd, `job ${id} wrote tags before the last guest ran`);
    return { fenced: [third], offlined: [third] };
  },
);
