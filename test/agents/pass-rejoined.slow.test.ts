import assert from 'node:assert/strict';
import { describe } from 'node:test';
import { inWorld } from './in-world.ts';
import { agePast, fence, gone, offlined, watchingMaster } from './watching-master.ts';
import type { World } from './world.ts';

const OURS = [['ocf:ganeti:ganeti-node', 'was fenced', 1]];

/** h3 is online again after its fencing. The nodes in `dead` are fenced. */
function back(world: World, ...dead: readonly string[]): void {
  world.pacemaker({ nodes: gone(...dead), fencings: ['h3', ...dead].map((target) => ({ target })) });
}

describe('the jobs for a node that rejoins after fencing', { concurrency: 3 }, () => {
  inWorld('the offline job is cancelled also if Ganeti refuses a job for another node', {}, async (world) => {
    const luxid = await watchingMaster(world);
    fence(world, 'h3');
    await world.run('ganeti-node', 'monitor');
    luxid.refuses.push('h2.lab.test');
    back(world, 'h2');
    await world.run('ganeti-node', 'monitor', { parameters: { max_offline: '3' } });
    assert.deepEqual(luxid.cancelled, [1]);
  });

  inWorld(
    'the offline job is cancelled also if the queue is drained, and the drain is reported',
    {},
    async (world) => {
      const luxid = await watchingMaster(world);
      fence(world, 'h3');
      await world.run('ganeti-node', 'monitor');
      luxid.drained = true;
      back(world, 'h2');
      const run = await world.run('ganeti-node', 'monitor', { parameters: { max_offline: '3' } });
      assert.deepEqual(luxid.cancelled, [1]);
      assert.match(run.stderr, /GNH115 .*h2\.lab\.test.*gnt-cluster queue undrain/);
    },
  );

  inWorld(
    'the power-off job is cancelled before the offline job that it depends on',
    { tags: ['ocf:node-offline:use-poweroff'] },
    async (world) => {
      const luxid = await watchingMaster(world);
      fence(world, 'h3');
      await world.run('ganeti-node', 'monitor');
      back(world);
      await world.run('ganeti-node', 'monitor');
      assert.deepEqual(luxid.jobs[1]?.ops[0]?.depends, [[1, ['success']]]);
      assert.deepEqual(luxid.cancelled, [2, 1]);
    },
  );

  inWorld(
    'the offline jobs of a former master are cancelled, but not those of other clients',
    {},
    async (world) => {
      const luxid = await watchingMaster(world);
      const op = { OP_ID: 'OP_NODE_SET_PARAMS', node_name: 'h3.lab.test', offline: true };
      luxid.jobs.push({ id: 1, status: 'queued', ops: [{ ...op, reason: OURS }], results: [] });
      const theirs = [['gnt:client:gnt-node', 'modify', 1]];
      luxid.jobs.push({ id: 2, status: 'queued', ops: [{ ...op, reason: theirs }], results: [] });
      back(world, 'h2');
      await world.run('ganeti-node', 'monitor');
      assert.deepEqual(luxid.cancelled, [1]);
    },
  );
});

describe('offline jobs with problems', { concurrency: 3 }, () => {
  inWorld('a refused job does not prevent the others', { size: 5 }, async (world) => {
    const luxid = await watchingMaster(world);
    luxid.refuses.push('h2.lab.test');
    fence(world, 'h2', 'h3');
    const run = await world.run('ganeti-node', 'monitor');
    assert.deepEqual(offlined(luxid), ['h3.lab.test']);
    assert.match(run.told, /^GNH302 .*h2\.lab\.test/);
  });

  inWorld('a job that has not started after 30 seconds is reported', {}, async (world) => {
    const luxid = await watchingMaster(world);
    fence(world, 'h3');
    await world.run('ganeti-node', 'monitor');
    assert.equal((await world.run('ganeti-node', 'monitor')).code, 0);
    agePast(world, 31_000);
    const run = await world.run('ganeti-node', 'monitor');
    assert.match(
      run.told,
      /^GNH307 Job 1 to mark h3\.lab\.test offline has not started since .*gnt-job info 1$/,
    );
    assert.equal(luxid.jobs.length, 1);
  });

  for (const [status, words] of [
    ['queued', /^GNH307 Job 1 .*has not started since .*; it is still in the job queue/],
    ['running', /^GNH307 Job 1 .* offline is still running, since /],
  ] as const)
    inWorld(
      `a job of another client that is still ${status} after 30 seconds is reported`,
      {},
      async (world) => {
        const luxid = await watchingMaster(world);
        const op = { OP_ID: 'OP_NODE_SET_PARAMS', node_name: 'h3.lab.test', offline: true };
        luxid.jobs.push({ id: 1, status, ops: [op], results: [] });
        fence(world, 'h3');
        assert.equal((await world.run('ganeti-node', 'monitor')).code, 0);
        agePast(world, 31_000);
        assert.match((await world.run('ganeti-node', 'monitor')).told, words);
      },
    );

  inWorld(
    'an unchanged problem is not logged in full again, and the decision is logged once',
    { size: 5 },
    async (world) => {
      const luxid = await watchingMaster(world);
      luxid.hung = true;
      fence(world, 'h3');
      const logged: number[] = [];
      for (const _ of [1, 2]) {
        const run = await world.run('ganeti-node', 'monitor');
        assert.match(run.told, /^GNH302 /);
        logged.push(run.stderr.match(/not marked offline: h3\.lab\.test/g)?.length ?? 0);
      }
      luxid.hung = false;
      luxid.refuses.push('h3.lab.test');
      for (const _ of [1, 2]) await world.run('ganeti-node', 'monitor');
      const eventLog = world.read('/var/lib/ganeti-ha/events.jsonl') ?? '';
      assert.equal(eventLog.match(/"event":"decided"/g)?.length, 1);
      const [first = 0, second = 0] = logged;
      assert.ok(second < first, `logged ${first} and then ${second} times`);
    },
  );
});

describe('a master, while another node names itself master', { concurrency: 3 }, () => {
  inWorld(
    'submits nothing without a majority if the other one has a newer configuration, and reports that',
    {},
    async (world) => {
      await world.confd('h1');
      await world.confd('h2', { master: 'h2.lab.test', serial: 50 });
      const luxid = await world.luxid();
      world.put('/run/ganeti-ha/master.started', '1\n');
      await world.run('ganeti-node', 'start');
      fence(world, 'h3');
      const run = await world.run('ganeti-node', 'monitor');
      assert.deepEqual(luxid.jobs, []);
      assert.match(run.stderr, /GNH109 .*h2\.lab\.test/);
    },
  );

  // Otherwise a `redist-conf` of the old master could overwrite the configuration of the new one.
  inWorld('submits nothing after it has stepped down', {}, async (world) => {
    for (const node of ['h1', 'h3']) await world.confd(node);
    await world.confd('h2', { master: 'h2.lab.test', serial: 10 });
    const luxid = await world.luxid();
    world.put('/run/ganeti-ha/master.released', '1\n');
    await world.run('ganeti-node', 'start');
    world.pacemaker({});
    await world.run('ganeti-node', 'monitor');
    assert.deepEqual(luxid.jobs, []);
    assert.notEqual(world.read('/run/ganeti-ha/master.released'), undefined);
  });
});
