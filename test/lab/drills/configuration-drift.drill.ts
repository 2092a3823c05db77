// An armed cluster changes over the years: a tool purges the hooks, addresses and names change, and Ganeti is upgraded.
// Each change is noticed, our advice repairs it, and no node is fenced.

import assert from 'node:assert/strict';
import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import type { CheckStatus } from '../../../src/check/rules/finding.ts';
import { SETUP_LINE_MARKER } from '../../../src/cluster/rules/hosts-file.ts';
import { formatRemedy } from '../../../src/problems/remedy.ts';
import { configureBySetup } from '../configure.ts';
import { addGuests, listenToGuests } from '../guests/guests.ts';
import { type Lab, NotYet } from '../lab.ts';
import { builtPackage } from '../layer/build.ts';
import { addSecondNetwork } from '../links.ts';
import { clusterName, fullName, hostNumber } from '../network.ts';
import { readTimeline } from '../timeline.ts';
import { killQemu, waitForStatus } from './guest-drills.ts';
import { openOwnLab, prepareOrClose } from './open-lab.ts';
import { testInLab } from './own-lab.ts';
import { waitForCheckStatus } from './setup-assertions.ts';

async function run(lab: Lab, host: string, script: string): Promise<string> {
  return (await lab.exec(host, `{ ${script}\n} 2>&1`, { timeoutMs: 300_000 })).stdout;
}

async function runOnAll(lab: Lab, script: (host: string) => string): Promise<readonly string[]> {
  return await Promise.all(lab.hosts.map((host) => run(lab, host, script(host))));
}

/** Waits until a line of the check has this status. Returns all lines, each with its status and its remedy. */
async function readCheck(lab: Lab, id: string, wanted: CheckStatus): Promise<string> {
  const { results } = await waitForCheckStatus(lab, id, wanted);
  return results
    .map((line) => `${line.status} ${line.id}: ${line.text}. ${formatRemedy(line.remedy)}`)
    .join('\n');
}

function oldAddress(host: string): string {
  return `10.0.0.${hostNumber(host)}`;
}

/** Opens an armed cluster with a replication network. */
async function open(): Promise<Lab> {
  const options = { realGuests: true, blockStorage: true, watcher: false };
  return await prepareOrClose(await openOwnLab(3, options), async (lab) => {
    await runOnAll(lab, (host) => `ip address add ${oldAddress(host)}/24 dev eth0`);
    for (const host of lab.hosts) {
      await run(lab, 'h1', `gnt-node modify --force --secondary-ip=${oldAddress(host)} ${fullName(host)}`);
    }
    await configureBySetup(lab);
  });
}

const SETUP = 'gnt-ha setup --yes';

const LIST_HOOKS = 'find -L /etc/ganeti/hooks -type f -executable -name "ganeti-*" | sort';

async function purgeHooks(lab: Lab): Promise<void> {
  await addGuests(lab, [{ name: 'shop', host: 'h3' }]);
  const before = await runOnAll(lab, () => LIST_HOOKS);
  await runOnAll(lab, () => 'rm -r /etc/ganeti/hooks/*');
  await killQemu(lab, 'h3', 'shop');
  await waitForStatus(lab, /configuration tool may have purged .* gnt-ha setup/);
  assert.match(await readCheck(lab, 'versions', 'unknown'), /versions: .* purged .* gnt-ha setup$/m);

  copyFileSync(builtPackage() ?? '', join(lab.paths.shared, 'storage/ganeti-ha.deb'));
  await run(lab, 'h2', 'dpkg -i /srv/ganeti/shared-file-storage/ganeti-ha.deb');
  assert.equal(await run(lab, 'h2', LIST_HOOKS), before[1]);
  assert.match(await run(lab, 'h1', SETUP), /restore the hooks/);
  assert.deepEqual(await runOnAll(lab, () => LIST_HOOKS), before);
  const client = listenToGuests(lab);
  await client.waitUntilHeard('shop', { on: 'h3' }).finally(() => client.close());
}

async function waitForPage(lab: Lab, address: string): Promise<void> {
  const ask = async (): Promise<true | NotYet> => {
    const page = await run(lab, 'h3', `ip neigh flush all; curl -sm 3 http://${address}:1816/ || true`);
    return page === '[1]\n' || new NotYet(page);
  };
  await lab.waitFor(`an answer of the daemon at ${address}`, ask, 60_000, 1_000);
}

const NEW_MASTER_IP = '192.0.2.102';

/** The line of the cluster in /etc/hosts becomes one of setup. Then several things change, and one check names them all. */
async function changeAddresses(lab: Lab): Promise<void> {
  await addSecondNetwork(lab);
  await runOnAll(lab, (host) => `ip address del ${oldAddress(host)}/24 dev eth0`);
  await runOnAll(lab, () => `sed -i 's/ gcluster$/ ${SETUP_LINE_MARKER}/' /etc/hosts`);
  await run(lab, 'h1', `sed -i s/192.0.2.100/192.0.2.101/ /etc/hosts; gnt-cluster rename -f ${clusterName}`);
  await waitForPage(lab, '192.0.2.101');
  await run(lab, 'h3', 'rm /etc/ganeti/hooks/instance-start-pre.d/ganeti-ha');
  const lines = await readCheck(lab, 'dns', 'warning');
  assert.match(lines, /^warning dns: .*gcluster.lab.test on h2.*gnt-ha setup$/m);
  assert.match(lines, /^warning links: .*10.0.0.1 of h1.*gnt-ha setup$/m);
  assert.match(lines, /^warning versions: .*h3.lab.test: instance-start-pre.*gnt-ha setup$/m);
}

/** The lab's Pacemaker ignores `fencing-enabled`. A later version would obey it. */
async function renameAndSetUp(lab: Lab): Promise<void> {
  await run(lab, 'h1', `echo ${NEW_MASTER_IP} new.lab.test >>/etc/hosts; gnt-cluster rename -f new.lab.test`);
  await run(lab, 'h1', 'crm_attribute --name fencing-enabled --update false');
  assert.match(await run(lab, 'h1', SETUP), /Corosync and Pacemaker are restarted/);
  const lines = await readCheck(lab, 'versions', 'ok');
  assert.match(lines, /^ok links: .*2 links/m);
  assert.match(lines, /^ok dns:/m);
  assert.equal(await run(lab, 'h1', 'crm_attribute --name fencing-enabled --query --quiet'), 'true\n');
  await waitForPage(lab, NEW_MASTER_IP);
}

/** The lab has one version of Ganeti, and its nodes do not pass the final `gnt-cluster verify`. */
async function upgradeGaneti(lab: Lab): Promise<void> {
  const upgrade = 'gnt-cluster upgrade --to "$(basename "$(readlink /etc/ganeti/lib)")" || true';
  assert.match(await run(lab, 'h1', upgrade), /^Verifying cluster/m);
  await waitForCheckStatus(lab, 'pause', 'ok');
}

testInLab('an armed cluster that changes', open, async (lab, t) => {
  await t.test('setup and a reinstallation restore purged hooks, and a crashed guest starts', () =>
    purgeHooks(lab),
  );
  await t.test('the check names a renumbered replication network, and an old master IP', () =>
    changeAddresses(lab),
  );
  await t.test('after a new name of the cluster, one setup repairs all of that', () => renameAndSetUp(lab));
  await t.test('gnt-cluster upgrade leaves no pause behind', () => upgradeGaneti(lab));
  await t.test('none of that has fenced a node', () =>
    assert.deepEqual(
      readTimeline(lab).filter(({ event }) => /^fenc/.test(event)),
      [],
    ),
  );
});
