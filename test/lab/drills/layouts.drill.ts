// A watchdog alone, and then behind a BMC and two power strips, as `gnt-ha setup` makes them. One cluster grows so.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { forgetPacemaker, runSetup } from '../configure.ts';
import { addPowerStrips, addWatchdogs, pullPlug, setUp } from '../fencing/hardware.ts';
import { addInstances, instances } from '../instances.ts';
import { closeLab, type Lab } from '../lab.ts';
import { readTimeline } from '../timeline.ts';
import { bringBack, openOwnLab } from './drill-lab.ts';
import { waitForStatus } from './guest-drills.ts';
import { killAsPredicted, waitUntilMoved, waitUntilReady } from './ready.ts';

let lab: Lab;
let hasFailed = false;

before(async () => {
  lab = await openOwnLab(3);
  await forgetPacemaker(lab);
  await addWatchdogs(lab);
  await addInstances(lab, [{ name: 'web', template: 'sharedfile', host: 'h2' }]);
});

after(() => closeLab(lab));

function step(title: string, act: () => Promise<void>): void {
  test(title, async (t) => {
    if (hasFailed) return t.skip('an earlier step has failed');
    try {
      await act();
    } catch (error) {
      hasFailed = true;
      t.diagnostic(`evidence in ${await lab.collect(title)}`);
      throw error;
    }
  });
}

const ask = async (script: string): Promise<string> => (await lab.exec('h1', script)).stdout;

/** Brings web to h2, lets that host fail, and waits until web runs on another one. */
async function failWithWeb(fail: () => Promise<unknown>): Promise<void> {
  if ((await instances(lab)).get('web')?.host !== 'h2')
    await lab.exec('h1', 'gnt-instance failover -f -n h2 web', { timeoutMs: 90_000 });
  const sinceSeconds = Date.now() / 1_000;
  await fail();
  await waitUntilMoved(lab, 'web', 'h2', sinceSeconds);
  assert.deepEqual(await lab.hostsOn(), ['h1', 'h3']);
  await lab.bmc({ dead: [] });
}

step('a watchdog alone fences a dead node, as check has predicted', async () => {
  assert.match(await setUp(lab, '--watchdog --autorepair failover'), /^Done/m);
  await waitUntilReady(lab);
  await killAsPredicted(lab, ['h2']);
  await bringBack(lab, 'h2');
});

step('the wait for the watchdog of a node that was stopped marks nothing offline', async () => {
  await lab.exec('h2', 'systemctl stop pacemaker; service sbd stop; systemctl stop corosync', {
    timeoutMs: 90_000,
  });
  await lab.cut('h2');
  await lab.exec('h1', 'stonith_admin --fence h2', { timeoutMs: 90_000 });
  await waitForStatus(lab, /GNH309/);
  assert.match(await ask('gnt-ha why h2 || true'), /waited for a watchdog/);
  assert.equal((await lab.gntNodeFlags('h1')).get('h2')?.role, 'candidate');
  await lab.heal('h2');
  await lab.exec('h2', 'systemctl start corosync; service sbd start; systemctl start pacemaker');
  await lab.waitFor('h2 as a member', async () => (await lab.membersOnline()).includes('h2'), 60_000);
});

step('two power strips fence a node whose BMC is dead, and later runs of setup keep all levels', async () => {
  assert.match(await runSetup(lab, await addPowerStrips(lab)), /^Done/m);
  assert.match(await runSetup(lab), /Everything is set up/);
  assert.doesNotMatch(await ask('cibadmin --query'), /strip-secret/);
  await waitUntilReady(lab);
  await lab.bmc({ dead: ['h2'] });
  await failWithWeb(() => lab.cut('h2'));
  const wasSwitched = readTimeline(lab).some(({ host, event }) => host === 'h2' && event === 'bmc-done');
  assert.ok(wasSwitched, 'the strips must have cut the power, and not the watchdog');
  await ask('rm /lab-pool/plug-h2.1 /lab-pool/plug-h2.2');
  await bringBack(lab, 'h2');
});

step('the watchdog is the third level, when the BMC and the strips are dead', async () => {
  await ask(': >/lab-pool/strips-dead');
  await failWithWeb(() => pullPlug(lab, 'h2'));
  await ask('rm /lab-pool/strips-dead; crm_resource --cleanup');
});

step(
  'of three nodes with a watchdog none leaves by a hook, but setup --no-watchdog removes its levels',
  async () => {
    const { stdout, stderr } = await lab.exec('h1', 'gnt-node remove h2', { timeoutMs: 120_000 });
    assert.match(stdout + stderr, /Pacemaker still has it/);
    assert.match(await setUp(lab, ''), /two nodes need a quorum device/);
    assert.match(await setUp(lab, '--no-watchdog'), /^Done/m);
    const configuration = await ask('cibadmin --query --scope configuration');
    assert.doesNotMatch(configuration, /h2|watchdog-timeout|devices="watchdog"/);
    assert.match(configuration, /devices="ganeti-wait-2,fence2-h3-1,fence2-h3-2"/);
    assert.equal(await ask('pidof sbd || true'), '');
    assert.deepEqual(await lab.hostsOn(), ['h1', 'h3']);
  },
);
