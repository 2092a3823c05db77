// Real DRBD below a guest that writes. Each drill ends with all records on both copies.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { configureBySetup } from '../configure.ts';
import {
  addGuests,
  assertNothingLost,
  formatVerdict,
  type GuestClient,
  listenToGuests,
  qemuStates,
  slowMigrations,
  waitForTransfer,
} from '../guests/guests.ts';
import { instances, masterOf } from '../instances.ts';
import { closeLab, type Lab } from '../lab.ts';
import { waitForDrbd } from '../storage/storage.ts';
import { bootAndWait, openOwnLab, setOnline } from './drill-lab.ts';
import {
  assertNeverRestarted,
  killJobs,
  killQemu,
  migrateByHand,
  waitForStatus,
  waitUntilSettled,
} from './guest-drills.ts';

let lab: Lab;

before(async () => {
  lab = await openOwnLab(3, { realGuests: true, blockStorage: true });
  await configureBySetup(lab);
  // So the guest keeps its two nodes, and an old primary node returns as its secondary node.
  await lab.exec('h1', ['gnt-node', 'modify', '--vm-capable=no', 'h1']);
  await slowMigrations(lab);
  await addGuests(lab, [{ name: 'db', host: 'h3', secondary: 'h2' }]);
});

after(() => closeLab(lab));

interface Scene {
  readonly client: GuestClient;
  readonly master: string;
  readonly primary: string;
  readonly secondary: string;
}

function drill(title: string, steps: (scene: Scene) => Promise<void>): void {
  test(title, async (t) => {
    const client = listenToGuests(lab);
    try {
      await waitUntilSettled(lab, client, ['db']);
      const { host: primary = '', secondary = '' } = (await instances(lab)).get('db') ?? {};
      await steps({ client, master: await masterOf(lab), primary, secondary });
      await waitUntilSettled(lab, client, ['db']);
      await waitForOnePrimary();
      for (const host of [primary, secondary]) {
        const verdict = client.verdictOnCopy(host, 'db');
        t.diagnostic(`the copy on ${host}: ${formatVerdict(verdict).split('\n').at(-1)}`);
        assertNothingLost(verdict);
      }
    } catch (error) {
      t.diagnostic(`evidence in ${await lab.collect(title)}`);
      throw error;
    } finally {
      client.close();
    }
  });
}

async function waitForOnePrimary(): Promise<void> {
  const { host = '' } = (await instances(lab)).get('db') ?? {};
  await waitForDrbd(lab, host, /cs:Connected ro:Primary\/Secondary ds:UpToDate\/UpToDate/, 120_000);
}

drill('an old primary node returns as the secondary node, and starts nothing', async (scene) => {
  const { client, master, primary, secondary } = scene;
  await lab.kill(primary);
  await client.waitUntilHeard('db', { on: secondary });
  await bootAndWait(lab, primary);
  await lab.exec(primary, ['ganeti-watcher'], { check: false });
  await setOnline(lab, master, primary);
  assert.deepEqual(await qemuStates(lab, 'db'), { [secondary]: 'running' });
});

drill('a mirror that a dead migration has left with two primary ends is cleaned up', async (scene) => {
  const { client, master, primary, secondary } = scene;
  await lab.exec(master, ['gnt-ha', 'pause', '--for', '1h', '--reason', 'a drill']);
  await migrateByHand(lab, master, 'db');
  await waitForTransfer(lab, primary);
  await killJobs(lab, master);
  await killQemu(lab, secondary, 'db');
  await waitForStatus(lab, /both ends of its mirror are primary/);
  await lab.exec(master, ['gnt-ha', 'resume', '--all']);
  await waitForOnePrimary();
  assertNeverRestarted(client, 'db');
});

drill('a migration over DRBD that loses its master is adopted on its target', async (scene) => {
  const { client, master, primary, secondary } = scene;
  assert.equal(master, 'h1', 'the master is neither source nor target');
  await migrateByHand(lab, master, 'db');
  await waitForTransfer(lab, primary);
  await lab.kill(master);
  await client.waitUntilHeard('db', { on: secondary });
  await waitUntilSettled(lab, client, ['db']);
  assertNeverRestarted(client, 'db');
});
