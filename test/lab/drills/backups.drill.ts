// Several guests on real DRBD: a backup that locks all nodes, and failovers side by side.

import assert from 'node:assert/strict';
import { EXPORTS, setExportSeconds, submitBackup, waitForBackupData } from '../backups.ts';
import { masterOf } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { fullName } from '../network.ts';
import { listVolumes } from '../storage/volumes.ts';
import { bootAndReadmit } from './drill-lab.ts';
import {
  type GuestDrillContext,
  guestDrillsOn,
  killQemu,
  waitForStatus,
  waitUntilSettled,
} from './guest-drills.ts';
import { RESTART_LUXID, restartLuxidBy } from './luxid.ts';
import { FILL_RUN } from './node-faults.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: false, blockStorage: true });

/** Source: luxidJobqueuePollInterval in Constants.hs. */
const LUXID_POLL_SECONDS = 307;

async function waitForBackups(lab: Lab, host: string, wanted: readonly string[]): Promise<void> {
  const ask = async (): Promise<true | NotYet> => {
    const { stdout } = await lab.exec(host, ['ls', EXPORTS]);
    return stdout.trim() === wanted.join('\n') || new NotYet(stdout);
  };
  await lab.waitFor(`the backups ${wanted.join(' ')}`, ask, 180_000, 1_000);
}

const ARCHIVE = fullName('archive');
const SHOP = fullName('shop');

drill(
  'a backup holds up neither a crashed guest nor a failover',
  { shop: 'third', archive: ['second', 'master'] },
  async ({ lab, client, master, second, third }) => {
    for (const host of lab.hosts) await setExportSeconds(lab, host, 1);
    await submitBackup(lab, master, 'archive');
    await waitForBackups(lab, master, [ARCHIVE]);
    const readBackup = async () => (await lab.exec(master, `sha1sum ${EXPORTS}/${ARCHIVE}/*`)).stdout;
    const older = await readBackup();
    await client.waitUntilHeard('archive');
    await setExportSeconds(lab, second, 900);
    await submitBackup(lab, master, 'archive');
    await waitForBackups(lab, master, [ARCHIVE, `${ARCHIVE}.new`]);
    const hasSnapshot = () => [...listVolumes(lab, second).keys()].some((name) => name.endsWith('.snap'));
    assert.ok(hasSnapshot());
    await submitBackup(lab, master, 'shop');

    await lab.exec(master, 'gnt-cluster add-tags ocf:repair:keep-exports');
    await waitForStatus(lab, /^shop.*not protected: a backup locks all nodes/m);
    await lab.exec(master, 'gnt-cluster remove-tags ocf:repair:keep-exports');

    await killQemu(lab, third, 'shop');
    await client.waitUntilHeard('shop', { on: third });
    assert.match((await lab.exec(master, 'gnt-job list --running')).stdout, /BACKUP_EXPORT\(archive/);

    await setExportSeconds(lab, second, 1);
    await lab.kill(third);
    await waitForStatus(lab, /GNH417 .*archive/);
    await client.waitUntilHeard('archive', { on: second });
    await waitForBackups(lab, master, [ARCHIVE, SHOP]);
    assert.equal(await readBackup(), older);
    assert.ok(!hasSnapshot());
    assert.equal((await lab.exec(master, 'gnt-filter list --no-headers')).stdout.trim(), '');
    await waitUntilSettled(lab, client, ['shop', 'archive']);
    await bootAndReadmit(lab, third);
    return { fenced: [third], offlined: [third] };
  },
);

drill(
  'a failover starts although a job of the dead master has occupied the only job slot',
  { shop: 'master' },
  async ({ lab, client, master }) => {
    await lab.exec(master, 'gnt-cluster modify --max-running-jobs 1 && gnt-debug delay --submit 900');
    const isRunning = async () =>
      (await lab.gntJobs(master)).some(
        ({ summary, status }) => /DELAY/.test(summary) && status === 'running',
      );
    await lab.waitFor('the long job runs', isRunning, 60_000, 1_000);
    const firstPollSeconds = Date.now() / 1_000 + LUXID_POLL_SECONDS;
    await lab.kill(master);
    assert.notEqual(await client.waitUntilHeard('shop'), master);
    assert.ok(Date.now() / 1_000 < firstPollSeconds, "the failover has waited for luxid's own poll");
    await lab.exec(await masterOf(lab), 'gnt-cluster modify --max-running-jobs 20');
    return { fenced: [master], offlined: [master], offlineNow: [master] };
  },
);

drill(
  'a failover starts soon after an offline job that a restarted luxid has inherited',
  { shop: 'third', archive: ['second', 'master'] },
  async ({ t, lab, client, master, second, third }) => {
    const findJob = async (name: string) =>
      (await lab.gntJobs(master)).findLast(({ summary }) => summary.includes(name));
    const waitForJob = (name: string, status: string) =>
      lab.waitFor(
        `${name} is ${status}`,
        async () => (await findJob(name))?.status === status,
        180_000,
        1_000,
      );
    await lab.exec(master, 'gnt-cluster add-tags ocf:repair:keep-exports');
    await setExportSeconds(lab, second, 75);
    await submitBackup(lab, master, 'archive');
    await waitForJob('BACKUP_EXPORT', 'running');
    await lab.kill(third);
    await waitForJob('INSTANCE_SET_PARAMS', 'queued');
    await waitForJob('NODE_SET_PARAMS', 'waiting');
    const firstPollSeconds = Date.now() / 1_000 + LUXID_POLL_SECONDS;
    await restartLuxidBy(lab, master, RESTART_LUXID, 'while the offline job waits');
    assert.equal((await findJob('NODE_SET_PARAMS'))?.status, 'waiting');

    await waitForJob('NODE_SET_PARAMS', 'success');
    assert.notEqual(await client.waitUntilHeard('shop'), third);
    const offline = await findJob('NODE_SET_PARAMS');
    const failover = await findJob('INSTANCE_SET_PARAMS');
    const seconds = Number(failover?.started) - Number(offline?.ended);
    t.diagnostic(`the failover started ${seconds.toFixed(0)} s after the offline job had ended`);
    assert.ok(Number(failover?.started) < firstPollSeconds, "the failover has waited for luxid's own poll");
    const listFilters = async () => (await lab.exec(master, 'gnt-filter list --no-headers')).stdout.trim();
    await lab.waitFor('no job filter', async () => (await listFilters()) === '', 120_000, 2_000);
    await lab.exec(master, 'gnt-cluster remove-tags ocf:repair:keep-exports');
    return { fenced: [third], offlined: [third], offlineNow: [third] };
  },
);

const ROLE_MOVES: Readonly<Record<string, (scene: GuestDrillContext) => Promise<unknown>>> = {
  // The handover waits for the backup until another guest crashes. Ganeti's watcher submits such a start if
  // it runs just after the backup has stopped the guest.
  'a full /run': async ({ lab, master, third }) => {
    await lab.exec(master, 'gnt-instance startup --submit shop');
    await lab.exec(master, FILL_RUN);
    await waitForStatus(lab, /GNH451 .*job \d+ has to end/);
    await killQemu(lab, third, 'web');
  },
  // Ganeti's failover can exit with 1 although the role has moved.
  'an administrator': ({ lab, second }) =>
    lab.exec(second, 'gnt-cluster master-failover', { timeoutMs: 120_000, check: false }),
};

// Such a job has no locks any more, and would start its guest a second time at its end.
for (const [who, moveRole] of Object.entries(ROLE_MOVES)) {
  drill(
    `no backup goes on on the old master after ${who} has moved the role`,
    { shop: 'third', web: 'third' },
    async (scene) => {
      const { lab, client, master, third } = scene;
      await setExportSeconds(lab, third, 900);
      await submitBackup(lab, master, 'shop');
      await waitForBackupData(lab, master, 'shop');
      const findJob = () => lab.exec(master, ['pgrep', '--full', 'jqueue/exec[.]py'], { check: false });
      assert.equal((await findJob()).code, 0);
      await moveRole(scene);
      await lab.waitFor(
        'another master',
        async () => ((await lab.ganetiMaster()) ?? master) !== master,
        180_000,
        1_000,
      );
      await lab.waitFor('no job on the old master', async () => (await findJob()).code === 1, 180_000, 1_000);
      for (const name of ['shop', 'web']) {
        await client.waitUntilHeard(name, { on: third, timeoutMs: 180_000 });
      }
      return {
        failures: [{ resource: 'ganeti-master', action: 'monitor', reason: 'GNH108' }],
        isLabSpent: true,
      };
    },
  );
}

drill(
  'a guest whose node dies during its backup fails over',
  { shop: 'third' },
  async ({ lab, client, master, third }) => {
    await setExportSeconds(lab, third, 900);
    await submitBackup(lab, master, 'shop');
    await waitForBackupData(lab, master, 'shop');
    await lab.kill(third);
    assert.notEqual(await client.waitUntilHeard('shop'), third);
    await lab.waitFor(
      'no unfinished backup',
      () => lab.exec(master, `test ! -e ${EXPORTS}/${SHOP}.new`),
      180_000,
      1_000,
    );
    return { fenced: [third], offlined: [third], offlineNow: [third] };
  },
);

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
    await bootAndReadmit(lab, third);
    await waitUntilSettled(lab, client, MIRRORED, 300_000);
    const jobs = (await lab.gntJobs(master)).filter(({ id }) => Number(id) > lastBefore);
    const moves = jobs.filter(({ summary }) => /INSTANCE_(FAILOVER|SET_PARAMS)/.test(summary));
    for (const name of MIRRORED) {
      const outcomes = moves
        .filter(({ summary }) => summary.includes(fullName(name)))
        .map(({ status }) => status);
      assert.deepEqual(outcomes, ['success'], name);
    }
    assert.ok(
      moves.every(({ summary }) => summary.includes('SET_PARAMS')),
      "a guest was moved by Ganeti's own failover",
    );
    const lastEnd = Math.max(...moves.map(({ ended = Number.NaN }) => ended));
    // The records of the ended repairs may still wait in the queue.
    const tagging = jobs.filter(
      ({ summary, started }) => summary.includes('TAGS_SET') && started !== undefined,
    );
    assert.ok(tagging.length > 0, 'no tag was written');
    for (const { id, started = Number.NaN } of tagging) {
      assert.ok(started >= lastEnd, `job ${id} wrote tags before the last guest ran`);
    }
    return { fenced: [third], offlined: [third] };
  },
);
