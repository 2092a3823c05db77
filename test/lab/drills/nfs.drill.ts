// Failovers on real NFS, where a dead node leaves QEMU's locks behind. The drills compare the prediction of
// `gnt-ha check` with the outcome of a power cut.

import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { Reason } from '../../../src/problems/codes.ts';
import type { GuestClient } from '../guests/guests.ts';
import { type Lab, NotYet } from '../lab.ts';
import { fullName, shortName } from '../network.ts';
import { NFS_MOUNT_POINT } from '../storage/nfs/nfs.ts';
import { cutMirrors, healMirrors } from '../storage/storage.ts';
import { bootAndReadmit } from './drill-lab.ts';
import { readStatusText, waitForStatus, waitUntilSettled, withGuests } from './guest-drills.ts';
import { openCluster } from './open-lab.ts';
import { testInLab } from './own-lab.ts';
import { runHaCheck } from './setup-assertions.ts';

const GUEST = 'shop';
const VICTIM = 'h3';
const STALE_LOCK = /still locked by the dead node h3/;
const RECOVERY = { timeoutMs: 300_000 };

/** A time in which any lease of the server would have ended. */
const LONGER_THAN_A_LEASE_MS = 120_000;

/** A time in which a start that only meets the dead node's lock would have failed. */
const LONGER_THAN_A_START_MS = 30_000;

/** What `gnt-ha check` says about the guest, should the victim die. */
interface Prediction {
  readonly protection: string;
  readonly target: string;
  readonly advice: string;
}

testInLab(
  'on NFSv4, status names the lock of the dead node, and the guest starts on the predicted node once it ends',
  () => openCluster({ hosts: 3, snippet: 'setup', storage: 'nfs4' }),
  (lab, t) =>
    withGuests(lab, t, { [GUEST]: 'third' }, async ({ client }) => {
      const { protection, target } = await predict(lab, t);
      assert.equal(protection, 'protected');

      await lab.kill(VICTIM);
      t.diagnostic(await waitForStatus(lab, STALE_LOCK, RECOVERY.timeoutMs));
      assert.equal(await client.waitUntilHeard(GUEST, RECOVERY), target);
      assert.deepEqual(await listTriedSurvivors(lab), [target]);

      await bootAndReadmit(lab, VICTIM);
      assert.match(await readMountLine(lab, VICTIM), / nfs4 .*vers=4/);
      await migrateToVictim(lab, client);
      assert.doesNotMatch(await readStatusText(lab, 'h1'), STALE_LOCK);
    }),
);

testInLab(
  'status warns of a guest whose mount hangs, and a start that hangs there succeeds once the mount is back',
  () => openCluster({ hosts: 3, snippet: 'setup', storage: 'nfs4', watcher: false }),
  (lab, t) =>
    withGuests(lab, t, { [GUEST]: 'third' }, async ({ client }) => {
      // NFS shares the switch of the mirrors.
      await cutMirrors(lab, VICTIM);
      await runHaCheck(lab);
      t.diagnostic(await waitForStatus(lab, new RegExp(`${Reason.instanceStateUnknown} shop\\S* may hang`)));
      await healMirrors(lab, VICTIM);
      await client.waitUntilHeard(GUEST, RECOVERY);

      await lab.kill(VICTIM);
      await waitForStatus(lab, STALE_LOCK, RECOVERY.timeoutMs);
      const [target = assert.fail('no start was tried')] = await listTriedSurvivors(lab);
      await cutMirrors(lab, target);
      await lab.waitFor('a start that hangs', () => findHangingStart(lab), RECOVERY.timeoutMs, 2_000);

      await healMirrors(lab, target);
      assert.equal(await client.waitUntilHeard(GUEST, RECOVERY), target);
      assert.deepEqual(await listTriedSurvivors(lab), [target]);
    }),
);

testInLab(
  'on NFSv3, the guest stays down as check predicts, and recovers once the advice of check is followed',
  () => openCluster({ hosts: 3, snippet: 'setup', storage: 'nfs3' }),
  (lab, t) =>
    withGuests(lab, t, { [GUEST]: 'third' }, async ({ client }) => {
      const before = await predict(lab, t);
      assert.equal(before.protection, 'no-takeover');
      const option = /only NFSv3, use the option (\w+)/.exec(before.advice)?.[1];
      assert.ok(option, before.advice);

      await lab.kill(VICTIM);
      await sleep(LONGER_THAN_A_LEASE_MS);
      t.diagnostic(await waitForStatus(lab, STALE_LOCK, RECOVERY.timeoutMs));
      assert.equal(client.verdict().guests.get(GUEST)?.runs.length, 1, 'the guest has run again');

      // The server drops the locks of a client that reports its boot.
      await bootAndReadmit(lab, VICTIM);
      const survivor = await client.waitUntilHeard(GUEST, RECOVERY);
      assert.deepEqual(await listTriedSurvivors(lab), [survivor]);

      for (const host of lab.hosts.filter((name) => name !== survivor)) await mountWith(lab, host, option);
      await migrateToVictim(lab, client);
      await mountWith(lab, survivor, option);

      const after = await predict(lab, t);
      assert.equal(after.protection, 'protected');
      await lab.kill(VICTIM);
      await client.waitUntilHeard(GUEST, { ...RECOVERY, on: after.target });
    }),
);

/** Returns the first prediction for which all nodes have answered in time. */
async function predict(lab: Lab, t: TestContext): Promise<Prediction> {
  const ask = async (): Promise<Prediction | NotYet> => {
    const { prediction, results } = await runHaCheck(lab, '--fail', VICTIM);
    const [guest] = prediction?.instances ?? [];
    if (guest === undefined || guest.protection === 'unknown') return new NotYet(JSON.stringify(prediction));

    const result = results.find(({ id }) => id === 'instances');
    const advice = result?.remedy.map(({ text }) => text).join(' ') ?? '';
    t.diagnostic(`check: ${JSON.stringify(guest)} ${result?.text} ${advice}`);
    return { protection: guest.protection, target: shortName(guest.to ?? ''), advice };
  };
  return await lab.waitFor('a prediction of gnt-ha check', ask, 180_000, 2_000);
}

/** Returns the surviving hosts on which a start of the guest has left a log of QEMU. */
async function listTriedSurvivors(lab: Lab): Promise<readonly string[]> {
  const search = ['test', '-e', `/var/log/ganeti/kvm/${fullName(GUEST)}.log`];
  const hosts = lab.hosts.filter((host) => host !== VICTIM);
  const results = await Promise.all(hosts.map((host) => lab.exec(host, search, { check: false })));
  return hosts.filter((_, index) => results[index]?.code === 0);
}

async function migrateToVictim(lab: Lab, client: GuestClient): Promise<void> {
  await waitUntilSettled(lab, client, [GUEST]);
  await lab.exec('h1', ['gnt-instance', 'migrate', '--force', '--target-node', VICTIM, GUEST], RECOVERY);
  await client.waitUntilHeard(GUEST, { on: VICTIM });
}

/** Adds a mount option to /etc/fstab of a host without guests, and mounts the folder anew. */
async function mountWith(lab: Lab, host: string, option: string): Promise<void> {
  await lab.exec(host, ['sed', '-i', `s/vers=3/&,${option}/`, '/etc/fstab']);

  // The folder is busy whenever a check looks at it.
  await lab.waitFor(`NFS unmounted on ${host}`, () => lab.exec(host, ['umount', NFS_MOUNT_POINT]), 30_000);
  await lab.exec(host, ['mount', NFS_MOUNT_POINT], RECOVERY);
  assert.match(await readMountLine(lab, host), new RegExp(`,${option},`));
}

async function readMountLine(lab: Lab, host: string): Promise<string> {
  const { stdout } = await lab.exec(host, ['cat', '/proc/mounts']);
  return stdout.split('\n').find((line) => line.includes(NFS_MOUNT_POINT)) ?? '';
}

/** Succeeds if a start is running, and the same job still runs much later. */
async function findHangingStart(lab: Lab): Promise<true | NotYet> {
  const listStarts = 'gnt-job list --running --no-headers -o id,summary | grep INSTANCE_STARTUP';
  const { stdout: earlier } = await lab.exec('h1', listStarts);
  await sleep(LONGER_THAN_A_START_MS);
  const { stdout: later } = await lab.exec('h1', listStarts);

  return later === earlier || new NotYet(`the start has ended: ${earlier}`);
}
