// An administrator restarts services, upgrades packages and removes ganeti-ha. No real guest may notice.

import assert from 'node:assert/strict';
import { copyFileSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { before, test } from 'node:test';
import { MAINTD_PID_FILE } from '../../../src/env/paths.ts';
import { addGuests, assertNothingLost, listenToGuests } from '../guests/guests.ts';
import { masterOf } from '../instances.ts';
import type { Lab } from '../lab.ts';
import { downloadedPackage } from '../layer/build.ts';
import { WAIT_UNTIL_IDLE, waitUntilHealthy } from './drill-lab.ts';
import { assertNeverAway } from './guest-drills.ts';
import { checkHistory, type ExpectedOutcome, markNow } from './invariants.ts';
import { packNewer } from './newer-package.ts';
import { openCluster } from './open-lab.ts';
import { closeAfterTests } from './own-lab.ts';

const GUESTS = [
  { name: 'shop', host: 'h1' },
  { name: 'web', host: 'h2' },
];

const DEBIANS = ['ganeti', 'corosync', 'pacemaker'];

let lab: Lab;

before(async () => {
  const folder = mkdtempSync(join(tmpdir(), 'upgrades-'));
  try {
    const debs = new Map([['ganeti-ha', packNewer(folder)]]);
    for (const name of DEBIANS) debs.set(name, await downloadedPackage(name));
    lab = await openCluster({ hosts: 3, snippet: 'setup', realGuests: true });
    for (const host of lab.hosts) {
      for (const [name, deb] of debs) copyFileSync(deb, join(lab.paths.shared, host, `${name}.deb`));
    }
  } finally {
    rmSync(folder, { recursive: true });
  }
  await addGuests(lab, GUESTS);
});

closeAfterTests(() => lab);

async function run(host: string, script: string): Promise<string> {
  const env = { DEBIAN_FRONTEND: 'noninteractive' };
  return (await lab.exec(host, script, { env, timeoutMs: 180_000 })).stdout;
}

const runOnAll = (script: string) => Promise.all(lab.hosts.map((host) => run(host, script)));

const onMaster = async (script: string) => await run(await masterOf(lab), script);

/** Nothing may be fenced or marked offline, no action may fail, and each guest must go on writing. */
function step(title: string, act: () => Promise<ExpectedOutcome | undefined>): void {
  test(title, async (_t) => {
    const client = listenToGuests(lab);
    const mark = markNow(lab);
    try {
      const expected = await act();
      for (const { name, host } of GUESTS) {
        await client.waitUntilHeard(name, { on: host, timeoutMs: 10_000 });
        assertNeverAway(client, name);
      }
      assertNothingLost(client.verdict());
      checkHistory(lab, mark, expected);
    } finally {
      client.close();
    }
  });
}

async function settle(): Promise<void> {
  await waitUntilHealthy(lab);
  await onMaster(WAIT_UNTIL_IDLE);
}

/** One node after the other, and the master last. */
async function install(...names: readonly string[]): Promise<void> {
  const master = await masterOf(lab);
  const debs = names.map((name) => `/lab/${name}.deb`).join(' ');
  for (const host of [...lab.hosts.filter((other) => other !== master), master]) {
    assert.match(await run(host, `apt-get -qy install --reinstall ${debs}`), /^Setting up/m);
    await settle();
  }
}

for (const service of ['ganeti', 'pacemaker', 'corosync']) {
  step(`systemctl restart ${service} on the master leaves a working master`, async () => {
    await onMaster(`systemctl restart ${service}`);
    await settle();
  });
}

step('a newer ganeti-ha is installed on one node after the other, and its daemon takes over', async () => {
  const master = await masterOf(lab);
  const old = await onMaster(`cat ${MAINTD_PID_FILE}`);
  await install('ganeti-ha');
  const isReplaced = async () => (await run(master, `cat ${MAINTD_PID_FILE}`)) !== old;
  await lab.waitFor('a new maintenance daemon', isReplaced, 60_000, 1_000);
  assert.equal(await masterOf(lab), master);
  await runOnAll('systemctl is-active ganeti-shutdown');
});

step('Ganeti, Corosync and Pacemaker are installed again on one node after the other', async () => {
  await onMaster('gnt-ha pause');
  await install(...DEBIANS);
  await onMaster('gnt-ha resume --yes');
});

step('the cluster is stopped on all nodes at once, as documented', async () => {
  const master = await masterOf(lab);
  // The end of the last pause has made Pacemaker think, and the command refuses meanwhile.
  await settle();
  await run(master, 'gnt-ha pause --maintenance-mode');
  await runOnAll('systemctl stop pacemaker');
  await runOnAll('systemctl stop corosync');
  await runOnAll('systemctl start corosync pacemaker');
  const isWhole = async () => (await lab.membersOnline()).length === lab.hosts.length;
  await lab.waitFor('all nodes online', isWhole, 90_000, 1_000);
  await run(master, 'gnt-ha resume --yes');
  await settle();
  assert.equal(await masterOf(lab), master);
});

step('the package refuses its removal while it is used, and leaves no unit after a purge', async () => {
  const master = await masterOf(lab);
  assert.match(await run(master, '! apt-get -qy remove ganeti-ha 2>&1'), /Pacemaker still uses it/);
  await run(master, 'systemctl is-active ganeti-shutdown && gnt-ha setup --undo --yes');
  await runOnAll('apt-get -qy remove ganeti-ha && apt-get -qy purge ganeti-ha');
  const left = `systemctl list-units --all --plain --no-legend 'ganeti-*'; systemctl cat corosync ganeti | grep ganeti-ha
    pgrep -af '[/]usr/lib/ganeti-ha'; ls -d /etc/ganeti-h? /{run,var/lib}/ganeti-h? 2>/dev/null; true`;
  assert.deepEqual(await runOnAll(left), ['', '', '']);
  await run(master, 'gnt-cluster redist-conf');
  return { isUndone: true };
});
