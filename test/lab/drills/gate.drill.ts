// Nobody runs a guest twice: not ganeti-ha, not ganeti-watcher, and not an administrator without `ha-force`. An old
// job is no reason to keep a guest down.

import assert from 'node:assert/strict';
import { qemuStates, waitForTransfer } from '../guests/guests.ts';
import type { Lab } from '../lab.ts';
import { fullName } from '../network.ts';
import { bootAndWait } from './drill-lab.ts';
import {
  assertNeverAway,
  guestDrillsOn,
  killJobs,
  killQemu,
  migrateByHand,
  waitForStatus,
  waitUntilSettled,
} from './guest-drills.ts';

// These drills run the watcher themselves.
const { drill } = guestDrillsOn({ hasSlowMigrations: true, watcher: false });

const SLOW = { timeoutMs: 120_000 } as const;

drill(
  'neither a refused nor a failed migration keeps a crashed guest down',
  { shop: 'master' },
  async ({ lab, client, master, third }) => {
    const assertFails = async (command: string, why: RegExp): Promise<void> => {
      const { stdout, stderr } = await lab.exec(master, command, { ...SLOW, check: false });
      assert.match(stdout + stderr, why, command);
    };
    await lab.shutdown(third);
    await assertFails(`gnt-instance migrate -f -n ${third} shop`, /prerequisites not met/);
    await killQemu(lab, master, 'shop');
    await client.waitUntilHeard('shop', { on: master, ...SLOW });
    await waitUntilSettled(lab, client, ['shop']);

    // The allocator's error does not show that the migration has not begun, and the job names no target.
    await assertFails('gnt-instance migrate -f -I hail shop', /command execution error/);
    // The pause leaves the start to a person, so the gate decides.
    await lab.exec(master, 'gnt-ha pause --for 1h --reason drill; sleep 20', SLOW);
    await killQemu(lab, master, 'shop');
    await lab.exec(master, 'sleep 15; gnt-instance startup shop', SLOW);
    await client.waitUntilHeard('shop', { on: master });
    await lab.exec(master, 'gnt-ha resume --yes');
    await bootAndWait(lab, third);
    return {};
  },
);

async function assertRefused(lab: Lab, master: string, command: string, why: RegExp): Promise<void> {
  const { code, stdout, stderr } = await lab.exec(master, command, { check: false, timeoutMs: 90_000 });
  assert.match(stdout + stderr, why, command);
  assert.match(stdout + stderr, /--reason=ha-force/, command);
  assert.notEqual(code, 0, command);
}

const PID_FILE = `/run/ganeti/kvm-hypervisor/pid/${fullName('shop')}`;

// Only QEMU's own socket shows this guest.
drill(
  'a guest without a pid file is not started a second time',
  { shop: 'third' },
  async ({ lab, client, third }) => {
    await lab.exec(third, ['mv', PID_FILE, '/run/shop.pid']);
    await waitForStatus(lab, /GNH432 .*Ganeti does not list it/);
    await lab.exec(third, ['mv', '/run/shop.pid', PID_FILE]);
    assertNeverAway(client, 'shop');
    return {};
  },
);

drill(
  'nobody starts a guest whose migration was interrupted',
  { shop: 'third' },
  async ({ lab, client, master, second, third }) => {
    // The pause keeps the gap open that the daemon would close within seconds.
    await lab.exec(master, 'gnt-ha pause --for 1h --reason drill');
    await migrateByHand(lab, master, 'shop', second);
    await waitForTransfer(lab, third);
    await killJobs(lab, master);
    await client.waitUntilHeard('shop', { on: second });
    await assertRefused(
      lab,
      master,
      `gnt-instance migrate -f --cleanup -n ${second} shop`,
      /wake its old memory/,
    );
    await killQemu(lab, third, 'shop');
    for (const command of ['startup', 'reboot', `failover -f -n ${master}`]) {
      await assertRefused(
        lab,
        master,
        `gnt-instance ${command} shop`,
        new RegExp(`has a process on ${second}`),
      );
    }
    await lab.exec(master, 'gnt-instance startup --dry-run --reason=ha-force shop');
    await lab.exec(master, 'ganeti-watcher --wait-children', { check: false, timeoutMs: 90_000 });
    assert.deepEqual(await qemuStates(lab, 'shop'), { [second]: 'running' });
    await lab.exec(master, 'gnt-ha resume --yes');
    await waitUntilSettled(lab, client, ['shop']);
    assertNeverAway(client, 'shop');
    return {};
  },
);

drill(
  'without Pacemaker nobody starts a guest that may run on the target of its migration',
  { shop: 'third' },
  async ({ lab, client, master, second, third }) => {
    // In maintenance mode the master role stays where it is when Pacemaker stops.
    await lab.exec(master, 'gnt-ha pause --for 1h --maintenance-mode --reason drill', SLOW);
    await lab.exec(master, 'systemctl stop pacemaker', SLOW);

    await migrateByHand(lab, master, 'shop', second);
    await waitForTransfer(lab, third);
    await killJobs(lab, master);
    await client.waitUntilHeard('shop', { on: second });
    await killQemu(lab, third, 'shop');

    // Without the maintenance daemon, the dead job would keep its locks for five minutes.
    await lab.exec(
      master,
      'gnt-job cancel --kill --yes-do-it $(gnt-job list --running --no-headers -o id)',
      SLOW,
    );

    const start = 'gnt-instance startup shop';
    await assertRefused(lab, master, start, new RegExp(`has a process on ${second}`));
    await lab.exec(second, '/usr/lib/ganeti/daemon-util stop ganeti-noded', SLOW);
    await assertRefused(lab, master, start, new RegExp(`may still run on ${second}`));

    await lab.exec(second, '/usr/lib/ganeti/daemon-util start ganeti-noded', SLOW);
    await lab.exec(master, 'systemctl start pacemaker', SLOW);
    await waitForStatus(lab, /3 of 3 nodes in the cluster/);
    await lab.exec(master, 'gnt-ha resume --yes', SLOW);
    return {};
  },
);

drill(
  'an offline node that was not fenced keeps its guests',
  { shop: 'third' },
  async ({ lab, client, master, second, third }) => {
    await lab.exec(third, 'systemctl stop pacemaker corosync; systemctl stop ganeti', {
      check: false,
      timeoutMs: 120_000,
    });
    await lab.exec(master, `gnt-node modify -O yes ${third}`, { timeoutMs: 90_000 });
    for (const command of [`failover -f -n ${second}`, `modify --new-primary ${second}`]) {
      await assertRefused(
        lab,
        master,
        `gnt-instance ${command} shop`,
        new RegExp(`may still run on ${third}`),
      );
    }
    await waitForStatus(lab, new RegExp(`GNH402 shop.* gnt-ha fence ${third}`));
    assert.deepEqual(await qemuStates(lab, 'shop'), { [third]: 'running' });
    assertNeverAway(client, 'shop');
    await lab.exec(master, ['stonith_admin', '--fence', third], { timeoutMs: 90_000 });
    assert.notEqual(await client.waitUntilHeard('shop'), third);
    return { fenced: [third], offlineNow: [third] };
  },
);
