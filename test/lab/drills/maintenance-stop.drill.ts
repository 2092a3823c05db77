// A maintenance stops a real guest that cannot move, and starts it again.

import assert from 'node:assert/strict';
import { listenToGuests } from '../guests/guests.ts';
import { addInstances, instances } from '../instances.ts';
import { drillsOn } from './drill-lab.ts';

const { drill } = drillsOn({ hosts: 3, realGuests: true, hasScenarios: false });

const LONG = { timeoutMs: 300_000 };

drill('a guest with local disks is stopped for a maintenance, and writes again after it', async ({ lab }) => {
  const client = listenToGuests(lab);
  try {
    await addInstances(lab, [{ name: 'build', template: 'file', host: 'h3' }]);
    await client.waitUntilHeard('build', { on: 'h3' });
    await lab.exec('h1', 'gnt-ha maintenance --failover h3 on', LONG);
    assert.equal((await instances(lab)).get('build')?.admin, 'down');
    await lab.exec('h1', 'gnt-ha maintenance h3 off', LONG);
    await client.waitUntilHeard('build', { on: 'h3' });
    const { stdout } = await lab.exec('h1', 'gnt-node list-tags h3.lab.test; gnt-instance list-tags build');
    assert.equal(stdout, '');
  } finally {
    client.close();
  }
  return undefined;
});
