// A cluster without Pacemaker: administrators mark nodes offline, and the maintenance daemon does the rest.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { addInstances, instances } from '../instances.ts';
import { closeLab, type Lab, NotYet } from '../lab.ts';
import { fullName } from '../network.ts';
import { runsOn } from '../running.ts';
import { openOwnLab } from './drill-lab.ts';

test('without Pacemaker the daemon repairs instances, and follows the master role', async () => {
  const lab = await openOwnLab(3);
  try {
    await Promise.all(lab.hosts.map((host) => lab.exec(host, 'systemctl stop pacemaker corosync')));
    await lab.exec('h1', ['gnt-cluster', 'add-tags', 'ganeti:watcher:autorepair:failover']);
    await addInstances(lab, [{ name: 'web1', template: 'sharedfile', host: 'h3' }]);
    await lab.exec('h1', ['ganeti-maintd']);
    await lab.kill('h3');
    await markOffline(lab, 'h1', 'h3');
    const host = await waitForMove(lab, 'h3');

    await lab.exec('h2', ['gnt-cluster', 'master-failover'], { timeoutMs: 120_000 });
    await lab.exec('h2', ['ganeti-maintd']);
    const again = await lab.exec('h1', ['ganeti-maintd'], { check: false });
    assert.equal(again.code, 11, 'the old master is not master');
    assert.deepEqual(runsOn(lab, 'web1'), [host], 'the instance runs once');
  } finally {
    await closeLab(lab);
  }
});

async function markOffline(lab: Lab, master: string, node: string): Promise<void> {
  await lab.exec(master, ['gnt-node', 'modify', '--offline=yes', '--auto-promote', fullName(node)], {
    timeoutMs: 120_000,
  });
}

/** Waits until the instance has left this host and runs. Returns where. */
async function waitForMove(lab: Lab, from: string): Promise<string> {
  return await lab.waitFor(
    `web1 running on another host than ${from}`,
    async () => {
      const host = (await instances(lab)).get('web1')?.host ?? from;
      return (host !== from && runsOn(lab, 'web1').includes(host) && host) || new NotYet(host);
    },
    120_000,
  );
}
