// The master dies while a node that had failed is back, but has not been readmitted. That node voted for the old master.

import assert from 'node:assert/strict';
import { fullName } from '../network.ts';
import { waitForOffline } from '../timeline.ts';
import { bootAndWait, readmit } from './drill-lab.ts';
import { guestDrillsOn, runWatcher, waitForStatus } from './guest-drills.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: false });

drill(
  'the master is replaced beside a node that is back but offline, as status has predicted, and so is its successor',
  { shop: 'master' },
  async ({ lab, client, mark, master, second, third }) => {
    await lab.kill(third);
    await waitForOffline(lab, third, mark.since, 120_000);
    await bootAndWait(lab, third);
    await waitForStatus(lab, /^instances +1 running; 1 protected/m, 180_000);

    await lab.kill(master);
    await client.waitUntilHeard('shop', { on: second, timeoutMs: 180_000 });
    const { stdout } = await lab.exec(third, 'cat /var/lib/ganeti/ssconf_master_node');
    assert.equal(stdout.trim(), fullName(second));

    await bootAndWait(lab, master);
    await runWatcher(lab, master);

    // The first master still has the third node as offline, and rejects its certificate.
    await lab.exec(second, ['gnt-ha', 'readmit', third], { timeoutMs: 400_000 });
    await lab.kill(second);
    await client.waitUntilHeard('shop', { on: third, timeoutMs: 300_000 });

    await bootAndWait(lab, second);
    await runWatcher(lab, second);
    await lab.exec(master, ['gnt-ha', 'readmit', master]);
    await readmit(lab, master, second);

    const failed = [third, master, second];
    return { fenced: failed, offlined: failed, isLabSpent: true };
  },
);
