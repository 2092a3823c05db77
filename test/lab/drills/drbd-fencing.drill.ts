// A mirror breaks while the fencing is held back, or a person fails over. No acknowledged write is lost without consent.

import assert from 'node:assert/strict';
import { readFromDisk, writeToDisk } from '../disks.ts';
import { addInstances, listInstances, masterOf } from '../instances.ts';
import type { Lab } from '../lab.ts';
import { cutCorosync } from '../links.ts';
import { runsOn } from '../running.ts';
import { waitForAheadRecords } from '../storage/records.ts';
import {
  changeResyncRate,
  cutMirrors,
  healMirrors,
  readMirrorAddresses,
  setResyncRate,
  waitForDrbd,
} from '../storage/storage.ts';
import {
  assertSuspended,
  assertWaitsForPrimary,
  drbdDrillsOn,
  OLD_COPY_PATTERN,
  runOnMaster,
  waitForLocalStatus,
  waitUntilWritesAlone,
} from './drbd-drills.ts';
import { bootAndReadmit, bootAndWait, drillsOn } from './drill-lab.ts';
import { waitForStatus } from './guest-drills.ts';

const drill = drbdDrillsOn();

drill(
  'a primary without Corosync and without its mirror waits, and fails over without a person',
  async (scene) => {
    const { lab, client, primary, secondary } = scene;
    await Promise.all([cutCorosync(lab, primary), cutMirrors(lab, primary)]);
    await assertSuspended(scene);
    await waitForLocalStatus(lab, primary, /GNH438 .*db\S*: .*no quorum.* drbdsetup resume-io \d/);
    await client.waitUntilHeard('db', { on: secondary, timeoutMs: 180_000 });
    await bootAndReadmit(lab, primary);
    await waitForAheadRecords(lab, []);
    return { fenced: [primary], offlined: [primary] };
  },
);

drill('a primary that has written alone during a pause is not failed over', async (scene) => {
  const { lab, primary } = scene;
  await runOnMaster(lab, 'gnt-ha', 'setup', '--yes', '--set', 'nodes.on-return=offline');
  await runOnMaster(lab, 'gnt-ha', 'pause', '--for', '2h', '--reason', 'a new switch');
  await cutCorosync(lab, primary);
  await cutMirrors(lab, primary);
  await waitUntilWritesAlone(scene);
  await runOnMaster(lab, 'gnt-ha', 'resume', '--yes');
  await assertWaitsForPrimary(scene, /may lack the writes since \d/);
  return { fenced: [primary], offlined: [primary] };
});

drill('neither the gate nor DRBD lets a failover by hand use an outdated copy', async (scene) => {
  const { lab, master, primary, secondary } = scene;
  const attempt = (host: string, line: string) => lab.exec(host, line, { check: false, timeoutMs: 90_000 });
  await cutMirrors(lab, secondary);
  await waitUntilWritesAlone(scene);
  // After this Ganeti records the disks as inactive, and fails over without a look at the mirror.
  // Ganeti's watcher would start noded again, so cron stops too.
  await lab.exec(secondary, ['systemctl', 'stop', 'cron', 'ganeti']);
  await attempt(master, 'gnt-instance activate-disks db');
  await lab.exec(secondary, ['systemctl', 'start', 'cron', 'ganeti'], { timeoutMs: 90_000 });
  assert.equal(
    (await runOnMaster(lab, 'gnt-instance', 'list', '--no-headers', '-o', 'disks_active')).trim(),
    'N',
  );
  const { stderr } = await attempt(master, 'gnt-instance failover -f --shutdown-timeout=0 db');
  assert.match(stderr, RegExp(`ganeti-ha: nothing was done with db\\S*: ${OLD_COPY_PATTERN}`));
  assert.equal((await listInstances(lab, master)).get('db')?.host, primary);
  await waitForDrbd(lab, secondary, /cs:WFConnection/);
  assert.notEqual((await attempt(secondary, 'drbdsetup primary 0')).code, 0);
  await waitForDrbd(lab, secondary, /ro:Secondary\/Unknown/, 5_000);
  await healMirrors(lab, secondary);
  await waitForAheadRecords(lab, []);
  return {};
});

drill('a guest starts by itself after its node has rebooted during a resync to that node', async (scene) => {
  const { lab, client, master, primary } = scene;
  const stay = 'ocf:node-offline:on-shutdown:stay';
  await runOnMaster(lab, 'gnt-cluster', 'add-tags', stay);
  await setResyncRate(lab, master, 250);
  await changeResyncRate(lab, primary, 250);
  await runOnMaster(lab, 'gnt-instance', 'replace-disks', '--submit', '-p', 'db');
  await waitForDrbd(lab, primary, /cs:SyncTarget/);
  await lab.shutdown(primary);
  await bootAndWait(lab, primary);
  await client.waitUntilHeard('db', { on: primary });
  await runOnMaster(lab, 'gnt-cluster', 'remove-tags', stay);
  await changeResyncRate(lab, primary, 61_440);
  await setResyncRate(lab, master, 61_440);
  const { tags = [] } = (await listInstances(lab, master)).get('db') ?? {};
  assert.ok(!tags.includes('ocf:repair:keep-volumes'), 'nobody has given up a write');
  return {};
});

const { drill: diskDrill } = drillsOn({
  hosts: 3,
  blockStorage: true,
  snippet: 'setup',
  hasScenarios: false,
});

diskDrill('an instance fails over to an old copy when an administrator accepts that', async ({ lab }) => {
  const { master, primary, secondary } = await hostsOf(lab);
  await addInstances(lab, [{ name: 'db', template: 'drbd', host: primary, secondary }]);
  await writeToDisk(lab, primary, 'db', 'old write');
  // Without room for a new mirror, the copy with the lost writes stays a part of db.
  await lab.exec(master, 'lvcreate --yes --extents 100%FREE --name filler xenvg');
  await losePrimaryWithOldCopy(lab, 'new write');
  await lab.exec(master, ['gnt-ha', 'repair', '--accept-old-copy', 'db'], { timeoutMs: 90_000 });
  await lab.waitFor(`db on ${secondary}`, () => runsOn(lab, 'db').includes(secondary), 60_000);
  assert.equal(readFromDisk(lab, secondary, 'db'), 'old write');
  const isTold = async () =>
    /writes since .* were given up/.test((await lab.exec(master, ['gnt-ha', 'report'])).stdout);
  await lab.waitFor('the loss in the report', isTold, 60_000, 2_000);
  // The copy with these writes remembers that its peer was outdated. It must not be promoted all the same.
  await bootAndWait(lab, primary);
  await lab.exec(master, ['gnt-ha', 'readmit', primary], { timeoutMs: 180_000 });
  await lab.exec(master, ['gnt-instance', 'activate-disks', 'db'], { timeoutMs: 90_000 });
  await waitForDrbd(lab, primary, /ro:Secondary\/Unknown ds:Outdated/);
  const promotion = await lab.exec(primary, ['drbdsetup', 'primary', '0'], { check: false });
  assert.match(promotion.stderr, /Need access to UpToDate data/);
  assert.match(readFromDisk(lab, primary, 'db') ?? '', /^new write/);
  await overwriteGivenUpCopy(lab, master, primary);
  return { fenced: [primary], offlined: [primary], isLabSpent: true };
});

/** Follows the advice of `gnt-ha status`: the split brain procedure in docs/how-to/drbd.md. */
async function overwriteGivenUpCopy(lab: Lab, master: string, host: string): Promise<void> {
  await waitForStatus(lab, /GNH435 .*were given up.*"A split brain"/);
  assert.match(
    (await lab.exec(master, 'gnt-cluster command lab-storage dmesg')).stdout,
    /Split-Brain detected/,
  );
  if ((await lab.exec(host, 'drbdsetup invalidate 0', { check: false })).code !== 0) {
    await lab.exec(host, ['drbdsetup', 'disconnect', ...(await readMirrorAddresses(lab, host))]);
    await lab.exec(host, 'drbdsetup invalidate 0');
  }
  await lab.exec(master, ['gnt-instance', 'activate-disks', 'db'], { timeoutMs: 90_000 });
  await waitForDrbd(lab, host, /cs:Connected ro:Secondary\/Primary ds:UpToDate\/UpToDate/);
  assert.equal(readFromDisk(lab, host, 'db'), 'old write');
  await waitForStatus(lab, /^OK/);
}

async function hostsOf(lab: Lab): Promise<Readonly<Record<'master' | 'primary' | 'secondary', string>>> {
  const master = await masterOf(lab);
  const [primary = '', secondary = ''] = lab.hosts.filter((host) => host !== master);
  return { master, primary, secondary };
}

/** The secondary node is shut down cleanly, and the instance writes without it. */
async function fallBehind(lab: Lab, data: string): Promise<void> {
  const { primary, secondary } = await hostsOf(lab);
  await lab.shutdown(secondary);
  await writeToDisk(lab, primary, 'db', data);
  await waitForAheadRecords(lab, [primary]);
}

async function losePrimaryWithOldCopy(lab: Lab, data: string): Promise<void> {
  const { master, primary, secondary } = await hostsOf(lab);
  await fallBehind(lab, data);
  // The pause keeps the mirror from being reconnected before the primary node dies.
  await lab.exec(master, ['gnt-ha', 'pause', '--for', '10m', '--reason', 'a drill']);
  await bootAndWait(lab, secondary);
  await lab.kill(primary);
  await lab.exec(master, ['gnt-ha', 'resume', '--yes']);
  await waitForStatus(lab, RegExp(`GNH434 .*${OLD_COPY_PATTERN}.*--accept-old-copy`));
  assert.deepEqual(runsOn(lab, 'db'), []);
  assert.equal((await listInstances(lab)).get('db')?.host, primary);
}
