// Monitors while daemons hang or are busy. Pacemaker kills a monitor at its timeout, and its result is then lost.

import assert from 'node:assert/strict';
import { createSocket } from 'node:dgram';
import { createServer } from 'node:net';
import { describe } from 'node:test';
import { assertExit } from './agent-run.ts';
import { inWorld } from './in-world.ts';
import { markMaster, markNode, votesFor } from './monitor-states.ts';
import { monitor, postStop } from './watching-master.ts';
import type { World } from './world.ts';

/** Every program and daemon that a pass calls exceeds its own timeout. */
async function everythingSlow(world: World): Promise<void> {
  await markNode(world);
  world.behave('crm_mon', 'hangs');
  world.behave('attrd_updater', 'hangs');
  world.behave('crm_node', 'hangs');
  (await world.luxid()).hung = true;
}

inWorld('the node monitor ends before its timeout if Pacemaker and luxid hang', {}, async (world) => {
  await everythingSlow(world);
  const run = await monitor(world, { meta: { timeout: '5000' } });
  assertExit(run, 190, /^GNH370 .*did not end within the 5 s .*GNH301/);
  assert.ok(run.ms < 5000, `${run.ms} ms`);
  assert.equal(world.read('/run/ganeti-ha/unchanged.json'), undefined, 'the next monitor runs a pass');
});

inWorld('notify ends before its timeout if Pacemaker and luxid hang', {}, async (world) => {
  await everythingSlow(world);
  const meta = { ...postStop('h3'), timeout: '5000', interval: '0' };
  const run = await world.run('ganeti-node', 'notify', { meta });
  assertExit(run, 0);
  assert.match(run.stderr, /GNH370/);
  assert.ok(run.ms < 5000, `${run.ms} ms`);
});

inWorld('full mode of ganeti-node ends in time if noded, MonD and ConfD hang', {}, async (world) => {
  await markNode(world);
  for (const node of ['h2', 'h3']) await world.confd(node);
  await world.luxid();
  world.put('/usr/sbin/ganeti-mond', '');
  // Without this table noded would count as busy.
  world.put('/proc/net/tcp', 'header\n');
  for (const port of [1811, 1815]) await world.listen(createServer(), 'h1', port);
  const confd = createSocket('udp4').bind(1814, world.address('h1'));
  world.atEnd(() => confd.close());
  const options = { addTags: ['ocf:ganeti-node:mode:full'], meta: { timeout: '10000' } };
  const run = await monitor(world, options);
  assertExit(run, 1, /^GNH201 ganeti-noded is hung /);
  assert.ok(run.ms < 10_000, `${run.ms} ms`);
});

inWorld('full mode of ganeti-master only reports a luxid that names another master', {}, async (world) => {
  world.put('/run/ganeti-ha/master.started', '1\n');
  world.put('/answers/luxid-master', 'h2.lab.test\n');
  await world.luxid();
  const run = await world.run('ganeti-master', 'monitor', { addTags: ['ocf:ganeti-master:mode:full'] });
  assertExit(run, 190, /^GNH109 .*names h2\.lab\.test as master, ssconf h1\.lab\.test/);
});

describe('full mode of ganeti-master', { concurrency: 3 }, () => {
  inWorld('is set by its tag, and then reports a drained job queue', {}, async (world) => {
    const full = { addTags: ['ocf:ganeti-master:mode:full'] };
    await markMaster(world);
    const luxid = await world.luxid();
    assertExit(await world.run('ganeti-master', 'monitor', full), 0, /^$/);
    luxid.drained = true;
    assertExit(await world.run('ganeti-master', 'monitor', full), 190, /^GNH115 /);
  });

  inWorld('a busy rapi makes neither monitor nor start fail', {}, async (world) => {
    await votesFor(world);
    await world.luxid();
    // The kernel accepts the connection, but rapi is too busy to answer.
    await world.listen(createServer(), 'h1', 5080);
    world.put('/var/run/ganeti/ganeti-rapi.pid', '4711\n');
    world.put('/proc/4711/comm', 'ganeti-rapi\n');
    world.put('/proc/4711/stat', '4711 (ganeti-rapi) S 1 4711\n');
    world.put('/proc/4711/cmdline', `/usr/sbin/ganeti-rapi\0-b\0${world.address('h1')}\0`);
    assertExit(await world.run('ganeti-master', 'start', { meta: { timeout: '60000' } }), 0);
    const run = await world.run('ganeti-master', 'monitor', { addTags: ['ocf:ganeti-master:mode:full'] });
    assertExit(run, 190, /^GNH113 rapi is hung .*the master role stays/);
  });
});
