// Real DRBD loses its network, its agreement or a disk, while a guest writes. The remedies are those of GNH435.

import assert from 'node:assert/strict';
import { waitForAhead } from '../storage/records.ts';
import { cutMirrors, failDisk, healMirrors, waitForDrbd } from '../storage/storage.ts';
import { assertTwoCopies } from './copies.ts';
import { bootAndWait, setOnline } from './drill-lab.ts';
import { assertNeverRestarted, guestDrillsOn, waitForStatus } from './guest-drills.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: false, blockStorage: true });

drill('a disk fails below the secondary end, and is replaced', { db: ['third', 'second'] }, async (scene) => {
  const { lab, client, master, second } = scene;
  await failDisk(lab, second);
  await waitForStatus(lab, /GNH435 .*the disk below its copy on \S+ has failed.* replace-disks --auto/);
  await waitForAhead(lab, [scene.third]);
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
    await Promise.all([waitForAhead(lab, [scene.third]), waitForDrbd(lab, second, /cs:WFConnection/)]);
    const write = 'dd if=/dev/zero of=/dev/drbd0 bs=4k count=16 oflag=direct';
    await lab.exec(second, [
      'lab-storage',
      'sh',
      '-c',
      `drbdsetup primary 0 --force && ${write} && drbdsetup secondary 0`,
    ]);
    await healMirrors(lab, second);
    await waitForDrbd(lab, third, /cs:StandAlone/);
    await waitForStatus(lab, /GNH435 .*lacks the writes since .*DRBD has stopped connecting/);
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
    await Promise.all([waitForAhead(lab, [scene.third]), waitForDrbd(lab, second, /cs:WFConnection/)]);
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
    await waitForAhead(lab, [second]);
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

drill(
  'the network of a mirror is cut, and then its secondary node dies',
  { db: ['third', 'second'] },
  async (scene) => {
    const { lab, client, master, second } = scene;
    await cutMirrors(lab, second);
    await waitForAhead(lab, [scene.third]);
    await lab.kill(second);
    await waitForStatus(lab, /GNH435 .*a new mirror waits until/);
    await bootAndWait(lab, second);
    await setOnline(lab, master, second);
    await assertTwoCopies(scene, 'db');
    assertNeverRestarted(client, 'db');
    return { fenced: [second], offlined: [second] };
  },
);
