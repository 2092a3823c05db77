import assert from 'node:assert/strict';
import { describe } from 'node:test';
import { inWorld } from './in-world.ts';
import { watchingMaster } from './watching-master.ts';

const TAKEN = '/run/ganeti-ha/master.taken';

describe('a new master and leftover master daemons on other nodes', { concurrency: 3 }, () => {
  inWorld('requests a stop at once, after 20 s and after a minute, then no more', {}, async (world) => {
    await watchingMaster(world);
    const noded = await world.noded('h2.lab.test');
    const stops = (): number => noded.functions.filter((name) => name === 'node_stop_master').length;
    const lookAfter = async (seconds: number, rounds: number): Promise<number> => {
      world.put(TAKEN, `${Date.now() - seconds * 1_000} ${rounds} h2.lab.test\n`);
      await world.run('ganeti-node', 'monitor');
      return stops();
    };
    // The changed membership triggers the first pass. The later ones must run without a change, until all rounds are
    // done.
    world.pacemaker({});
    assert.equal(await lookAfter(0, 0), 1);
    assert.match(world.read(TAKEN) ?? '', / 1 h2\.lab\.test\n$/);
    assert.equal(await lookAfter(10, 1), 1);
    assert.equal(await lookAfter(21, 1), 2);
    assert.equal(await lookAfter(50, 2), 2);
    assert.equal(await lookAfter(61, 2), 3);
    // noded does not run on h3, so its stop is not confirmed.
    assert.match(world.read(TAKEN) ?? '', / 3 h2\.lab\.test h3\.lab\.test\n$/);
    await world.run('ganeti-node', 'monitor');
    assert.equal(stops(), 3);
    assert.ok(!noded.functions.includes('node_deactivate_master_ip'));
  });

  inWorld('requests no stop on a node that names itself as master', {}, async (world) => {
    await watchingMaster(world);
    const noded = await world.noded('h2.lab.test', { master: 'h2.lab.test' });
    world.put(TAKEN, `${Date.now()} 0\n`);
    world.pacemaker({});
    await world.run('ganeti-node', 'monitor');
    assert.deepEqual(noded.functions, ['master_node_name']);
  });

  for (const { title, prepare } of [
    {
      title: 'requests no stop if its own luxid names another master',
      prepare: { 'luxid-master': 'h2.lab.test\n' },
    },
    { title: 'requests no stop without quorum', prepare: { quorum: false } },
  ] as const) {
    inWorld(title, {}, async (world) => {
      await watchingMaster(world);
      const noded = await world.noded('h2.lab.test');
      world.pacemaker({});
      if ('luxid-master' in prepare) world.put('/answers/luxid-master', prepare['luxid-master']);
      else world.pacemaker({ quorum: false });
      world.put(TAKEN, `${Date.now()} 0\n`);
      await world.run('ganeti-node', 'monitor');
      assert.ok(!noded.functions.includes('node_stop_master'), noded.functions.join(' '));
      assert.match(world.read(TAKEN) ?? '', / 0\n$/, 'the round is still to come');
    });
  }

  inWorld('requests a stop on a node whose Pacemaker was shut down cleanly', {}, async (world) => {
    await watchingMaster(world);
    const noded = await world.noded('h2.lab.test');
    world.pacemaker({ nodes: [{ name: 'h2', online: false }] });
    world.put(TAKEN, `${Date.now()} 0\n`);
    await world.run('ganeti-node', 'monitor');
    assert.ok(noded.functions.includes('node_stop_master'), noded.functions.join(' '));
  });

  inWorld('requests a stop later on a node that no round has reached', {}, async (world) => {
    await watchingMaster(world);
    const noded = await world.noded('h2.lab.test');
    world.pacemaker({});
    world.put(TAKEN, `${Date.now()} 3 h2.lab.test h2.lab.test\n`);
    await world.run('ganeti-node', 'monitor');
    assert.deepEqual(noded.functions, ['master_node_name', 'node_stop_master', 'node_deactivate_master_ip']);
    assert.match(world.read(TAKEN) ?? '', / 3 h2\.lab\.test\n$/, 'no stop is unconfirmed');
  });

  for (const { title, from, own, silent, told } of [
    { title: 'reports the old master if only its noded does not answer', own: true, told: true },
    {
      title: 'reports any node whose noded does not answer if the old master is unknown',
      from: '-',
      own: true,
      told: true,
    },
    {
      title: 'does not report a noded that does not answer if another node was the old master',
      from: 'h3.lab.test',
      own: true,
      told: false,
    },
    {
      title: 'does not report the old master if the noded here does not answer either',
      own: false,
      told: false,
    },
    {
      title: 'does not report the old master if its ConfD does not answer either',
      own: true,
      silent: true,
      told: false,
    },
  ]) {
    inWorld(title, {}, async (world) => {
      await watchingMaster(world);
      if (own) await world.noded('h1.lab.test');
      world.pacemaker({ nodes: [{ name: 'h2', online: silent !== true }] });
      world.put(TAKEN, `${Date.now()} 3 ${from ?? 'h2.lab.test'} h2.lab.test\n`);
      const node = await world.run('ganeti-node', 'monitor');
      const text = /GNH109 h2\.lab\.test is up, but its noded does not answer; .*start ganeti-noded/;
      assert.equal(text.test(node.stderr), told, node.stderr);
      assert.match(world.read(TAKEN) ?? '', / h2\.lab\.test\n$/, 'its stop is still unconfirmed');
    });
  }

  inWorld(
    'reports a node that names itself as master and may have a newer configuration',
    {},
    async (world) => {
      await watchingMaster(world);
      const noded = await world.noded('h2.lab.test', { master: 'h2.lab.test' });
      world.pacemaker({});
      world.put(TAKEN, `${Date.now()} 3 - h2.lab.test\n`);
      const node = await world.run('ganeti-node', 'monitor');
      assert.ok(!noded.functions.includes('node_stop_master'), noded.functions.join(' '));
      assert.match(world.read(TAKEN) ?? '', / 3 - h2\.lab\.test\n$/, 'its stop is still unconfirmed');
      assert.match(
        node.told,
        /^GNH109 h2\.lab\.test names h2\.lab\.test as master, and .* master daemons were not stopped/,
      );
    },
  );

  inWorld('requests no stop on a lost node', {}, async (world) => {
    await watchingMaster(world);
    const noded = await world.noded('h2.lab.test');
    world.pacemaker({ nodes: [{ name: 'h2', online: false, unclean: true }] });
    world.put(TAKEN, `${Date.now()} 0\n`);
    await world.run('ganeti-node', 'monitor');
    assert.ok(!noded.functions.includes('node_stop_master'), noded.functions.join(' '));
    assert.match(world.read(TAKEN) ?? '', / 1 -\n$/, 'there was a round');
  });

  inWorld('removes the master IP from other nodes if it is missing here', {}, async (world) => {
    const luxid = await watchingMaster(world);
    // No host has this address (RFC 5737).
    world.put('/var/lib/ganeti/ssconf_master_ip', '192.0.2.7\n');
    world.put('/run/ganeti-ha/master-ip.missing', '1\n');
    world.put(TAKEN, `${Date.now()} 3 -\n`);
    const noded = await world.noded('h2.lab.test');
    world.pacemaker({});
    await world.run('ganeti-node', 'monitor');
    assert.deepEqual(noded.functions, ['master_node_name', 'node_stop_master', 'node_deactivate_master_ip']);
    assert.deepEqual(noded.given.at(-1), [
      { ip: '192.0.2.7', netdev: 'eth0', netmask: 32, ip_family: 2 },
      false,
    ]);
    assert.ok(luxid.jobs.some(({ ops }) => ops[0]?.OP_ID === 'OP_CLUSTER_ACTIVATE_MASTER_IP'));
  });
});
