import assert from 'node:assert/strict';
import { createServer } from 'node:net';
import { describe } from 'node:test';
import { inWorld } from './in-world.ts';
import { markMaster } from './monitor-states.ts';

describe('full mode of ganeti-master', { concurrency: 3 }, () => {
  for (const [how, host, options] of [
    ['a parameter', {}, { parameters: { mode: 'full' } }],
    ['a tag', { tags: ['ocf:ganeti-master:mode:full'] }, {}],
    ['the check level', {}, { vars: { OCF_CHECK_LEVEL: '10' } }],
  ] as const)
    inWorld(`is set by ${how}, and then reports a drained job queue`, host, async (world) => {
      await markMaster(world);
      const luxid = await world.luxid();
      const healthy = await world.run('ganeti-master', 'monitor', options);
      assert.equal(healthy.code, 0);
      assert.match(healthy.told, /^$/);
      luxid.drained = true;
      const run = await world.run('ganeti-master', 'monitor', options);
      assert.equal(run.code, 190);
      assert.match(run.told, /^GNH115 /);
    });

  inWorld('a busy rapi makes neither monitor nor start fail', {}, async (world) => {
    for (const node of ['h1', 'h2', 'h3']) await world.confd(node);
    await world.luxid();
    // The kernel accepts the connection, but rapi is too busy to answer.
    const busy = createServer((socket) => void socket.on('error', () => {}));
    await new Promise<void>((resolve) => busy.listen(5080, world.address('h1'), resolve));
    world.put('/var/run/ganeti/ganeti-rapi.pid', '4711\n');
    world.put('/proc/4711/comm', 'ganeti-rapi\n');
    world.put('/proc/4711/stat', '4711 (ganeti-rapi) S 1 4711\n');
    world.put('/proc/4711/cmdline', `/usr/sbin/ganeti-rapi\0-b\0${world.address('h1')}\0`);
    try {
      const start = await world.run('ganeti-master', 'start', { meta: { timeout: '60000' } });
      assert.equal(start.code, 0, start.stderr);
      const run = await world.run('ganeti-master', 'monitor', { parameters: { mode: 'full' } });
      assert.equal(run.code, 190, run.stderr);
      assert.match(run.told, /^GNH113 rapi is hung .*the master role stays/);
    } finally {
      busy.close();
    }
  });
});
