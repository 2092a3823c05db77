// In observe mode h3 continues alone, and then all nodes start cold. The old master h1 wins Ganeti's vote through h2.

import assert from 'node:assert/strict';
import { after, before } from 'node:test';
import { NODE_RESOURCE_STARTED_FILE } from '../../../src/env/paths.ts';
import { configureBySetup } from '../configure.ts';
import { addGuests, assertNothingLost, type GuestClient, listenToGuests } from '../guests/guests.ts';
import type { Lab } from '../lab.ts';
import { clusterAddress, clusterDevice } from '../network.ts';
import { DAEMON_UTIL } from './drill-lab.ts';
import { openOwnLab } from './open-lab.ts';
import { closeAfterTests } from './own-lab.ts';
import { createSteps, runStep, waitUntilSucceeds } from './steps.ts';
import { runWithoutMajority } from './without-majority.ts';

const CONFIG = '/var/lib/ganeti/config.data';

const MASTER_FILE = '/var/lib/ganeti/ssconf_master_node';

const IS_STOPPED = `! ${DAEMON_UTIL} check ganeti-wconfd && ! ip address | grep -F ${clusterAddress}/`;

let lab: Lab;
let client: GuestClient;

before(async () => {
  lab = await openOwnLab(3, { realGuests: true, watcher: false });
  await configureBySetup(lab);
  await runStep(lab, 'h1', 'gnt-ha setup --mode observe --yes');
  await addGuests(lab, [{ name: 'shop', host: 'h1' }]);
  client = listenToGuests(lab);
});

after(() => client.close());
closeAfterTests(() => lab);

const step = createSteps();

async function readConfig(host: string): Promise<{ serial_no: number }> {
  return JSON.parse(await runStep(lab, host, `cat ${CONFIG}`));
}

step('in observe mode a replaced master is stopped after a cold start', async () => {
  await client.waitUntilHeard('shop', { on: 'h1' });
  await Promise.all(['h1', 'h2'].map((host) => lab.kill(host)));
  await waitUntilSucceeds(lab, 'h3', 'crm_mon -1 | grep "WITHOUT quorum"');
  await runWithoutMajority(lab, 'h3', ['h1', 'h2']);
  await client.waitUntilHeard('shop', { on: 'h3' });
  await lab.kill('h3');
  await Promise.all(lab.hosts.map((host) => lab.boot(host)));
  await waitUntilSucceeds(lab, 'h1', 'gnt-cluster info');
  await waitUntilSucceeds(lab, 'h1', IS_STOPPED);
});

step('the returning nodes vote for the new master, so its watcher starts the guest', async () => {
  for (const host of ['h1', 'h2']) {
    await waitUntilSucceeds(lab, host, `grep h3 ${MASTER_FILE}`);
  }
  await runStep(lab, 'h3', 'ganeti-watcher --ignore-pause');
  await client.waitUntilHeard('shop', { on: 'h3' });
});

step('a replaced master starts no guest although it has the higher serial', async () => {
  // In standby no agent runs on h1, so it keeps the files that it had before it joined.
  await runStep(lab, 'h3', 'crm_standby --node h1 --update on');
  await waitUntilSucceeds(lab, 'h1', `! test -e ${NODE_RESOURCE_STARTED_FILE}`);
  await runStep(lab, 'h1', `hostname --fqdn >${MASTER_FILE}`);
  const config = { ...(await readConfig('h1')), serial_no: (await readConfig('h3')).serial_no + 10 };
  await lab.exec('h1', `cat >${CONFIG}`, { input: JSON.stringify(config) });
  for (const daemon of ['ganeti-wconfd', 'ganeti-luxid']) {
    await runStep(lab, 'h1', `${DAEMON_UTIL} start ${daemon} --no-voting --yes-do-it`);
  }
  assert.match(
    await runStep(lab, 'h1', '! gnt-instance startup shop 2>&1'),
    /another node has become the master/,
  );
  assertNothingLost(client.verdict());
});

step('readmit takes the daemons and the master IP from a replaced master', async () => {
  await runStep(
    lab,
    'h1',
    `${DAEMON_UTIL} check ganeti-wconfd && ip address add ${clusterAddress}/32 dev ${clusterDevice}`,
  );
  await runStep(lab, 'h3', 'gnt-ha readmit h1');
  await runStep(lab, 'h1', IS_STOPPED);
  await client.waitUntilHeard('shop', { on: 'h3' });
  assertNothingLost(client.verdict());
});
