import assert from 'node:assert/strict';
import { describe } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { inWorld } from '../../agents/in-world.ts';
import type { World } from '../../agents/world.ts';

const MARKER = '/run/ganeti-ha/node.started';
const FULL = { parameters: { mode: 'full' }, meta: { timeout: '12000' } };

function daemonUtil(world: World): readonly string[] {
  return world.calls('daemon-util').map(({ args }) => args.join(' '));
}

describe('start of ganeti-node', { concurrency: 3 }, () => {
  inWorld('records the start and does not touch any daemon, even if it runs twice', {}, async (world) => {
    for (const _ of [1, 2]) {
      const run = await world.run('ganeti-node', 'start');
      assert.deepEqual([run.code, run.stdout, run.reason], [0, '', '']);
    }
    assert.notEqual(world.read(MARKER), undefined);
    assert.deepEqual(daemonUtil(world), []);
  });

  inWorld('fails with a message if the run state cannot be written', { maintained: false }, async (world) => {
    world.put('/run/ganeti-ha', 'in the way');
    const run = await world.run('ganeti-node', 'start');
    assert.equal(run.code, 1);
    assert.match(run.told, /^GNH008 /);
  });

  inWorld('removes temporary files of killed processes, but not of running ones', {}, async (world) => {
    const [dead, living] = [
      '/run/ganeti-ha/unchanged.json.4999998.new',
      `/var/lib/ganeti-ha/x.${process.pid}.new`,
    ];
    for (const file of [dead, living]) world.put(file, '{');
    assert.equal((await world.run('ganeti-node', 'start')).code, 0);
    assert.deepEqual([world.read(dead), world.read(living)], [undefined, '{']);
  });

  inWorld('fails if Ganeti is not installed', { ganeti: 'absent' }, async (world) => {
    const run = await world.run('ganeti-node', 'start');
    assert.equal(run.code, 5);
    assert.match(run.told, /^GNH004 /);
  });

  inWorld('in full mode does not restart daemons that answer', {}, async (world) => {
    await world.noded('h1');
    await world.confd('h1');
    const run = await world.run('ganeti-node', 'start', FULL);
    assert.equal(run.code, 0, run.stderr);
    assert.deepEqual(daemonUtil(world), []);
    assert.equal((await world.run('ganeti-node', 'monitor', FULL)).code, 0);
  });

  inWorld(
    'in full mode restarts a noded that is down, and fails if that does not help',
    {},
    async (world) => {
      world.remove('/var/run/ganeti/ganeti-noded.pid');
      await world.confd('h1');
      const run = await world.run('ganeti-node', 'start', FULL);
      assert.equal(run.code, 1);
      assert.match(run.told, /^GNH201 /);
      assert.ok(daemonUtil(world).includes('start ganeti-noded'), daemonUtil(world).join(', '));
      assert.equal(world.read(MARKER), undefined);
      assert.ok(run.ms < 12_000, `${run.ms} ms`);
    },
  );

  inWorld('in full mode reports the error message of daemon-util', {}, async (world) => {
    world.remove('/var/run/ganeti/ganeti-noded.pid');
    world.behave('daemon-util', 'exits-1');
    const run = await world.run('ganeti-node', 'start', FULL);
    assert.equal(run.code, 1);
    assert.match(run.told, /^GNH201 .*daemon-util start ganeti-noded ended with 1: failed by the test/);
  });

  inWorld('in full mode restarts a ConfD that does not answer', {}, async (world) => {
    await world.noded('h1');
    const run = await world.run('ganeti-node', 'start', FULL);
    assert.equal(run.code, 1);
    assert.match(run.told, /^GNH202 /);
    assert.ok(daemonUtil(world).includes('start ganeti-confd'), daemonUtil(world).join(', '));
  });
});

describe('monitor of ganeti-node in full mode', { concurrency: 3 }, () => {
  inWorld('waits for daemons that are down for a few seconds', {}, async (world) => {
    for (const node of ['h2', 'h3']) await world.confd(node);
    world.put(MARKER, '1\n');
    const running = world.run('ganeti-node', 'monitor', FULL);
    await setTimeout(3_000);
    await world.noded('h1');
    await world.confd('h1');
    const run = await running;
    // The pass may have run before ConfD was back. This is reported, but the monitor does not fail.
    assert.ok(run.code === 0 || /^GNH202 .* on this candidate/.test(run.told), run.stderr);
    assert.notEqual(run.code, 1);
    assert.equal((await world.run('ganeti-node', 'monitor', FULL)).code, 0);
  });

  inWorld('fails before its timeout if noded stays down', {}, async (world) => {
    for (const node of world.nodes) await world.confd(node);
    world.put(MARKER, '1\n');
    const run = await world.run('ganeti-node', 'monitor', FULL);
    assert.equal(run.code, 1, run.stderr);
    assert.match(run.told, /^GNH201 /);
    assert.ok(run.ms > 4_000 && run.ms < 12_000, `${run.ms} ms`);
  });
});
