// A cluster with version 0.1.0 is upgraded node by node. In the middle of that, its master dies.

import assert from 'node:assert/strict';
import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import { before, describe, test } from 'node:test';
import * as v from 'valibot';
import project from '../../../package.json' with { type: 'json' };
import { CHECK_SHAPE } from '../../../src/cli/json-shapes.ts';
import { MAINTD_PID_FILE } from '../../../src/env/paths.ts';
import { configureBySetup } from '../configure.ts';
import {
  addGuests,
  assertNothingLost,
  type GuestClient,
  listenToGuests,
  qemuStates,
} from '../guests/guests.ts';
import { masterOf } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { builtPackage } from '../layer/build.ts';
import { findLackOfFirstVersion, firstVersionPackage } from '../layer/first-version.ts';
import { waitForOffline } from '../timeline.ts';
import { bootAndWait, setOnline } from './drill-lab.ts';
import { assertNeverRestarted, killQemu, waitForStatus, waitUntilSettled } from './guest-drills.ts';
import { checkHistory, type Expected, markNow } from './invariants.ts';
import { openOwnLab } from './open.ts';
import { closeAfterTests } from './own-lab.ts';

const GUESTS = [
  { name: 'shop', host: 'h1' },
  { name: 'web', host: 'h2' },
  { name: 'db', host: 'h3' },
];

let lab: Lab;

/** Returns the exit code, and all that the command has printed. */
async function attempt(host: string, script: string): Promise<{ code: number; text: string }> {
  const options = { env: { DEBIAN_FRONTEND: 'noninteractive' }, timeoutMs: 180_000, check: false };
  const { code, stdout, stderr } = await lab.exec(host, script, options);
  return { code, text: stdout + stderr };
}

async function run(host: string, script: string): Promise<string> {
  const { code, text } = await attempt(host, script);
  assert.equal(code, 0, `${host}: ${script}\n${text}`);
  return text;
}

async function upgrade(host: string): Promise<void> {
  assert.match(await run(host, 'apt-get -qy install /lab/new.deb'), /run on the Ganeti master: gnt-ha setup/);
  assert.equal(await run(host, 'gnt-ha --version'), `ganeti-ha ${project.version}\n`);
}

async function assertSetupRefuses(host: string, options: string, why: RegExp): Promise<void> {
  const configuration = () => run(host, 'cibadmin --query --scope configuration');
  const before = await configuration();
  const { code, text } = await attempt(host, `gnt-ha setup --yes ${options}`);
  assert.match(text, why);
  assert.deepEqual([code, await configuration()], [1, before]);
}

/** Returns one line for each answer of `gnt-ha check` on h2 that is not OK. */
async function listFindings(): Promise<string> {
  const { stdout } = await lab.exec('h2', 'gnt-ha check -o json', { check: false, timeoutMs: 90_000 });
  const found = v.parse(CHECK_SHAPE, JSON.parse(stdout)).results.filter(({ status }) => status !== 'ok');
  return found.map(({ id, status, text, remedy }) => `${id} ${status}: ${text}. ${remedy}\n`).join('');
}

function waitForOnlyWarnings(): Promise<string> {
  const ask = async (): Promise<string | NotYet> => {
    const text = await listFindings();
    return /^\S+ (failed|unknown):/m.test(text) ? new NotYet(text) : text;
  };
  return lab.waitFor('a check with only warnings', ask, 60_000, 2_000);
}

/** Nothing else may be fenced or marked offline, no action may fail, and no guest may lose a write. */
function step(title: string, act: (client: GuestClient) => Promise<Expected | undefined>): void {
  test(title, async (_t) => {
    const [client, mark] = [listenToGuests(lab), markNow(lab)];
    try {
      await client.waitUntilHeard('db', { on: 'h3' });
      checkHistory(lab, mark, await act(client));
      await Promise.all(GUESTS.map(({ name }) => client.waitUntilHeard(name)));
      assertNothingLost(client.verdict());
      assertNeverRestarted(client, 'db');
    } finally {
      client.close();
    }
  });
}

async function open(): Promise<void> {
  lab = await openOwnLab(3, { realGuests: true, watcher: false, deb: await firstVersionPackage() });
  for (const host of lab.hosts)
    copyFileSync(builtPackage() ?? assert.fail('no package'), join(lab.paths.shared, host, 'new.deb'));
  await configureBySetup(lab);
  await addGuests(lab, GUESTS);
}

async function crashUnderOldMaster(client: GuestClient): Promise<undefined> {
  await upgrade('h2');
  await assertSetupRefuses('h1', '', /Install the same version on all nodes/);
  await killQemu(lab, 'h2', 'web');
  const runs = async () => (await qemuStates(lab, 'web')).h2 === 'running';
  await lab.waitFor('a new QEMU for web', runs, 90_000, 1_000);
  await client.waitUntilHeard('web', { on: 'h2' });
}

async function killOldMaster(client: GuestClient): Promise<Expected> {
  // With this the role goes to the new version. It is too weak to move a role that runs.
  await run(
    'h1',
    'cibadmin --create --scope constraints --xml-text \'<rsc_location id="drill" rsc="ganeti-master" node="h3" score="-1"/>\'',
  );
  const sinceSeconds = Date.now() / 1_000;
  await lab.kill('h1');
  await waitForOffline(lab, 'h1', sinceSeconds, 120_000);
  await waitUntilSettled(
    lab,
    client,
    GUESTS.map(({ name }) => name),
    90_000,
  );
  assert.equal(await masterOf(lab), 'h2');
  const knowsFailure = async (): Promise<true | NotYet> => {
    const { text } = await attempt('h3', 'gnt-ha report --here');
    // If the old node has decided the fencing, it cannot say why. Then the report has no time of death.
    return /^h1\.lab\.test (had )?failed.*shop\.lab\.test runs on/s.test(text) || new NotYet(text);
  };
  await lab.waitFor("the new master's logbook on the old node", knowsFailure, 60_000, 2_000);
  return { fenced: ['h1'], offlined: ['h1'], offlineNow: ['h1'] };
}

async function refuseWhileMixed(): Promise<undefined> {
  await waitForStatus(lab, /GNH381 .*h3\.lab\.test.*Install this version/, 60_000);
  const findings = await listFindings();
  assert.match(findings, /^versions warning: .*0\.1\.0 on h3\.lab\.test/m);
  assert.match(findings, /^dns unknown: .*h3\.lab\.test\. Install this version/m);
  assert.doesNotMatch(findings, /^fencing-(device|answer) /m, 'the old node has tried the fence devices');
  const replay = 'gnt-ha snapshot /root/all.json >/dev/null && gnt-ha repair status --from /root/all.json';
  assert.equal(await run('h2', replay), 'instances: 3 healthy\n');
  for (const options of ['', '--observe-only', '--undo'])
    await assertSetupRefuses('h2', options, /^h3\.lab\.test has ganeti-ha 0\.1\.0/m);
  await upgrade('h3');
  await assertSetupRefuses('h2', '', /offline node may still have ganeti-ha 0\.1\.0: h1\.lab\.test/);
}

async function finishUpgrade(): Promise<Expected> {
  await bootAndWait(lab, 'h1');
  await upgrade('h1');
  await setOnline(lab, 'h2', 'h1');
  const warnings = await waitForOnlyWarnings();
  assert.match(warnings, /^fencing-wait warning: .*gnt-ha setup/m);
  assert.match(warnings, /^versions warning: ganeti-ha was upgraded.*gnt-ha setup/m);
  const daemon = await run('h2', `cat ${MAINTD_PID_FILE}`);
  await run('h2', 'gnt-ha setup --yes');
  assert.match(await run('h2', 'cibadmin --query --scope fencing-topology'), /"ganeti-wait-1,fence-h1"/);
  assert.doesNotMatch(await waitForOnlyWarnings(), /^(fencing-wait|timeouts|versions) /m);
  assert.equal(await run('h2', `cat ${MAINTD_PID_FILE}`), daemon, 'setup has restarted the master role');
  await waitForStatus(lab, /^cluster +healthy/m);
  // The files of h1 say so until it is online again.
  return { offlineNow: ['h1'] };
}

describe('an upgrade from version 0.1.0', { skip: findLackOfFirstVersion() }, () => {
  before(open);
  closeAfterTests(() => lab);
  step('an old master starts a crashed guest on an upgraded node', crashUnderOldMaster);
  step('the old master dies, and an upgraded node recovers its guest beside an old node', killOldMaster);
  step(
    'status and check name the old node, and setup changes nothing while one may be left',
    refuseWhileMixed,
  );
  step('when all nodes are upgraded, check asks for a setup, which completes the upgrade', finishUpgrade);
});
