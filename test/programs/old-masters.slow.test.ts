// When a new master stops leftover master daemons on other nodes.

import assert from 'node:assert/strict';
import { describe } from 'node:test';
import type { Preparation } from './monitor-states.ts';
import { monitor, onMaster } from './watching-master.ts';

const TAKEN = '/run/ganeti-ha/master.taken';

describe('a new master and leftover master daemons on other nodes', { concurrency: 3 }, () => {
  onMaster('requests a stop at once, after 20 s and after a minute, then no more', {}, async (world) => {
    const noded = await world.noded('h2.lab.test');
    const stops = (): number => noded.functions.filter((name) => name === 'node_stop_master').length;
    const stopsAfter = async (seconds: number, rounds: number): Promise<number> => {
      world.put(TAKEN, `${Date.now() - seconds * 1_000} ${rounds} h2.lab.test\n`);
      await monitor(world);
      return stops();
    };
    // The changed membership triggers the first pass. The later ones must run without a change, until all rounds are
    // done.
    world.pacemaker({});
    assert.equal(await stopsAfter(0, 0), 1);
    assert.match(world.read(TAKEN) ?? '', / 1 h2\.lab\.test\n$/);
    assert.equal(await stopsAfter(10, 1), 1);
    assert.equal(await stopsAfter(21, 1), 2);
    assert.equal(await stopsAfter(50, 2), 2);
    assert.equal(await stopsAfter(61, 2), 3);
    // noded does not run on h3, so its stop is not confirmed.
    assert.match(world.read(TAKEN) ?? '', / 3 h2\.lab\.test h3\.lab\.test\n$/);
    await monitor(world);
    assert.equal(stops(), 3);
    assert.ok(!noded.functions.includes('node_deactivate_master_ip'));
  });

  const LOST = { nodes: [{ name: 'h2', online: false, unclean: true }] };
  /** Each case ends with the record of the rounds that are done. */
  const NO_STOP: readonly [string, Preparation, RegExp][] = [
    [
      'if luxid names another master',
      (world) => world.put('/answers/luxid-master', 'h2.lab.test\n'),
      / 0\n$/,
    ],
    ['without quorum', (world) => world.pacemaker({ quorum: false }), / 0\n$/],
    ['on a lost node', (world) => world.pacemaker(LOST), / 1 -\n$/],
  ];
  for (const [occasion, prepare, rounds] of NO_STOP) {
    onMaster(`requests no stop ${occasion}`, {}, async (world) => {
      const noded = await world.noded('h2.lab.test');
      world.pacemaker({});
      prepare(world);
      world.put(TAKEN, `${Date.now()} 0\n`);
      await monitor(world);
      assert.ok(!noded.functions.includes('node_stop_master'), noded.functions.join(' '));
      assert.match(world.read(TAKEN) ?? '', rounds);
    });
  }

  onMaster('reports a node that may have a newer configuration, and asks it again', {}, async (world) => {
    const noded = await world.noded('h2.lab.test', { master: 'h2.lab.test' });
    world.pacemaker({});
    world.put(TAKEN, `${Date.now()} 3 - h2.lab.test\n`);
    const { reported } = await monitor(world);
    assert.match(
      reported,
      /^GNH109 h2\.lab\.test names h2\.lab\.test as master, and .* master daemons were not stopped/,
    );
    assert.ok(!noded.functions.includes('node_stop_master'), noded.functions.join(' '));
    assert.match(world.read(TAKEN) ?? '', / 3 - h2\.lab\.test\n$/, 'its stop is still unconfirmed');
  });

  onMaster('removes the master IP from other nodes if it is missing here', {}, async (world, luxid) => {
    // No host has this address (RFC 5737).
    world.put('/var/lib/ganeti/ssconf_master_ip', '192.0.2.7\n');
    world.put('/run/ganeti-ha/master-ip.missing', '1\n');
    world.put(TAKEN, `${Date.now()} 3 -\n`);
    const noded = await world.noded('h2.lab.test');
    world.pacemaker({});
    await monitor(world);
    assert.deepEqual(noded.functions, ['master_node_name', 'node_stop_master', 'node_deactivate_master_ip']);
    assert.deepEqual(noded.given.at(-1), [
      { ip: '192.0.2.7', netdev: 'eth0', netmask: 32, ip_family: 2 },
      false,
    ]);
    assert.ok(luxid.jobs.some(({ ops }) => ops[0]?.OP_ID === 'OP_CLUSTER_ACTIVATE_MASTER_IP'));
  });
});
