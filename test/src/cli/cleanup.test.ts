// Tests `gnt-ha cleanup` where no scenario can: the cluster changes while the command waits for an answer.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { parseCluster } from '../../simulator/scenario/cluster.ts';
import { startCluster } from '../../simulator/scenario/scenario.ts';
import { runOnH2 } from './person.ts';

it('gnt-ha cleanup keeps the maintenance mode if Pacemaker has stopped on the master during its question', async () => {
  const cluster = await startCluster(parseCluster('{"hosts": 3}', 'cluster.json'));
  const { pacemaker, world } = cluster;
  pacemaker.setMaintenanceMode(true);
  await world.runUntil(world.clock.now() + 10_000);
  const confirm = (): boolean => {
    pacemaker.stop('h1', { corosync: false });
    return true;
  };
  const { code, text } = await runOnH2(cluster, ['cleanup'], { confirm, answerMs: 60_000 });
  assert.match(text, /^Not ended: the cluster is in maintenance mode\..* a second master could start/m);
  assert.equal(code, 1);
});
