// The switch of a rack restarts, while the BMCs stay reachable. The rack's nodes are fenced, and must come back
// without an administrator, because they have both copies of a guest's disk.

import assert from 'node:assert/strict';
import { waitForAheadRecords, waitUntilListed } from '../storage/records.ts';
import { waitForOffline } from '../timeline.ts';
import { runOnMaster } from './drbd-drills.ts';
import { drillsOn, waitUntilHealthy } from './drill-lab.ts';
import { guestDrillsOn, waitForStatus, waitUntilSettled } from './guest-drills.ts';
import { readEventLogsSince } from './invariants.ts';
import { assertTwoCopies } from './mirror-copies.ts';

const { drill } = guestDrillsOn({ hosts: 5, hasSlowMigrations: false, blockStorage: true });

const RETURN_MS = 600_000;

drill(
  'the nodes of a rack are switched on again after its switch has restarted',
  { db: ['second', 'third'], shop: 'third' },
  async (scene) => {
    const { lab, client, mark, master, second, third, t } = scene;
    const rack = [second, third];
    const listEvents = (kind: string) => readEventLogsSince(lab, mark).filter(({ event }) => event === kind);
    await Promise.all([waitUntilListed(lab), waitForAheadRecords(lab, [])]);

    // A host of the lab boots with a working network, so the cut ends by itself.
    await Promise.all(rack.map((host) => lab.cut(host)));
    await lab.waitFor(
      'both nodes readmitted',
      async () => listEvents('readmit-submitted').length >= 2,
      RETURN_MS,
      2_000,
    );
    await waitUntilSettled(lab, client, ['db', 'shop'], RETURN_MS);
    await assertTwoCopies(scene, 'db');
    await waitUntilHealthy(lab);

    assert.equal(listEvents('power-on-requested').length, 2);
    assert.ok(
      listEvents('repair-submitted').some(
        ({ instance, step }) => instance?.startsWith('shop') && step === 'failover',
      ),
    );

    // After an administrator's fencing, only an administrator switches the node on.
    await runOnMaster(lab, 'gnt-ha', 'setup', '--yes', '--set', 'nodes.on-return=readmit');
    await runOnMaster(lab, 'gnt-ha', 'fence', '--yes', third);
    t.diagnostic(
      await waitForStatus(
        lab,
        /offline in Ganeti. It is not switched on: an administrator has fenced it/,
        RETURN_MS,
      ),
    );
    assert.equal(await lab.isOn(third), false);

    const { stdout } = await lab.exec(master, ['gnt-ha', 'readmit', third], { timeoutMs: RETURN_MS });
    t.diagnostic(stdout);
    assert.match(stdout, /is switched on\.\n.*is online again/s);

    await assertTwoCopies(scene, 'db');
    return { fenced: rack, offlined: rack, isLabSpent: true };
  },
);

drillsOn({ hosts: 3, hasScenarios: false }).drill(
  'gnt-ha readmit switches a node on whose traffic is still blocked',
  async ({ lab, mark }) => {
    await runOnMaster(lab, 'gnt-ha', 'fence', '--yes', 'h3');
    await waitForOffline(lab, 'h3', mark.since, RETURN_MS);

    const { stdout } = await lab.exec('h1', ['gnt-ha', 'readmit', 'h3'], { timeoutMs: RETURN_MS });
    assert.match(stdout, /is switched on\.\n.*is online again/s);
    return { fenced: ['h3'], offlined: ['h3'] };
  },
);
