// What keeps a DRBD guest waiting on the healthy one of two nodes, with and without a quorum device.

import assert from 'node:assert/strict';
import { DRBD_TWO_PRIMARIES_DIR } from '../../../src/env/paths.ts';
import { removePacemakerCluster, setupCommand } from '../configure.ts';
import { makeQuorumHost, pullPlug, runSetupWithOptions } from '../fencing/hardware.ts';
import { qemuStates } from '../guests/guests.ts';
import type { Lab } from '../lab.ts';
import { readList, waitForAheadRecords, waitUntilListed } from '../storage/records.ts';
import { healMirrors, waitForDrbd } from '../storage/storage.ts';
import {
  assertSuspended,
  type MirrorScene,
  waitForLocalStatus,
  waitUntilWritesAlone,
} from './drbd-drills.ts';
import { assertNeverRestarted, waitUntilSettled, withGuests } from './guest-drills.ts';
import { assertTwoCopies } from './mirror-copies.ts';
import { openOwnLab } from './open-lab.ts';
import { testInLab } from './own-lab.ts';

const NODES = ['h1', 'h2'];

const TIMEOUT_MS = 300_000;

/** The last command of `gnt-instance grow-disk`, once a write of the guest waits for the peer. */
const RESIZE = `minor=$(grep -oP '\\d+(?=: cs:Connected ro:Primary)' /proc/drbd)
  size=$(($(blockdev --getsize64 /dev/drbd$minor) >> 20))
  ip link set mirror0 nomaster; sleep 2
  drbdsetup resize $minor --size "$size"m; grep "^ *$minor:" /proc/drbd`;

const MIGRATE_AND_LIST_NOTES = `gnt-instance migrate -f web >&2 &
  while kill -0 $!; do ls ${DRBD_TWO_PRIMARIES_DIR}; sleep 0.5; done; wait $!`;

testInLab(
  'a DRBD guest on the healthy one of two nodes',
  () => openOwnLab(3, { realGuests: true, blockStorage: true }),
  async (lab, t) => {
    await removePacemakerCluster(lab);
    await makeQuorumHost(lab, 'h3');
    await lab.exec('h1', `${setupCommand(NODES)} --yes`, { timeoutMs: 600_000 });

    await withGuests(lab, t, { db: ['master', 'second'], web: ['second', 'master'] }, async ({ client }) => {
      const scene = { lab, client, primary: 'h1' };

      for (const [title, steps] of [
        ['writes on although a resize blocks drbdsetup', blockResize],
        ['waits after a pulled plug, until the advice is followed', pullPlugWithoutDevice],
        ['waits after a pulled plug even with a quorum device, as check has warned', pullPlugWithDevice],
        ['loses no write if the other node gains the vote later', passVoteOn],
      ] as const) {
        await waitUntilListed(lab, NODES);
        await steps(scene);
        await waitUntilSettled(lab, client, ['db', 'web'], TIMEOUT_MS);
        t.diagnostic(`db ${title}`);
      }
      await assertTwoCopies(scene, 'db');
    });
  },
);

async function blockResize(scene: MirrorScene): Promise<void> {
  const { lab } = scene;
  const { stdout } = await lab.exec('h1', RESIZE, { timeoutMs: 120_000 });
  assert.match(stdout, /Primary\/Unknown/, 'the resize must have waited until DRBD gave up its peer');
  await waitUntilWritesAlone(scene);

  const ahead = [...(await readList(lab, 'h1')).ahead.values()].flat();
  const volume = ahead.find(({ node }) => node.startsWith('h1'))?.volume;
  assert.ok((await lab.exec('h1', 'drbdsetup show all')).stdout.includes(`"/dev/xenvg/${volume}"`), volume);

  await healMirrors(lab, 'h1');
  await waitForAheadRecords(lab, []);
}

async function pullPlugWithoutDevice(scene: MirrorScene): Promise<void> {
  const { lab, client } = scene;
  await pullPlug(lab, 'h2');
  await assertSuspended(scene);
  await waitForLocalStatus(lab, 'h1', /GNH438 .*is not fenced yet.*gnt-ha recover h2/);

  await recoverSecondNode(scene);
  await waitUntilSettled(lab, client, ['db', 'web'], TIMEOUT_MS);

  // The handler learns of a live migration only from the notes of the wrapper.
  assert.match(
    (await lab.exec('h1', MIGRATE_AND_LIST_NOTES, { timeoutMs: TIMEOUT_MS })).stdout,
    /^resource\d/,
  );
  assert.equal((await lab.exec('h1', ['ls', DRBD_TWO_PRIMARIES_DIR])).stdout, '');
}

async function pullPlugWithDevice(scene: MirrorScene): Promise<void> {
  const { lab } = scene;
  assert.match(await runSetupWithOptions(lab, '--set corosync.qdevice=h3.lab.test'), /^Done/m);
  await waitUntilListed(lab, NODES);

  // The lab has accepted that only BMCs can fence its nodes.
  const check = `gnt-cluster list-tags | grep bmc-only | xargs -r gnt-cluster remove-tags; gnt-ha check || true`;
  assert.match(
    (await lab.exec('h1', check, { timeoutMs: TIMEOUT_MS })).stdout,
    /DRBD guests .* also freeze/s,
  );

  assert.deepEqual(await qemuStates(lab, 'web'), { h2: 'running' });
  await pullPlug(lab, 'h2');
  await assertSuspended(scene);
  assert.match(await lab.crmMon('h1'), /unclean="true"/);
  await recoverSecondNode(scene);
}

async function passVoteOn(scene: MirrorScene): Promise<void> {
  const { lab, client } = scene;
  await lab.setBmcState({ dead: ['h2'] });
  await lab.cut('h2');
  await assertSuspended(scene);

  await lab.setBmcState({ dead: NODES });
  await lab.kill('h1');
  await lab.heal('h2');
  const recover = () => lab.exec('h2', 'gnt-ha recover --yes h1', { timeoutMs: TIMEOUT_MS });
  await lab.waitFor('the recovery on h2', recover, TIMEOUT_MS, 10_000);
  await client.waitUntilHeard('db', { on: 'h2', timeoutMs: TIMEOUT_MS });
  assert.equal(client.verdictOnCopy('h2', 'db').guests.get('db')?.lost, 0);

  await plugIn(lab, 'h1', 'h2');
}

/** Confirms that h2 is off, sees its guest fail over without consent, and brings h2 back. */
async function recoverSecondNode(scene: MirrorScene): Promise<void> {
  const { lab, client } = scene;
  await lab.exec('h1', 'gnt-ha recover --yes h2', { timeoutMs: TIMEOUT_MS });
  await waitUntilWritesAlone(scene);
  await client.waitUntilHeard('web', { on: 'h1', timeoutMs: TIMEOUT_MS });
  assertNeverRestarted(client, 'db');

  await plugIn(lab, 'h2', 'h1');
}

async function plugIn(lab: Lab, host: string, master: string): Promise<void> {
  await lab.setBmcState({ dead: [] });
  await lab.boot(host);

  const readmit = () => lab.exec(master, ['gnt-ha', 'readmit', host], { timeoutMs: TIMEOUT_MS });
  await lab.waitFor(`the readmission of ${host}`, readmit, TIMEOUT_MS, 5_000);
  await waitForDrbd(lab, host, /(ds:UpToDate\/UpToDate.*){2}/s, TIMEOUT_MS);
  await waitForAheadRecords(lab, [], master);
}
