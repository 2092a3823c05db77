// Real DRBD below a guest that writes. Each drill ends with all records on both copies. It needs LAB=vagrant.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { readBehindSince } from '../../src/instances/rules/mirror.ts';
import { bootAndWait, setOnline } from '../lab/drills/drill-lab.ts';
import {
  assertNeverRestarted,
  killJobs,
  killQemu,
  waitForStatus,
  waitUntilSettled,
} from '../lab/drills/guest-drills.ts';
import {
  assertNothingLost,
  formatVerdict,
  type GuestClient,
  listenToGuests,
  qemuStates,
  waitForTransfer,
} from '../lab/guests/guests.ts';
import { addInstances, instances, masterOf } from '../lab/instances.ts';
import { closeLab, labAt, NotYet, openMachines } from '../lab/lab.ts';

const MIGRATE = ['gnt-instance', 'migrate', '--submit', '-f', 'db'];

const lab = labAt();
const wasUp = lab.hosts.length > 0;

before(async () => {
  if (!wasUp) await openMachines(3, 'setup', true);
  if ((await instances(lab)).has('db')) return;
  // So the guest keeps its two nodes, and an old primary node returns as its secondary node.
  await lab.exec('h1', ['gnt-node', 'modify', '--vm-capable=no', 'h1']);
  const slowMigrations = '--hypervisor-parameters=kvm:migration_bandwidth=1,migration_downtime=500';
  await lab.exec('h1', ['gnt-cluster', 'modify', slowMigrations]);
  await addInstances(lab, [{ name: 'db', template: 'drbd', host: 'h3', secondary: 'h2' }]);
});

after(async () => {
  if (!wasUp) await closeLab(lab);
});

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
        const verdict = await client.verdictOnCopy(host, 'db');
        // Without the seconds away, which mean nothing with slow clocks.
        t.diagnostic(`the copy on ${host}: ${formatVerdict(verdict).split('\n').at(-1)}`);
        assertNothingLost(verdict);
      }
    } finally {
      client.close();
    }
  });
}

async function waitForOnePrimary(): Promise<void> {
  const ask = async (): Promise<true | NotYet> => {
    const { host = '' } = (await instances(lab)).get('db') ?? {};
    const { stdout } = await lab.exec(host, ['cat', '/proc/drbd']);
    return stdout.includes('cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate') || new NotYet(stdout);
  };
  await lab.waitFor('a mirror in sync, with one primary end', ask, 30_000, 1_000);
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

drill(
  'a guest does not fail over to an old copy, and goes on when its primary node is back',
  async (scene) => {
    const { client, master, primary, secondary } = scene;
    await lab.exec(secondary, 'ip link set replication0 down');
    const isMarked = async () => readBehindSince((await instances(lab)).get('db')?.tags ?? []) !== undefined;
    await lab.waitFor('the tag of a mirror that is behind', isMarked, 60_000, 1_000);
    await client.waitUntilHeard('db', { on: primary });
    await lab.kill(primary);
    await lab.exec(secondary, 'ip link set replication0 up');
    await waitForStatus(lab, /GNH434 .*has no write since .*--accept-old-copy/);
    assert.deepEqual(await qemuStates(lab, 'db'), {});
    const { lost = 0 } = (await client.verdictOnCopy(secondary, 'db')).guests.get('db') ?? {};
    assert.ok(lost > 0, 'a failover would have lost records');
    await bootAndWait(lab, primary);
    await setOnline(lab, master, primary);
    await client.waitUntilHeard('db', { on: primary });
  },
);

drill('a mirror that a dead migration has left with two primary ends is cleaned up', async (scene) => {
  const { client, master, primary, secondary } = scene;
  await lab.exec(master, ['gnt-ha', 'pause', '--for', '1h', '--reason', 'a drill']);
  await lab.exec(master, MIGRATE);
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
  await lab.exec(master, MIGRATE);
  await waitForTransfer(lab, primary);
  await lab.kill(master);
  await client.waitUntilHeard('db', { on: secondary });
  await waitUntilSettled(lab, client, ['db']);
  assertNeverRestarted(client, 'db');
});
