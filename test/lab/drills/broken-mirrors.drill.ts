// Real DRBD loses its network, its agreement or a disk, while a guest writes. The remedies are those of GNH435.

import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { findTagsNaming } from '../../../src/instances/rules/mirror.ts';
import { instances } from '../instances.ts';
import { fullName } from '../network.ts';
import { cutMirrors, failDisk, healMirrors, waitForDrbd } from '../storage/storage.ts';
import { assertTwoCopies } from './copies.ts';
import { bootAndWait, setOnline } from './drill-lab.ts';
import { assertNeverRestarted, type GuestScene, guestDrillsOn, waitForStatus } from './guest-drills.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: false, blockStorage: true });

drill('a disk fails below the secondary end, and is replaced', { db: ['third', 'second'] }, async (scene) => {
  const { lab, client, master, second } = scene;
  await failDisk(lab, second);
  await waitForStatus(lab, /GNH435 .*the disk below its copy on \S+ has failed.* replace-disks --auto/);
  await waitForTag(scene, second);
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
    await cutMirrors(lab, second);
    await Promise.all([waitForTag(scene, second), waitForDrbd(lab, second, /cs:WFConnection/)]);
    const write = 'dd if=/dev/zero of=/dev/drbd0 bs=4k count=16 oflag=direct';
    await lab.exec(second, [
      'lab-storage',
      'sh',
      '-c',
      `drbdsetup primary 0 && ${write} && drbdsetup secondary 0`,
    ]);
    await healMirrors(lab, second);
    await waitForDrbd(lab, third, /cs:StandAlone/);
    await waitForStatus(lab, /GNH435 .*is behind/);
    await client.waitUntilHeard('db', { on: third });
    await lab.exec(second, ['drbdsetup', 'invalidate', '0']);
    await lab.exec(master, ['gnt-instance', 'activate-disks', 'db']);
    await assertTwoCopies(scene, 'db');
    assertNeverRestarted(client, 'db');
    return {};
  },
);

drill(
  'a split brain in which only the guest has written needs no person',
  { db: ['third', 'second'] },
  async (scene) => {
    const { lab, client, second } = scene;
    await cutMirrors(lab, second);
    await Promise.all([waitForTag(scene, second), waitForDrbd(lab, second, /cs:WFConnection/)]);
    // Ganeti's failover can leave both ends like this: each has been primary without the other.
    await lab.exec(second, 'drbdsetup primary 0 && drbdsetup secondary 0');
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
    await waitForTag(scene, third);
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

// DRBD holds each write for some seconds before it gives up its peer. So the other copy has all that was acknowledged.
drill(
  'the network of a mirror is cut, and its primary node dies at once',
  { db: ['second', 'third'] },
  async (scene) => {
    const { lab, client, master, second, third } = scene;
    await cutMirrors(lab, second);
    await sleep(3_000);
    await lab.kill(second);
    await client.waitUntilHeard('db', { on: third });
    await bootAndWait(lab, second);
    await setOnline(lab, master, second);
    await assertTwoCopies(scene, 'db');
    return { fenced: [second], offlined: [second] };
  },
);

drill(
  'the network of a mirror is cut, and then its secondary node dies',
  { db: ['third', 'second'] },
  async (scene) => {
    const { lab, client, master, second } = scene;
    await cutMirrors(lab, second);
    await waitForTag(scene, second);
    await lab.kill(second);
    await waitForStatus(lab, /GNH435 .*a new mirror waits until/);
    await bootAndWait(lab, second);
    await setOnline(lab, master, second);
    await assertTwoCopies(scene, 'db');
    assertNeverRestarted(client, 'db');
    return { fenced: [second], offlined: [second] };
  },
);

/** Waits until the tag of db calls the copy on this host old, and no other. */
async function waitForTag({ lab, master }: GuestScene, host: string): Promise<void> {
  const listOld = async (): Promise<readonly string[]> => {
    const { tags = [] } = (await instances(lab, master)).get('db') ?? {};
    return lab.hosts.filter((node) => findTagsNaming(tags, fullName(node)).length > 0);
  };
  await lab.waitFor(
    'the tag of a copy that is behind',
    async () => (await listOld()).length > 0,
    60_000,
    1_000,
  );
  assert.deepEqual(await listOld(), [host]);
}
