// Setup gives DRBD its handler beside a site's own settings, and takes it away. No I/O stays suspended.

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, before } from 'node:test';
import { DRBD_FENCE_PEER_CALLS_DIR, DRBD_HELPER_PATH } from '../../../src/env/paths.ts';
import { configureBySetup, runSetup } from '../configure.ts';
import { addGuests, assertNothingLost, type GuestClient, listenToGuests } from '../guests/guests.ts';
import type { Lab } from '../lab.ts';
import { waitForAheadRecords, waitUntilListed } from '../storage/records.ts';
import { cutMirrors, healMirrors, waitForDrbd } from '../storage/storage.ts';
import { SUSPENDED_IO_PATTERN } from './drbd-drills.ts';
import { bootAndWait } from './drill-lab.ts';
import { assertNeverRestarted, waitForStatus } from './guest-drills.ts';
import { packNewer } from './newer-package.ts';
import { putScript } from './node-faults.ts';
import { openOwnLab } from './open-lab.ts';
import { closeAfterTests } from './own-lab.ts';
import { ALREADY_SET_UP_PATTERN } from './setup-assertions.ts';
import { createSteps } from './steps.ts';

const PARAMETER = '/sys/module/drbd/parameters/usermode_helper';

const SITE = { helper: '/usr/local/sbin/site-helper', options: '--al-extents=997' } as const;

let lab: Lab;
let client: GuestClient;

before(async () => {
  lab = await openOwnLab(3, { realGuests: true, blockStorage: true });
  for (const host of lab.hosts) {
    await putScript(lab, host, SITE.helper, '#!/bin/sh\necho "$1" >>/var/log/site-helper\n');
    await lab.exec(host, `printf ${SITE.helper} >${PARAMETER}`);
  }
  await run(
    'h1',
    `gnt-cluster modify --drbd-usermode-helper=${SITE.helper} -D drbd:disk-custom=${SITE.options}`,
  );
  await addGuests(lab, [{ name: 'db', host: 'h3', secondary: 'h2' }]);
  client = listenToGuests(lab);
});

after(() => client.close());
closeAfterTests(() => lab);

const step = createSteps();

async function run(host: string, line: string): Promise<string> {
  return (await lab.exec(host, line, { timeoutMs: 400_000 })).stdout;
}

async function assertHandler(isOn: boolean): Promise<void> {
  const info = await run('h1', 'gnt-cluster info');
  assert.match(
    info,
    new RegExp(`disk-custom: ${SITE.options}${isOn ? ' --fencing=resource-and-stonith' : ''}\n`),
  );
  assert.match(info, new RegExp(`usermode helper: ${isOn ? DRBD_HELPER_PATH : SITE.helper}\n`));
  for (const host of ['h2', 'h3']) {
    assert.equal((await run(host, `cat ${PARAMETER}`)).trim(), isOn ? DRBD_HELPER_PATH : SITE.helper);
    const shown = await run(host, 'drbdsetup show all | grep -E "fencing|al-extents"');
    assert.deepEqual([/resource-and-stonith/.test(shown), /al-extents\s+997/.test(shown)], [isOn, true]);
  }
}

/** Somebody promotes the secondary before the handler of the primary has begun. That record keeps the primary suspended. */
async function suspend(): Promise<void> {
  await Promise.all([waitUntilListed(lab), waitForAheadRecords(lab, [])]);
  await run(
    'h3',
    `mkdir -p ${DRBD_FENCE_PEER_CALLS_DIR}; systemd-run --unit=hold flock ${DRBD_FENCE_PEER_CALLS_DIR}/lock sleep 400`,
  );
  await cutMirrors(lab, 'h3');
  await run('h2', 'until drbdsetup primary 0; do sleep 0.2; done; drbdsetup secondary 0');
  await run('h3', 'systemctl stop hold; systemctl reset-failed hold || true');
  await waitForDrbd(lab, 'h3', SUSPENDED_IO_PATTERN);
  await waitForStatus(lab, /GNH438 .*the copy on h2\S* has newer writes\. Do not resume it/);
}

async function assertWritesOn(): Promise<void> {
  await waitForDrbd(lab, 'h3', /ro:Primary\/Unknown ds:\S+ . r/);
  await client.waitUntilHeard('db', { on: 'h3' });
  await healMirrors(lab, 'h3');
  await waitForDrbd(lab, 'h3', /ds:UpToDate\/UpToDate/);
  assertNeverRestarted(client, 'db');
  assertNothingLost(client.verdict());
}

step('an armed setup gives running devices the handler, and keeps the settings of the site', async () => {
  await configureBySetup(lab);
  await assertHandler(true);
  assert.match(await run('h1', 'gnt-ha check --all || true'), /^ok +drbd +no DRBD device writes alone/im);
  assert.match(await runSetup(lab), ALREADY_SET_UP_PATTERN);
  await cutMirrors(lab, 'h3');
  await assertWritesOn();
  await waitForAheadRecords(lab, []);
  assert.match(await run('h3', 'cat /var/log/site-helper'), /^fence-peer\n(.*\n)*unfence-peer\n/m);
});

step('the handler survives a reboot', async () => {
  await lab.shutdown('h2');
  await lab.boot('h2');
  await run('h2', 'systemctl start lab-storage');
  assert.equal((await run('h2', `cat ${PARAMETER}`)).trim(), DRBD_HELPER_PATH);
  await bootAndWait(lab, 'h2');
  await waitForDrbd(lab, 'h3', /ds:UpToDate\/UpToDate/, 120_000);
  await assertHandler(true);
});

step('disarming ends a suspension that has outlasted an upgrade of the package', async () => {
  await suspend();
  packNewer(join(lab.paths.shared, 'h3'));
  await run('h3', 'dpkg --install /lab/newer.deb');
  await waitForDrbd(lab, 'h3', SUSPENDED_IO_PATTERN, 5_000);
  await run('h1', 'gnt-ha setup --mode observe --yes');
  await assertHandler(false);
  await assertWritesOn();
});

step('undo ends a suspension', async () => {
  await run('h1', 'gnt-ha setup --mode armed --yes');
  await assertHandler(true);
  await suspend();
  await run('h1', 'gnt-ha setup --undo --yes');
  await assertHandler(false);
  await assertWritesOn();
});

step('a guest writes on after the package was removed from its node', async () => {
  await configureBySetup(lab);
  await run('h3', 'systemctl disable --now pacemaker && dpkg --purge ganeti-ha');
  await cutMirrors(lab, 'h3');
  await assertWritesOn();
});
