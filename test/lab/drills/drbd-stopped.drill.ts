// The copies of a stopped instance: either one is enough if they were equal, and an old one is refused.

import assert from 'node:assert/strict';
import { listInstances } from '../instances.ts';
import { NotYet } from '../lab.ts';
import { waitForAheadRecords, waitUntilListed } from '../storage/records.ts';
import { cutMirrors, waitForDrbd } from '../storage/storage.ts';
import {
  drbdDrillsOn,
  type MirrorDrillContext,
  OLD_COPY_PATTERN,
  runOnMaster,
  waitUntilWritesAlone,
} from './drbd-drills.ts';
import { bootAllExcept, bootAndReadmit } from './drill-lab.ts';
import { readStatusText, waitForStatus } from './guest-drills.ts';

const drill = drbdDrillsOn();

const FAILOVER = ['gnt-instance', 'failover', '-f', '--shutdown-timeout=0', 'db'];

const STOP = ['gnt-instance', 'stop', '--timeout=0', 'db'];

const START = ['gnt-instance', 'start', 'db'];

async function waitUntilMirrored({ lab }: MirrorDrillContext, host: string): Promise<void> {
  await waitForDrbd(lab, host, /cs:Connected ro:Primary\/Secondary ds:UpToDate\/UpToDate/);
  await waitForAheadRecords(lab, []);
}

async function assertStartsOn({ lab, client }: MirrorDrillContext, host: string): Promise<void> {
  await runOnMaster(lab, ...START);
  await client.waitUntilHeard('db', { on: host });
  assert.equal(client.verdictOnCopy(host, 'db').guests.get('db')?.lost, 0);
}

drill('a stopped instance that was moved starts while its old node is off', async (scene) => {
  const { lab, client, primary, secondary } = scene;

  // After a first move, Ganeti deactivates the secondary first, and DRBD marks that copy as outdated.
  await runOnMaster(lab, ...FAILOVER);
  await client.waitUntilHeard('db', { on: secondary });
  await waitUntilMirrored(scene, secondary);
  await waitUntilListed(lab);
  await runOnMaster(lab, ...STOP);

  // The daemon connects the two copies after the move, which removes that mark.
  await runOnMaster(lab, ...FAILOVER);
  await waitUntilMirrored(scene, primary);
  await lab.shutdown(secondary);
  await runOnMaster(lab, 'gnt-node', 'modify', '-f', '-O', 'yes', secondary);
  await assertStartsOn(scene, primary);

  await bootAndReadmit(lab, secondary);
  return { offlinedByHand: [secondary] };
});

drill('a copy that fell behind before its instance was stopped is still refused', async (scene) => {
  const { lab, client, primary, secondary } = scene;
  await runOnMaster(lab, ...STOP);
  await assertStartsOn(scene, primary);
  await waitUntilMirrored(scene, primary);

  await cutMirrors(lab, primary);
  await waitUntilWritesAlone(scene);
  await runOnMaster(lab, ...STOP);

  await lab.kill(primary);
  await waitForStatus(lab, RegExp(`GNH434 .*${OLD_COPY_PATTERN}.*--accept-old-copy`), 180_000);
  await assert.rejects(runOnMaster(lab, ...FAILOVER), RegExp(OLD_COPY_PATTERN));
  assert.notEqual(client.verdictOnCopy(secondary, 'db').guests.get('db')?.lost, 0);

  await bootAndReadmit(lab, primary);
  await assertStartsOn(scene, primary);
  return { fenced: [primary], offlined: [primary] };
});

drill(
  'an instance starts although its node does not return from a shutdown of the cluster',
  async (scene) => {
    const { lab, primary, secondary } = scene;
    await runOnMaster(lab, ...STOP);
    await runOnMaster(lab, 'gnt-ha', 'pause', '--for', '1d', '--reason', 'power work');
    await Promise.all(lab.hosts.map((host) => lab.shutdown(host)));

    await bootAllExcept(lab, primary);

    const resume = "crm_mon -1 | grep -q 'partition with quorum' && gnt-ha resume --yes";
    await lab.waitFor('the end of the pause', () => lab.exec(secondary, resume), 300_000, 3_000);
    await lab.waitFor('a master', () => lab.ganetiMaster(), 300_000);

    const hasMoved = async (): Promise<true | NotYet> =>
      (await listInstances(lab)).get('db')?.host === secondary ||
      new NotYet(await readStatusText(lab, secondary));
    await lab.waitFor(`db on ${secondary}`, hasMoved, 300_000, 5_000);
    await assertStartsOn(scene, secondary);

    await bootAndReadmit(lab, primary);
    return { fenced: [primary], offlined: [primary] };
  },
);
