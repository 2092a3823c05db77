// Nodes die while real DRBD copies a mirror, or come back before a new one is made. The guests write all the time.

import assert from 'node:assert/strict';
import { instances } from '../instances.ts';
import type { Lab } from '../lab.ts';
import { fullName } from '../network.ts';
import { waitForAhead } from '../storage/records.ts';
import { changeResyncRate, setResyncRate, waitForDrbd } from '../storage/storage.ts';
import { firstEvent, readTimeline } from '../timeline.ts';
import { assertTwoCopies } from './copies.ts';
import { bootAndWait, setOnline } from './drill-lab.ts';
import { assertNeverRestarted, type GuestScene, guestDrillsOn, waitForStatus } from './guest-drills.ts';
import { loggedSince, type Mark } from './invariants.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: false, blockStorage: true });

const KIB_PER_SECOND = { slow: 250, fast: 61_440 } as const;

/** Ganeti's job asks a dead node for 54 s at least. */
const MAX_OFFLINE_SECONDS = 25;

drill(
  'a resync whose primary node dies delays no failover, and no consent uses its incomplete copy',
  { db: ['third', 'second'], web: 'third' },
  async (scene) => {
    const { lab, t, mark, client, master, second, third } = scene;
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
    assert.match((await run('gnt-ha', 'repair', '--accept-old-copy', 'db')).stdout, /is incomplete/);
    assert.match((await run('gnt-instance', 'failover', '-f', 'db')).stderr, /ganeti-ha: .* is incomplete/);
    assert.equal((await instances(lab, master)).get('db')?.host, third);
    await Promise.all([bootAndWait(lab, third), setResyncRate(lab, master, KIB_PER_SECOND.fast)]);
    await setOnline(lab, master, third);
    await assertTwoCopies(scene, 'db');
    await removeOldVolumes(scene, second);
    return { fenced: [third], offlined: [third] };
  },
);

drill(
  'the target of a resync dies, and gets the rest when it is back',
  { db: ['third', 'master'] },
  async (scene) => {
    const { lab, mark, client, master, second } = scene;
    await beginSlowMirror(scene, second);
    await lab.kill(second);
    await waitForStatus(lab, /GNH435 db\S* it has only one copy; a new mirror waits until/);
    await Promise.all([bootAndWait(lab, second), setResyncRate(lab, master, KIB_PER_SECOND.fast)]);
    await setOnline(lab, master, second);
    await assertTwoCopies(scene, 'db');
    assertNeverRestarted(client, 'db');
    assert.deepEqual(listSteps(lab, mark), []);
    await removeOldVolumes(scene, master);
    return { fenced: [second], offlined: [second] };
  },
);

drill(
  'a node that only reboots keeps its copy, and gets its guest back',
  { db: ['third', 'second'] },
  async (scene) => {
    const { lab, mark, client, master, second, third } = scene;
    await lab.kill(third);
    await client.waitUntilHeard('db', { on: second });
    await Promise.all([
      waitForStatus(lab, /GNH435 db\S* .* a new mirror waits until/),
      bootAndWait(lab, third),
    ]);
    await setOnline(lab, master, third);
    await lab.exec(master, ['gnt-ha', 'readmit', '--bring-back', third], { timeoutMs: 180_000 });
    await assertTwoCopies(scene, 'db');
    const db = (await instances(lab, master)).get('db');
    assert.deepEqual([db?.host, db?.secondary], [third, second]);
    await waitForAhead(lab, []);
    assert.deepEqual(listSteps(lab, mark), ['failover']);
    return { fenced: [third], offlined: [third] };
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
async function beginSlowMirror({ lab, master }: GuestScene, target: string): Promise<void> {
  await setResyncRate(lab, master, KIB_PER_SECOND.slow);
  await lab.exec(master, ['gnt-instance', 'replace-disks', '--submit', '-n', target, 'db']);
  await waitForDrbd(lab, target, /cs:SyncTarget/);
  await changeResyncRate(lab, target, KIB_PER_SECOND.slow);
}

/** The job that was ended has left them. */
async function removeOldVolumes({ lab }: GuestScene, host: string): Promise<void> {
  await lab.exec(host, ['lvremove', '-f', 'xenvg']);
}

/** The steps that repairs have submitted for db. */
function listSteps(lab: Lab, mark: Mark): readonly unknown[] {
  return loggedSince(lab, mark).flatMap(({ event, instance, step }) =>
    event === 'repair-submitted' && instance === fullName('db') ? [step] : [],
  );
}
