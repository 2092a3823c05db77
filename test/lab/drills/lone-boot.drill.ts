// Only one of two nodes boots after a power cut. The steps follow docs/how-to/two-nodes.md.

import assert from 'node:assert/strict';
import { configureBySetup } from '../configure.ts';
import { addGuests, assertNothingLost, listenToGuests, qemuStates } from '../guests/guests.ts';
import { waitForGuards } from '../storage/records.ts';
import { waitForStatus } from './guest-drills.ts';
import { openOwnLab } from './open-lab.ts';
import { testInLab } from './own-lab.ts';
import { runStep, waitUntilSucceeds } from './steps.ts';

testInLab(
  'the copy of a node that has booted alone is promoted only with consent',
  () => openOwnLab(2, { realGuests: true, blockStorage: true }),
  async (lab, t) => {
    await configureBySetup(lab);
    await addGuests(lab, [{ name: 'db', host: 'h1', secondary: 'h2' }]);
    const client = listenToGuests(lab);
    t.after(() => client.close());
    await client.waitUntilHeard('db');
    await waitForGuards(lab);

    await Promise.all(lab.hosts.map((host) => lab.kill(host)));
    await lab.boot('h1');
    await waitUntilSucceeds(lab, 'h1', 'crm_mon -1 | grep "Current DC: h1"');
    await runStep(lab, 'h1', 'gnt-ha fence --yes h2');
    await waitUntilSucceeds(lab, 'h1', 'grep h2 /var/lib/ganeti/ssconf_offline_nodes');

    // Ganeti's watcher submits the same job if it runs before h2 is marked offline.
    await runStep(lab, 'h1', '! gnt-instance activate-disks db');
    await runStep(lab, 'h1', "journalctl | grep 'is not promoted: its peer may have newer writes'");
    await waitForStatus(lab, /GNH434 db.*--accept-old-copy/);
    assert.deepEqual(await qemuStates(lab, 'db'), {});

    await runStep(lab, 'h1', 'gnt-ha repair --accept-old-copy db');
    await client.waitUntilHeard('db', { on: 'h1', timeoutMs: 180_000 });
    assertNothingLost(client.verdict());
  },
);
