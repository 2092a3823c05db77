// Each of two nodes has been the master alone, and then they meet. The steps follow docs/how-to/forks.md.

import assert from 'node:assert/strict';
import { after, before } from 'node:test';
import { MASTER_STARTED_MARKER_FILE } from '../../../src/env/paths.ts';
import { configureBySetup } from '../configure.ts';
import {
  addGuests,
  assertNothingLost,
  formatVerdict,
  type GuestClient,
  listenToGuests,
  qemuStates,
} from '../guests/guests.ts';
import type { Lab } from '../lab.ts';
import { answeringMasters } from '../luxi.ts';
import { waitUntilListed } from '../storage/records.ts';
import { waitForLocalStatus } from './drbd-drills.ts';
import { bootAndWait } from './drill-lab.ts';
import { runWatcher, waitForStatus } from './guest-drills.ts';
import { assertTwoCopies } from './mirror-copies.ts';
import { openOwnLab } from './open-lab.ts';
import { closeAfterTests } from './own-lab.ts';
import { createSteps, runStep, waitUntilSucceeds } from './steps.ts';

const TIMEOUT_MS = 240_000;

let lab: Lab;
let client: GuestClient;

before(async () => {
  lab = await openOwnLab(2, { realGuests: true, blockStorage: true });
  await configureBySetup(lab);
  await addGuests(lab, [
    { name: 'shop', host: 'h1' },
    { name: 'db', host: 'h1', secondary: 'h2' },
  ]);
  client = listenToGuests(lab);
  await waitForGuests('h1', 'shop', 'db');
  await waitUntilListed(lab);
});

after(() => client.close());
closeAfterTests(() => lab);

const step = createSteps();

async function waitForGuests(on: string, ...names: readonly string[]): Promise<void> {
  await Promise.all(names.map((name) => client.waitUntilHeard(name, { on, timeoutMs: TIMEOUT_MS })));
}

/** h2 replaces h1 and dies. h1 then continues alone, without the changes and the DRBD writes of h2. */
async function makeFork(tag: string): Promise<void> {
  await lab.kill('h1');
  await waitForGuests('h2', 'shop', 'db');
  await runStep(lab, 'h2', `gnt-cluster add-tags ${tag}`);
  await lab.kill('h2');

  await lab.boot('h1');
  await waitUntilSucceeds(lab, 'h1', 'crm_mon -1 | grep "Current DC: h1"');
  await runStep(lab, 'h1', 'gnt-ha fence --yes h2');
  await waitForGuests('h1', 'shop');
  await waitUntilSucceeds(
    lab,
    'h1',
    `grep h2 /var/lib/ganeti/ssconf_offline_nodes && test -e ${MASTER_STARTED_MARKER_FILE}`,
  );

  // Ganeti's watcher submits this job too, and the gate does not see it.
  await runStep(lab, 'h1', '! gnt-instance activate-disks db && ! grep ro:Primary /proc/drbd');
  assert.deepEqual(await qemuStates(lab, 'db'), {}, 'db does not start on the old copy');
}

/** Runs both halves of the readmission, and checks that the cluster is healthy and has all records. */
async function endFork(master: string, returned: string): Promise<void> {
  const printed = await runStep(lab, returned, `gnt-ha readmit ${returned}`);
  assert.match(printed, /is saved as \/var\/lib\/ganeti\/config.data.forked-/);
  await runStep(lab, master, `gnt-ha readmit ${returned}`);

  await assertTwoCopies({ lab, client }, 'db');
  await waitForStatus(lab, /^OK/, TIMEOUT_MS);
  await runStep(lab, master, `gnt-cluster command -n ${returned} true | grep 'return code = 0'`);
  console.log(formatVerdict(client.verdict()));
  assertNothingLost(client.verdict());
}

/**
 * Stalls noded when the next master failover starts its temporary wconfd, which writes ssconf through noded.
 * Ganeti does not wait for that write if config.data already names the new master.
 */
async function delaySsconfOfNextFailover(host: string): Promise<void> {
  const waitForWconfd = "until pgrep -f 'wconfd.* --force-nod[e]'; do sleep 0.05; done";
  const signalNoded = 'pkill -F /run/ganeti/ganeti-noded.pid --signal';
  await runStep(lab, host, `${waitForWconfd}; ${signalNoded} STOP && sleep 3 && ${signalNoded} CONT`);
}

step('the working master keeps its role when the other side of a fork returns', async () => {
  await makeFork('only-on-h2');
  const startedAt = await runStep(lab, 'h1', `cat ${MASTER_STARTED_MARKER_FILE}`);

  await bootAndWait(lab, 'h2');
  await runWatcher(lab, 'h2');
  await waitForLocalStatus(lab, 'h1', /CRITICAL +GNH109 .*has forked.*run on h2\S*:\s+gnt-ha readmit h2/);

  assert.deepEqual(await answeringMasters(lab), ['h1']);
  assert.equal(
    await runStep(lab, 'h1', `cat ${MASTER_STARTED_MARKER_FILE}`),
    startedAt,
    'the role was not restarted',
  );
  assert.deepEqual(await qemuStates(lab, 'shop'), { h1: 'running' });
  assert.deepEqual(await qemuStates(lab, 'db'), {}, 'db still does not start on the old copy');
  await runStep(lab, 'h1', "cibadmin --query | grep 'drbd-ahead-.*-h2'");
});

step("readmit ends the fork with the master's configuration, and with the newer DRBD copy", async () => {
  await endFork('h1', 'h2');
  await runStep(
    lab,
    'h2',
    'python3 -m json.tool --sort-keys /var/lib/ganeti/config.data.forked-* | grep only-on-h2',
  );
});

step('after a cold start of both sides, the administrator chooses one by fencing the other', async () => {
  await makeFork('kept-from-h2');
  await lab.kill('h1');
  await Promise.all(lab.hosts.map((host) => lab.boot(host)));
  await waitForLocalStatus(lab, 'h2', /GNH109 .*neither becomes master.*GNH10[35]/s, TIMEOUT_MS);
  assert.deepEqual(await answeringMasters(lab), []);

  await runStep(lab, 'h1', 'gnt-ha fence --yes h2 && gnt-ha resume');
  await waitForGuests('h1', 'shop');
  await bootAndWait(lab, 'h2');
  await waitForLocalStatus(lab, 'h1', /GNH109 .*gnt-ha readmit h2/);
});

step('the administrator can keep the configuration of the node that has given way', async () => {
  await runStep(lab, 'h2', 'gnt-ha fence --yes h1');
  await Promise.all([
    delaySsconfOfNextFailover('h2'),
    runStep(lab, 'h2', 'gnt-ha resume --yes --accept-old-config'),
  ]);
  await waitForGuests('h2', 'shop', 'db');
  await runStep(lab, 'h2', 'gnt-cluster list-tags | grep kept-from-h2');

  await bootAndWait(lab, 'h1');
  await endFork('h2', 'h1');
});
