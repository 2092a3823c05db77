// Each way in which DRBD's handler could keep a guest suspended although nobody needs that.

import assert from 'node:assert/strict';
import { isDeepStrictEqual } from 'node:util';
import { DRBD_HELPER_PATH, DRBD_POLICY_LOCK_FILE } from '../../../src/env/paths.ts';
import { qemuStates, waitForTransfer } from '../guests/guests.ts';
import type { Lab } from '../lab.ts';
import { cutCorosync, healCorosync } from '../links.ts';
import { waitForAheadRecords } from '../storage/records.ts';
import { cutMirrors, healMirrors, waitForDrbd } from '../storage/storage.ts';
import {
  assertSuspended,
  drbdDrillsOn,
  OLD_COPY_PATTERN,
  runOnMaster,
  waitForLocalStatus,
  waitUntilWritesAlone,
} from './drbd-drills.ts';
import { bootAndReadmit, waitUntilHealthy } from './drill-lab.ts';
import { assertNeverRestarted, killJobs, killQemu, migrateByHand, waitForStatus } from './guest-drills.ts';

const drill = drbdDrillsOn({ hasSlowMigrations: true });

const IN_SYNC = /cs:Connected ro:Primary\/Secondary ds:UpToDate\/UpToDate/;

/** No host has quorum meanwhile, so none is fenced. */
async function withoutQuorum(lab: Lab, steps: () => Promise<void>): Promise<void> {
  await Promise.all(lab.hosts.map((host) => cutCorosync(lab, host)));
  await steps();
  await Promise.all(lab.hosts.map((host) => healCorosync(lab, host)));
  await waitUntilHealthy(lab, 180_000);
}

/** Keeps the monitors of a host from changing its list of copies, by taking their lock in the name of init. */
async function withFrozenList(lab: Lab, host: string, steps: () => Promise<void>): Promise<void> {
  const take = `set -C; cut -d ' ' -f 1,22 /proc/1/stat >${DRBD_POLICY_LOCK_FILE}`;
  await lab.waitFor('the lock of the monitors', () => lab.exec(host, take), 30_000);
  try {
    await steps();
  } finally {
    await lab.exec(host, ['rm', DRBD_POLICY_LOCK_FILE]);
  }
}

drill('without quorum a guest waits, says why, and goes on when the quorum is back', async (scene) => {
  const { lab, client, primary } = scene;
  await withoutQuorum(lab, async () => {
    await cutMirrors(lab, primary);
    await assertSuspended(scene);
    await waitForLocalStatus(lab, primary, /GNH438 .*no quorum.* drbdsetup resume-io \d/);
  });
  await waitUntilWritesAlone(scene);
  await waitForAheadRecords(lab, [primary]);
  await healMirrors(lab, primary);
  assertNeverRestarted(client, 'db');
  return {};
});

drill(
  'a guest that wrote alone without Pacemaker is stopped, and does not fail over to its old copy',
  async (scene) => {
    const { lab, client, master, primary, secondary } = scene;
    for (const host of [secondary, primary]) {
      await lab.exec(host, ['systemctl', 'stop', 'pacemaker'], { timeoutMs: 120_000 });
    }
    await cutMirrors(lab, primary);
    await waitUntilWritesAlone(scene);
    await runOnMaster(lab, 'gnt-instance', 'shutdown', '--timeout=0', 'db');
    const failover = await lab.exec(master, 'gnt-instance failover --force db', {
      check: false,
      timeoutMs: 90_000,
    });
    assert.match(failover.stdout + failover.stderr, RegExp(OLD_COPY_PATTERN));
    await healMirrors(lab, primary);
    await runOnMaster(lab, 'gnt-instance', 'startup', 'db');
    await client.waitUntilHeard('db', { on: primary });
    await Promise.all(
      [primary, secondary].map((host) => lab.exec(host, ['systemctl', 'start', 'pacemaker'])),
    );
    await waitUntilHealthy(lab, 180_000);
    return {};
  },
);

drill(
  'a guest waits while only its own node runs Pacemaker, and goes on with a second one',
  async (scene) => {
    const { lab, client, master, primary, secondary } = scene;

    // The secondary must die before the next monitor, which would let the guest write alone without asking.
    await withFrozenList(lab, primary, async () => {
      await lab.exec(master, ['systemctl', 'stop', 'pacemaker'], { timeoutMs: 120_000 });
      const hasMoved = async () => ![undefined, master].includes(await lab.ganetiMaster());
      await lab.waitFor('a new master', hasMoved, 90_000);
      await lab.kill(secondary);
      await assertSuspended(scene);
    });
    await waitForLocalStatus(lab, primary, new RegExp(`GNH438 .*Pacemaker does not run on ${master}`));
    await lab.exec(master, ['systemctl', 'start', 'pacemaker']);
    await waitUntilWritesAlone(scene);
    await waitForAheadRecords(lab, [primary], master);
    await bootAndReadmit(lab, secondary);
    assertNeverRestarted(client, 'db');
    return { fenced: [secondary], offlined: [secondary] };
  },
);

drill('the monitor resumes a device for which the kernel has called another helper', async (scene) => {
  const { lab, primary } = scene;
  const parameter = '/sys/module/drbd/parameters/usermode_helper';
  await cutMirrors(lab, primary);
  await lab.exec(
    primary,
    `until grep -q Unknown /proc/drbd; do printf /bin/true >${parameter}; sleep 0.2; done`,
  );
  await waitUntilWritesAlone(scene);
  await waitForAheadRecords(lab, [primary]);
  const isRestored = async () =>
    (await lab.exec(primary, ['cat', parameter])).stdout.trim() === DRBD_HELPER_PATH;
  await lab.waitFor('our helper in the kernel', isRestored, 60_000);
  await healMirrors(lab, primary);
  return {};
});

drill(
  'only the mirror is cut during a live migration, and the guest stays with the newer copy',
  async (scene) => {
    const { lab, client, master, primary, secondary } = scene;
    await migrateByHand(lab, master, 'db');
    await waitForTransfer(lab, primary);
    await cutMirrors(lab, secondary);
    await waitUntilWritesAlone(scene);
    const hasEnded = async () => isDeepStrictEqual(await qemuStates(lab, 'db'), { [primary]: 'running' });
    await lab.waitFor('the end of the migration', hasEnded, 120_000);
    await waitForAheadRecords(lab, [primary]);
    await healMirrors(lab, secondary);
    await waitForDrbd(lab, primary, IN_SYNC, 300_000);
    assertNeverRestarted(client, 'db');
    return {};
  },
);

drill('both networks of a live migration are cut, and the guest writes on', async (scene) => {
  const { lab, client, master, primary, secondary } = scene;
  await migrateByHand(lab, master, 'db');
  await waitForTransfer(lab, primary);
  // A real network carries both. The migration has the port 8102.
  const drop =
    'table inet lab_migration { chain input { type filter hook input priority -5; tcp dport 8102 drop; }; }';
  await lab.exec(secondary, ['nft', drop]);
  await cutMirrors(lab, secondary);
  await waitUntilWritesAlone(scene);
  await waitForAheadRecords(lab, [primary]);
  await lab.exec(secondary, 'nft delete table inet lab_migration');
  await healMirrors(lab, secondary);
  await waitForDrbd(lab, primary, IN_SYNC, 300_000);
  assertNeverRestarted(client, 'db');
  return {};
});

drill('a mirror that a dead migration has left with two primary ends is cleaned up', async (scene) => {
  const { lab, client, master, primary, secondary } = scene;
  await runOnMaster(lab, 'gnt-ha', 'pause', '--for', '1h', '--reason', 'a drill');
  await migrateByHand(lab, master, 'db');
  await waitForTransfer(lab, primary);
  await killJobs(lab, master);
  await killQemu(lab, secondary, 'db');
  await waitForStatus(lab, /both ends of its mirror are primary/);
  await runOnMaster(lab, 'gnt-ha', 'resume', '--yes');
  await waitForDrbd(lab, primary, IN_SYNC, 120_000);
  assertNeverRestarted(client, 'db');
  return {};
});
