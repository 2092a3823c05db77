// Failovers side by side with guests that write to real DRBD.

import assert from 'node:assert/strict';
import { bringBack } from './drill-lab.ts';
import { guestDrillsOn, waitUntilSettled } from './guest-drills.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: false, blockStorage: true });

/** The first may be done before DRBD has noticed the death for the others. Fewer than four would then take the plain way. */
const MIRRORED = ['data1', 'data2', 'data3', 'data4', 'data5', 'data6'];

drill(
  'guests on DRBD fail over side by side, and no tag is written before the last one runs',
  Object.fromEntries(MIRRORED.map((name, index) => [name, ['third', index < 3 ? 'master' : 'second']])),
  async ({ lab, client, master, second, third }) => {
    // The watcher archives its jobs, so their number says nothing.
    const lastBefore = Math.max(...(await lab.gntJobs(master)).map(({ id }) => Number(id)));
    await lab.kill(third);
    const moved = MIRRORED.map((name, index) => ({ name, on: index < 3 ? master : second }));
    await Promise.all(moved.map(({ name, on }) => client.waitUntilHeard(name, { on, timeoutMs: 180_000 })));
    await bringBack(lab, third);
    await waitUntilSettled(lab, client, MIRRORED, 300_000);
    const jobs = (await lab.gntJobs(master)).filter(({ id }) => Number(id) > lastBefore);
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
    // The records of the ended repairs may still wait in the queue.
    const tagging = jobs.filter(
      ({ summary, started }) => summary.includes('TAGS_SET') && started !== undefined,
    );
    assert.ok(tagging.length > 0, 'no tag was written');
    for (const { id, started = Number.NaN } of tagging)
      assert.ok(started >= lastEnd, `job ${id} wrote tags before the last guest ran`);
    return { fenced: [third], offlined: [third] };
  },
);
