// Real DRBD loses its agreement, a disk or a node in a resync, while a guest writes. The remedies are those of GNH435.

import assert from 'node:assert/strict';
import { listInstances } from '../instances.ts';
import { waitForAheadRecords } from '../storage/records.ts';
import {
  changeResyncRate,
  cutMirrors,
  failDisk,
  healMirrors,
  readMirrorAddresses,
  setResyncRate,
  waitForDrbd,
} from '../storage/storage.ts';
import { firstEvent, readTimeline } from '../timeline.ts';
import { OLD_COPY_PATTERN } from './drbd-drills.ts';
import { bootAndWait, setOnline } from './drill-lab.ts';
import {
  assertNeverRestarted,
  type GuestDrillContext,
  guestDrillsOn,
  waitForStatus,
} from './guest-drills.ts';
import { assertTwoCopies } from './mirror-copies.ts';

// The watcher's attempt to activate a failed disk marks it inactive, after which `replace-disks` exits with 1.
const { drill } = guestDrillsOn({ hasSlowMigrations: false, blockStorage: true, watcher: false });

drill('a disk fails below the secondary end, and is replaced', { db: ['third', 'second'] }, async (scene) => {
  const { lab, client, master, second } = scene;
  await failDisk(lab, second);
  await waitForStatus(lab, /GNH435 .*the disk below its copy on \S+ has failed.* replace-disks --auto/);
  await waitForAheadRecords(lab, [scene.third]);
  await lab.exec(master, ['gnt-instance', 'replace-disks', '--auto', 'db'], { timeoutMs: 120_000 });
  await assertTwoCopies(scene, 'db');
  assertNeverRestarted(client, 'db');
  return {};
});

drill(
  'a split brain is told, and overwrites nothing of the guest',
  { db: ['third', 'second'] },
  async (scene) => {
    const { lab, client, master, second, third } = scene;
    const addresses = (await readMirrorAddresses(lab, second)).join(' ');
    await cutMirrors(lab, second);
    await Promise.all([waitForAheadRecords(lab, [scene.third]), waitForDrbd(lab, second, /cs:WFConnection/)]);
    const write = 'dd if=/dev/zero of=/dev/drbd0 bs=4k count=16 oflag=direct';
    await lab.exec(second, [
      'lab-storage',
      'sh',
      '-c',
      `drbdsetup primary 0 --force && ${write} && drbdsetup secondary 0`,
    ]);
    await healMirrors(lab, second);
    await waitForDrbd(lab, third, /cs:StandAlone/);
    await waitForStatus(lab, RegExp(`GNH435 .*${OLD_COPY_PATTERN}.*DRBD has stopped connecting`));
    await client.waitUntilHeard('db', { on: third });
    await invalidateWhileConnecting(scene, addresses);
    await lab.exec(master, ['gnt-instance', 'activate-disks', 'db']);
    await assertTwoCopies(scene, 'db');
    assertNeverRestarted(client, 'db');
    return {};
  },
);

/**
 * Follows step 3 of the split brain procedure in docs/how-to/drbd.md, in its harder case. The daemon's own attempt to
 * reconnect can come at any moment, so both commands may have to be repeated.
 */
async function invalidateWhileConnecting(
  { lab, second }: GuestDrillContext,
  addresses: string,
): Promise<void> {
  const run = (script: string) => lab.exec(second, script, { check: false });
  await cutMirrors(lab, second);
  const isConnecting = async () =>
    /cs:WFConnection/.test((await run(`drbdsetup connect resource0 ${addresses}; cat /proc/drbd`)).stdout);
  await lab.waitFor('the secondary end connecting', isConnecting, 60_000, 1_000);
  assert.match((await run('drbdsetup invalidate 0')).stderr, /Need a connection/);
  const isInvalidated = async () =>
    (await run(`drbdsetup disconnect ${addresses}; drbdsetup invalidate 0`)).code === 0;
  await lab.waitFor('the secondary copy invalidated', isInvalidated, 60_000, 1_000);
  await healMirrors(lab, second);
}

drill(
  'a split brain in which only the guest has written needs no person',
  { db: ['third', 'second'] },
  async (scene) => {
    const { lab, client, second } = scene;
    await cutMirrors(lab, second);
    await Promise.all([waitForAheadRecords(lab, [scene.third]), waitForDrbd(lab, second, /cs:WFConnection/)]);
    // Ganeti's failover can leave both ends like this: each has been primary without the other.
    await lab.exec(second, 'drbdsetup primary 0 --force && drbdsetup secondary 0');
    await healMirrors(lab, second);
    await assertTwoCopies(scene, 'db');
    const kernel = await lab.exec(second, ['lab-storage', 'dmesg']);
    assert.match(kernel.stdout, /Split-Brain detected, 1 primaries, automatically solved/);
    assertNeverRestarted(client, 'db');
    return {};
  },
);

drill(
  'a disk fails below the primary end, and then its node dies',
  { db: ['third', 'second'] },
  async (scene) => {
    const { lab, client, master, second, third } = scene;
    await failDisk(lab, third);
    await waitForStatus(lab, /GNH435 .*the disk below its copy on \S+ has failed/);
    await waitForAheadRecords(lab, [second]);
    await client.waitUntilHeard('db');
    assertNeverRestarted(client, 'db');
    await lab.kill(third);
    await client.waitUntilHeard('db', { on: second });
    await bootAndWait(lab, third);
    await setOnline(lab, master, third);
    await assertTwoCopies(scene, 'db');
    return { fenced: [third], offlined: [third] };
  },
);

const KIB_PER_SECOND = { slow: 250, fast: 61_440 } as const;

/** Ganeti's job asks a dead node for 54 s at least. */
const MAX_OFFLINE_SECONDS = 25;

drill(
  'a resync whose primary node dies delays no failover, and no consent uses its incomplete copy',
  { db: ['third', 'second'], web: 'third' },
  async (scene) => {
    const { lab, t, mark, client, master, third } = scene;
    const run = (...words: readonly string[]) => lab.exec(master, words, { check: false, timeoutMs: 90_000 });
    await lab.exec(master, ['gnt-instance', 'add-tags', 'db', 'ocf:repair:prefer-availability']);
    await beginSlowMirror(scene, master);
    await waitForStatus(lab, /^db\S* .* not protected: its (new )?mirror/m);
    await lab.kill(third);
    await client.waitUntilHeard('web');
    const status = await waitForStatus(lab, /GNH434 .*its copy on \S+ is incomplete/);
    assert.doesNotMatch(status, /accept-old-copy/);
    const fenced = firstEvent(readTimeline(lab), mark.since, ({ event }) => event === 'fenced')?.t ?? 0;
    const isMarked = ({ event, value }: { event: string; value: string | null }) =>
      event === 'offline_nodes' && value?.includes(third) === true;
    const seconds =
      (firstEvent(readTimeline(lab), mark.since, isMarked)?.t ?? Number.POSITIVE_INFINITY) - fenced;
    t.diagnostic(`offline ${seconds.toFixed(1)} s after the fencing`);
    assert.ok(seconds < MAX_OFFLINE_SECONDS, `offline ${seconds} s after the fencing`);
    // As after a boot of that node, only DRBD's metadata know the state of the copy now.
    await lab.exec(master, ['drbdsetup', 'down', 'resource0']);
    assert.match((await run('gnt-ha', 'repair', '--accept-old-copy', 'db')).stderr, /is incomplete/);
    assert.match((await run('gnt-instance', 'failover', '-f', 'db')).stderr, /ganeti-ha: .* is incomplete/);
    assert.equal((await listInstances(lab, master)).get('db')?.host, third);
    await Promise.all([bootAndWait(lab, third), setResyncRate(lab, master, KIB_PER_SECOND.fast)]);
    await setOnline(lab, master, third);
    await assertTwoCopies(scene, 'db');
    return { fenced: [third], offlined: [third], isLabSpent: true };
  },
);

drill(
  'after a cold start a guest with both copies comes back by itself',
  { db: ['third', 'second'] },
  async (scene) => {
    const { lab, client, third } = scene;
    await Promise.all(lab.hosts.map((host) => lab.kill(host)));
    await Promise.all(lab.hosts.map((host) => lab.boot(host)));
    await client.waitUntilHeard('db', { on: third, timeoutMs: 180_000 });
    await assertTwoCopies(scene, 'db');
    return {};
  },
);

/** Returns while this host receives a new mirror of db, which needs two minutes. */
async function beginSlowMirror({ lab, master }: GuestDrillContext, target: string): Promise<void> {
  await setResyncRate(lab, master, KIB_PER_SECOND.slow);
  await lab.exec(master, ['gnt-instance', 'replace-disks', '--submit', '-n', target, 'db']);
  await waitForDrbd(lab, target, /cs:SyncTarget/);
  await changeResyncRate(lab, target, KIB_PER_SECOND.slow);
}
