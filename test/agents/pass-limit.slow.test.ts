import assert from 'node:assert/strict';
import { describe } from 'node:test';
import { inWorld } from './in-world.ts';
import type { LuxidServer } from './luxid-server.ts';
import { fence, offlined, watchingMaster } from './watching-master.ts';
import type { World } from './world.ts';

/** Ends all jobs successfully, and marks their nodes offline in Ganeti and in ssconf. */
function carryOut(world: World, luxid: LuxidServer): void {
  const done = offlined(luxid);
  for (const job of luxid.jobs) job.status = 'success';
  for (const node of luxid.nodes) {
    if (!done.includes(node.name)) continue;
    node.offline = true;
    node.mtime = Date.now() / 1000;
  }
  world.put('/var/lib/ganeti/ssconf_offline_nodes', done.map((name) => `${name}\n`).join(''));
}

describe('the offline limit', { concurrency: 3 }, () => {
  inWorld(
    'applies only to offline jobs: traffic to all fenced nodes is blocked',
    { size: 5 },
    async (world) => {
      const luxid = await watchingMaster(world, ['h4.lab.test', 'h5.lab.test']);
      fence(world, 'h4', 'h5');
      await world.run('ganeti-node', 'monitor', { parameters: { max_offline: '1' } });
      assert.deepEqual(offlined(luxid), ['h4.lab.test']);
      const ruleset = world.calls('nft').flatMap(({ input }) => input ?? []);
      const blocked = world.nodes.filter((node) => ruleset.join('').includes(world.address(node)));
      assert.deepEqual(blocked, ['h4.lab.test', 'h5.lab.test']);
    },
  );

  inWorld('also applies if the event log cannot be written', { size: 7 }, async (world) => {
    const luxid = await watchingMaster(world);
    fence(world, 'h2', 'h3', 'h4', 'h5', 'h6');
    await world.run('ganeti-node', 'monitor');
    assert.equal(offlined(luxid).length, 3);
    world.remove('/var/lib/ganeti-ha');
    world.put('/var/lib/ganeti-ha', 'in the way');
    for (const job of luxid.jobs) assert.equal(job.status, 'queued');
    await world.run('ganeti-node', 'monitor');
    assert.equal(offlined(luxid).length, 3, 'jobs that have not run yet use slots');
    carryOut(world, luxid);
    const run = await world.run('ganeti-node', 'monitor');
    assert.equal(offlined(luxid).length, 3, 'so do nodes that have just been marked');
    assert.match(run.stderr, /GNH304 /);
  });

  inWorld('does not give a free slot to a fenced node that answers again', { size: 5 }, async (world) => {
    const luxid = await watchingMaster(world);
    fence(world, 'h4', 'h5');
    world.confdNow('h4', { silent: false });
    world.confdNow('h5', { silent: false });
    await world.run('ganeti-node', 'monitor', { parameters: { max_offline: '1' } });
    assert.deepEqual(offlined(luxid), [], 'both have booted again');
    assert.deepEqual(world.calls('ss'), []);
  });
});
