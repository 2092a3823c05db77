// A mirror breaks while the fencing is held back, or a person fails over. No acknowledged write is lost.

import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { instances } from '../instances.ts';
import { cutCorosync } from '../links.ts';
import { waitForAhead } from '../storage/records.ts';
import { changeResyncRate, cutMirrors, healMirrors, setResyncRate, waitForDrbd } from '../storage/storage.ts';
import {
  assertSuspended,
  assertWaitsForPrimary,
  drbdDrillsOn,
  runOnMaster,
  waitForLocalStatus,
  waitUntilWritesAlone,
} from './drbd-drills.ts';
import { bootAndWait, bringBack } from './drill-lab.ts';

const drill = drbdDrillsOn();

drill(
  'a primary without Corosync and without its mirror waits, and fails over without a person',
  async (scene) => {
    const { lab, client, primary, secondary } = scene;
    await Promise.all([cutCorosync(lab, primary), cutMirrors(lab, primary)]);
    await assertSuspended(scene);
    await waitForLocalStatus(lab, primary, /GNH438 .*db\S*: .*no quorum.* drbdsetup resume-io \d/);
    await client.waitUntilHeard('db', { on: secondary, timeoutMs: 180_000 });
    await bringBack(lab, primary);
    await waitForAhead(lab, []);
    return { fenced: [primary], offlined: [primary] };
  },
);

drill('a primary without both networks acknowledges nothing while its BMC takes a minute', async (scene) => {
  const { lab, client, primary, secondary } = scene;
  // A delay of the lab's BMC would apply to each of Pacemaker's attempts, and switch the node off again after its boot.
  await lab.bmc({ fail: true });
  await Promise.all([lab.cut(primary), cutMirrors(lab, primary)]);
  await Promise.all([assertSuspended(scene), sleep(60_000)]);
  await lab.bmc({ fail: false });
  await client.waitUntilHeard('db', { on: secondary, timeoutMs: 180_000 });
  await bringBack(lab, primary);
  return { fenced: [primary], offlined: [primary] };
});

drill('a primary that has written alone during a pause is not failed over', async (scene) => {
  const { lab, primary } = scene;
  await runOnMaster(lab, 'gnt-ha', 'pause', '--for', '2h', '--reason', 'a new switch');
  await cutCorosync(lab, primary);
  await cutMirrors(lab, primary);
  await waitUntilWritesAlone(scene);
  await runOnMaster(lab, 'gnt-ha', 'resume', '--all');
  await assertWaitsForPrimary(scene, /may lack the writes since \d/);
  return { fenced: [primary], offlined: [primary] };
});

drill('neither the gate nor DRBD lets a failover by hand use an outdated copy', async (scene) => {
  const { lab, master, primary, secondary } = scene;
  const attempt = (host: string, line: string) => lab.exec(host, line, { check: false, timeoutMs: 90_000 });
  await cutMirrors(lab, secondary);
  await waitUntilWritesAlone(scene);
  // After this Ganeti records the disks as inactive, and fails over without a look at the mirror.
  await lab.exec(secondary, ['systemctl', 'stop', 'ganeti']);
  await attempt(master, 'gnt-instance activate-disks db');
  await lab.exec(secondary, ['systemctl', 'start', 'ganeti'], { timeoutMs: 90_000 });
  assert.equal(
    (await runOnMaster(lab, 'gnt-instance', 'list', '--no-headers', '-o', 'disks_active')).trim(),
    'N',
  );
  const { stderr } = await attempt(master, 'gnt-instance failover -f --shutdown-timeout=0 db');
  assert.match(stderr, /ganeti-ha: nothing was done with db\S*: its copy on \S+ lacks the writes since/);
  assert.equal((await instances(lab, master)).get('db')?.host, primary);
  await waitForDrbd(lab, secondary, /cs:WFConnection/);
  assert.notEqual((await attempt(secondary, 'drbdsetup primary 0')).code, 0);
  await waitForDrbd(lab, secondary, /ro:Secondary\/Unknown/, 5_000);
  await healMirrors(lab, secondary);
  await waitForAhead(lab, []);
  return {};
});

drill('a guest starts by itself after its node has rebooted during a resync to that node', async (scene) => {
  const { lab, client, master, primary } = scene;
  await setResyncRate(lab, master, 250);
  await changeResyncRate(lab, primary, 250);
  await runOnMaster(lab, 'gnt-instance', 'replace-disks', '--submit', '-p', 'db');
  await waitForDrbd(lab, primary, /cs:SyncTarget/);
  await lab.shutdown(primary);
  await bootAndWait(lab, primary);
  await client.waitUntilHeard('db', { on: primary });
  await changeResyncRate(lab, primary, 61_440);
  await setResyncRate(lab, master, 61_440);
  const { tags = [] } = (await instances(lab, master)).get('db') ?? {};
  assert.ok(!tags.includes('ocf:repair:keep-volumes'), 'nobody has given up a write');
  return {};
});
