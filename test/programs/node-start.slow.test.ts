// The start of ganeti-node, with real processes and files.

import assert from 'node:assert/strict';
import { describe } from 'node:test';
import { assertExit } from './agent-run.ts';
import { inWorld } from './in-world.ts';
import type { World } from './world.ts';

const MARKER = '/run/ganeti-ha/node.started';
const FULL = { addTags: ['ocf:ganeti-node:mode:full'], meta: { timeout: '12000' } };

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
    assertExit(await world.run('ganeti-node', 'start'), 1, /^GNH008 /);
  });

  inWorld('removes temporary files of killed processes, but not of running ones', {}, async (world) => {
    const dead = '/run/ganeti-ha/unchanged.json.4999998.new';
    const living = `/var/lib/ganeti-ha/x.${process.pid}.new`;
    for (const file of [dead, living]) world.put(file, '{');
    assertExit(await world.run('ganeti-node', 'start'), 0);
    assert.deepEqual([world.read(dead), world.read(living)], [undefined, '{']);
  });

  inWorld('fails if Ganeti is not installed', { ganeti: 'absent' }, async (world) => {
    assertExit(await world.run('ganeti-node', 'start'), 5, /^GNH004 /);
  });

  inWorld('in full mode fails if a restart of noded does not help', {}, async (world) => {
    world.remove('/var/run/ganeti/ganeti-noded.pid');
    await world.confd('h1');
    const run = await world.run('ganeti-node', 'start', FULL);
    assertExit(run, 1, /^GNH201 /);
    assert.ok(daemonUtil(world).includes('start ganeti-noded'), daemonUtil(world).join(', '));
    assert.equal(world.read(MARKER), undefined);
    assert.ok(run.ms < 12_000, `${run.ms} ms`);
  });

  inWorld('in full mode reports the error message of daemon-util', {}, async (world) => {
    world.remove('/var/run/ganeti/ganeti-noded.pid');
    world.behave('daemon-util', 'exits-1');
    const run = await world.run('ganeti-node', 'start', FULL);
    assertExit(run, 1, /^GNH201 .*daemon-util start ganeti-noded: exit code 1 \(failed by the test/);
  });

  inWorld('in full mode restarts a ConfD that does not answer', {}, async (world) => {
    world.put('/proc/net/udp', 'header\n');
    await world.noded('h1');
    assertExit(await world.run('ganeti-node', 'start', FULL), 1, /^GNH202 /);
    assert.ok(daemonUtil(world).includes('start ganeti-confd'), daemonUtil(world).join(', '));
  });
});
