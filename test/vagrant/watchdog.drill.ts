// sbd under systemd, with the watchdog device of a virtual machine. It needs LAB=vagrant with libvirt.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { SHUNNED_FILE } from '../../src/env/paths.ts';
import { SHUN_TABLE } from '../../src/shunning/rules.ts';
import { forgetPacemaker, runSetup, waitForResources } from '../lab/configure.ts';
import { bootAndWait } from '../lab/drills/drill-lab.ts';
import { closeLab, labAt, openMachines } from '../lab/lab.ts';

const lab = labAt();
const wasUp = lab.hosts.length > 0;

before(async () => {
  if (!wasUp) await openMachines(3, 'empty');
});

after(async () => {
  if (!wasUp) await closeLab(lab);
});

async function assertWatched(host: string): Promise<void> {
  const ask = 'systemctl is-active sbd; cd /sys/class/watchdog/watchdog0 && cat identity state timeout';
  assert.equal((await lab.exec(host, ask)).stdout, 'active\ni6300ESB timer\nactive\n15\n', host);
}

test('setup starts sbd with systemd, and sbd starts the watchdog of each node', async () => {
  await forgetPacemaker(lab);
  await runSetup(lab, '--watchdog');
  await waitForResources(lab);
  for (const host of lab.hosts) await assertWatched(host);
});

test('the device ends a node whose sbd hangs and whose BMC is dead, before it is marked offline', async () => {
  const stranger = { node: 'stranger', addresses: ['192.0.2.99'], state: 'shunned', serial: 1 };
  await lab.exec('h3', `cat >${SHUNNED_FILE}; sync`, { input: JSON.stringify({ entries: [stranger] }) });
  await lab.bmc({ dead: ['h3'] });
  await lab.cut('h3');
  // A stopped sbd cannot reset its node. Only the device is left.
  await lab.exec('h3', 'pkill -STOP -x sbd');
  const isOffline = async () =>
    (await lab.exec('h1', 'cat /var/lib/ganeti/ssconf_offline_nodes')).stdout.includes('h3');
  await lab.waitFor('h3 switched off', async () => !(await lab.hostsOn()).includes('h3'), 6_000, 100);
  assert.equal(await isOffline(), false);
  await lab.waitFor('h3 marked offline', isOffline, 60_000, 500);
});

test('after a boot sbd watches again, and the traffic of shunned nodes is dropped again', async () => {
  await lab.bmc({ dead: [] });
  await bootAndWait(lab, 'h3');
  await assertWatched('h3');
  assert.equal((await lab.exec('h3', 'systemctl is-active ganeti-shun')).stdout, 'active\n');
  assert.match((await lab.exec('h3', `nft list table ${SHUN_TABLE}`)).stdout, /192\.0\.2\.99/);
});
