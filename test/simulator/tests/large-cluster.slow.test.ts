// Tests the agents in a simulated cluster of 137 nodes, of which four die.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { parseCluster, parseCommands } from '../scenario/cluster.ts';
import { runScenario } from '../scenario/scenario.ts';

/** The master, another member and two remote nodes. */
const DEAD = ['h1', 'h12', 'h40', 'h137'];

it('of 137 nodes four die: exactly these are marked offline, and their instances run on other nodes', async () => {
  const remote = Array.from({ length: 121 }, (_, index) => `h${index + 17}`);
  const cluster = {
    hosts: 137,
    remote,
    not_master_capable: remote,
    tags: ['ganeti:watcher:autorepair:failover'],
    instances: DEAD.map((primary) => ({ name: `web-${primary}`, template: 'sharedfile', primary })),
  };
  const { text, simCluster } = await runScenario({
    cluster: parseCluster(JSON.stringify(cluster), 'cluster.json'),
    commands: parseCommands(`10s power-off ${DEAD.join(' ')}\n200s end`, 'commands'),
  });
  const { world, ganeti, pacemaker } = simCluster;
  const offline = Object.values(ganeti.validConfig().nodes).filter((node) => node.offline);
  assert.deepEqual(
    offline.map(({ name }) => world.host(name)?.name),
    DEAD,
    text,
  );
  assert.deepEqual(
    world.hosts.filter(({ on }) => !on).map(({ name }) => name),
    DEAD,
  );
  assert.match(pacemaker.masterOn().join(), /^h([2-9]|10)$/);
  for (const host of DEAD) {
    assert.match(text, new RegExp(`web-${host}.lab.test: sharedfile on (h\\d+), up, runs on \\1\\b(?! h)`));
  }
});
