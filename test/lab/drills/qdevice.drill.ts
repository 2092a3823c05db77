// Two nodes with a quorum device that `gnt-ha setup` has made. The guest is real.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { forgetPacemaker, setupCommand, startedOn } from '../configure.ts';
import { addWatchdogs, makeQuorumHost, setUp } from '../fencing/hardware.ts';
import { closeLab, type Lab } from '../lab.ts';
import { openOwnLab } from './drill-lab.ts';
import { assertNeverAway, withGuests } from './guest-drills.ts';
import { waitForLine, waitUntilReady } from './ready.ts';

async function addQuorumDevice(lab: Lab): Promise<void> {
  assert.match(await setUp(lab, '--watchdog'), /two nodes need a quorum device/);
  assert.match(await setUp(lab, '--qdevice h2'), /is a part of this cluster/);
  assert.match(await setUp(lab, '--qdevice h3.lab.test --dry-run'), /tls: required/);
  await lab.exec('h1', 'test ! -e /etc/corosync/qdevice/net/nssdb');
  assert.match(await setUp(lab, '--qdevice h3.lab.test --watchdog'), /^Done/m);
  for (const options of ['--qdevice h3.lab.test', ''])
    assert.match(await setUp(lab, options), /Everything is set up/);
  const { stdout } = await lab.exec('h3', 'corosync-qnetd-tool -l -v');
  assert.equal(stdout.match(/TLS active:\s+Yes \(client certificate verified\)/g)?.length, 2, stdout);
}

/** systemd alone must bring both back: after a stop of Corosync, and at a boot. */
async function restartSecondNode(lab: Lab): Promise<void> {
  const ask =
    'systemctl is-active sbd && corosync-qdevice-tool -s | grep "^State:.*Connected" && crm_node -q';
  const waitUntilBack = async () => {
    await lab.waitFor('sbd and the quorum device on h2', () => lab.exec('h2', ask), 60_000, 1_000);
    const hasAgent = async () => startedOn(await lab.crmMon('h1'), 'ganeti-node').includes('h2');
    await lab.waitFor('ganeti-node on h2', hasAgent, 90_000, 1_000);
  };
  await lab.exec('h2', 'systemctl stop corosync && systemctl start corosync pacemaker', {
    timeoutMs: 90_000,
  });
  await waitUntilBack();
  await lab.shutdown('h2');
  await lab.boot('h2');
  await waitUntilBack();
}

test('of two nodes with a quorum device one survives a cut, and has the guest', async (t) => {
  const lab = await openOwnLab(3, { realGuests: true });
  try {
    await forgetPacemaker(lab);
    await makeQuorumHost(lab, 'h3');
    await addWatchdogs(lab);
    await lab.exec('h1', `${setupCommand(['h1', 'h2'])} --yes`, { timeoutMs: 400_000 });
    await withGuests(lab, t, { shop: 'master' }, async ({ client }) => {
      await addQuorumDevice(lab);
      await restartSecondNode(lab);
      await lab.exec('h3', 'systemctl stop corosync-qnetd');
      await waitForLine(lab, 'quorum', 'failed');
      await lab.exec('h3', 'systemctl start corosync-qnetd');
      await waitUntilReady(lab);
      assertNeverAway(client, 'shop');
      await lab.cut('h1');
      await client.waitUntilHeard('shop', { on: 'h2', timeoutMs: 180_000 });
      assert.deepEqual(await lab.hostsOn(), ['h2', 'h3']);
    });
  } catch (error) {
    t.diagnostic(`evidence in ${await lab.collect('qdevice')}`);
    throw error;
  } finally {
    await closeLab(lab);
  }
});
