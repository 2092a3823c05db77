// In observe mode h3 continues alone, and then all nodes start cold. The old master h1 wins Ganeti's vote through h2.

import assert from 'node:assert/strict';
import { after, before } from 'node:test';
import { NO_VOTING } from '../../../src/env/paths.ts';
import { configureBySetup } from '../configure.ts';
import { addGuests, assertNothingLost, type GuestClient, listenToGuests } from '../guests/guests.ts';
import type { Lab } from '../lab.ts';
import { clusterAddress, clusterDevice } from '../network.ts';
import { waitForLocalStatus } from './drbd-drills.ts';
import { DAEMON_UTIL } from './drill-lab.ts';
import { openOwnLab } from './open.ts';
import { closeAfterTests } from './own-lab.ts';
import { createSteps } from './steps.ts';
import { runWithoutMajority } from './without-majority.ts';

const CONFIG = '/var/lib/ganeti/config.data';

const IS_STOPPED = `! ${DAEMON_UTIL} check ganeti-wconfd && ! ip address | grep -F ${clusterAddress}/`;

let lab: Lab;
let client: GuestClient;

before(async () => {
  lab = await openOwnLab(3, { realGuests: true, watcher: false });
  await configureBySetup(lab);
  await run('h1', 'gnt-ha setup --mode observe --yes');
  await addGuests(lab, [{ name: 'shop', host: 'h1' }]);
  client = listenToGuests(lab);
});

after(() => client.close());
closeAfterTests(() => lab);

const step = createSteps();

async function run(host: string, line: string): Promise<string> {
  return (await lab.exec(host, line, { timeoutMs: 400_000 })).stdout;
}

async function waitUntil(host: string, line: string): Promise<void> {
  const succeeds = async () => (await lab.exec(host, line, { check: false })).code === 0;
  await lab.waitFor(`"${line}" on ${host}`, succeeds, 180_000, 1_000);
}

async function readConfig(host: string): Promise<{ serial_no: number }> {
  return JSON.parse(await run(host, `cat ${CONFIG}`));
}

step('in observe mode a replaced master is stopped after a cold start', async () => {
  await client.waitUntilHeard('shop', { on: 'h1' });
  await Promise.all(['h1', 'h2'].map((host) => lab.kill(host)));
  await waitUntil('h3', 'crm_mon -1 | grep "WITHOUT quorum"');
  await runWithoutMajority(lab, 'h3', ['h1', 'h2']);
  await client.waitUntilHeard('shop', { on: 'h3' });
  await lab.kill('h3');
  await Promise.all(lab.hosts.map((host) => lab.boot(host)));
  await waitUntil('h1', 'gnt-cluster info');
  await waitUntil('h1', IS_STOPPED);
});

step('the steps of GNH105 bring the new master back', async () => {
  await waitForLocalStatus(lab, 'h3', /GNH105/);
  await lab.kill('h2');
  await waitUntil('h3', 'crm_node --list | grep "h2.* lost"');
  await run('h3', 'gnt-ha recover --yes h2 && gnt-ha resume');
  await waitUntil('h3', `test -e ${NO_VOTING}`);
  await run('h3', 'ganeti-watcher --ignore-pause');
  await client.waitUntilHeard('shop', { on: 'h3' });
});

step('a replaced master starts no guest although it has the higher serial', async () => {
  // Its own jobs have the same effect, but need minutes, because its daemons are stopped again and again.
  const config = { ...(await readConfig('h1')), serial_no: (await readConfig('h3')).serial_no + 10 };
  await lab.exec('h1', `cat >${CONFIG}`, { input: JSON.stringify(config) });
  for (const daemon of ['ganeti-wconfd', 'ganeti-luxid'])
    await run('h1', `${DAEMON_UTIL} start ${daemon} --no-voting --yes-do-it`);
  assert.match(await run('h1', '! gnt-instance startup shop 2>&1'), /another node has become the master/);
  assertNothingLost(client.verdict());
});

step('readmit takes the daemons and the master IP from a replaced master', async () => {
  await run(
    'h1',
    `${DAEMON_UTIL} check ganeti-wconfd && ip address add ${clusterAddress}/32 dev ${clusterDevice}`,
  );
  await run('h3', 'gnt-ha readmit h1');
  await run('h1', IS_STOPPED);
  await client.waitUntilHeard('shop', { on: 'h3' });
  assertNothingLost(client.verdict());
});
