// A second fence device and a watchdog alone, as `gnt-ha setup` makes them. `gnt-ha check` must predict what happens.

import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { forgetPacemaker, runSetup } from '../configure.ts';
import { addPowerStrips, addWatchdogs, setUp } from '../fencing/hardware.ts';
import { addInstances } from '../instances.ts';
import { closeLab, type Lab } from '../lab.ts';
import { bringBack, openOwnLab } from './drill-lab.ts';
import { waitForStatus } from './guest-drills.ts';
import { killAsPredicted, waitUntilMoved, waitUntilReady } from './ready.ts';

async function withGaneti(t: TestContext, steps: (lab: Lab) => Promise<void>): Promise<void> {
  const lab = await openOwnLab(3);
  try {
    await forgetPacemaker(lab);
    await addWatchdogs(lab);
    await addInstances(lab, [{ name: 'web', template: 'sharedfile', host: 'h2' }]);
    await steps(lab);
  } catch (error) {
    t.diagnostic(`evidence in ${await lab.collect(t.name)}`);
    throw error;
  } finally {
    await closeLab(lab);
  }
}

test('two power strips fence a node whose BMC is dead, and go when the node is removed', (t) =>
  withGaneti(t, async (lab) => {
    const strips = await addPowerStrips(lab);
    assert.match(await runSetup(lab, strips), /^Done/m);
    assert.match(await runSetup(lab), /Everything is set up/);
    assert.doesNotMatch((await lab.exec('h1', 'cibadmin --query')).stdout, /strip-secret/);
    await waitUntilReady(lab);
    // The node runs on, so only the strips can end it.
    const sinceSeconds = Date.now() / 1_000;
    await lab.bmc({ dead: ['h2'] });
    await lab.cut('h2');
    await waitUntilMoved(lab, 'web', 'h2', sinceSeconds);
    assert.deepEqual(await lab.hostsOn(), ['h1', 'h3']);
    await lab.exec(
      'h1',
      'gnt-node remove h2; until grep -q ^Done /var/log/ganeti-ha/setup.log; do sleep 1; done',
      {
        timeoutMs: 150_000,
      },
    );
    const { stdout } = await lab.exec('h1', 'cibadmin --query --scope configuration');
    assert.doesNotMatch(stdout, /h2/);
    assert.match(stdout, /devices="fence2-h3-1,fence2-h3-2"/);
  }));

test('a watchdog alone fences a node that is lost, but not one that was stopped', (t) =>
  withGaneti(t, async (lab) => {
    assert.match(await setUp(lab, '--watchdog --autorepair failover'), /^Done/m);
    await waitUntilReady(lab);

    await lab.exec('h2', 'svc stop pacemaker; service sbd stop; svc stop corosync', { timeoutMs: 90_000 });
    await lab.cut('h2');
    await lab.exec('h1', 'stonith_admin --fence h2', { timeoutMs: 90_000 });
    await waitForStatus(lab, /GNH309/);
    assert.match((await lab.exec('h1', 'gnt-ha why h2', { check: false })).stdout, /waited for a watchdog/);
    assert.equal((await lab.gntNodeFlags('h1')).get('h2')?.role, 'candidate');
    await lab.heal('h2');
    await lab.exec('h2', 'svc start corosync; service sbd start; svc start pacemaker');
    await waitUntilReady(lab);

    await killAsPredicted(lab, ['h2']);
    await bringBack(lab, 'h2');

    // Without care the last node would lose its quorum, and reset itself.
    assert.match(await setUp(lab, '--no-watchdog --no-fencing'), /^Done/m);
    assert.doesNotMatch(
      (await lab.exec('h1', 'cibadmin --query; pidof sbd || true')).stdout,
      /watchdog-timeout|^\d/m,
    );
    assert.deepEqual(await lab.hostsOn(), lab.hosts);
  }));
