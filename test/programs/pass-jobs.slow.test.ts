// How a pass submits, follows and cancels offline jobs.

import assert from 'node:assert/strict';
import { describe } from 'node:test';
import { assertExit } from './agent-run.ts';
import { inWorld } from './in-world.ts';
import { until } from './wait-until.ts';
import {
  agePast,
  eventLog,
  fence,
  gone,
  monitor,
  offlined,
  onMaster,
  submitOfflineJob,
  watchingMaster,
} from './watching-master.ts';
import type { World } from './world.ts';

describe('the pass that submits jobs', { concurrency: 3 }, () => {
  onMaster('logs the evidence for a job that luxid did not confirm', {}, async (world, luxid) => {
    fence(world, 'h3');
    luxid.swallows = 'SubmitJob';
    await monitor(world);
    luxid.swallows = undefined;
    await monitor(world);
    assert.match(
      eventLog(world),
      /"event":"offline-submitted","node":"h3.lab.test","job":1,"because":"h3 was fenced .*"evidence":\[/,
    );
  });

  onMaster('does not log a job of another client, or an older job, as its own', {}, async (world, luxid) => {
    fence(world, 'h3');
    luxid.swallows = 'SubmitJob';
    await monitor(world);
    const [job] = luxid.jobs;
    assert.ok(job !== undefined);
    const opsFrom = (source: string): typeof job.ops =>
      job.ops.map((op) => ({ ...op, reason: [[source, '', 1]] }));
    luxid.jobs.splice(0, 1, { ...job, ops: opsFrom('gnt:client:gnt-node') });
    luxid.jobs.push({ ...job, id: 2, receivedMs: Date.now() - 60_000 });
    luxid.swallows = undefined;
    assert.doesNotMatch((await monitor(world)).reported, /GNH302/);
    assert.doesNotMatch(eventLog(world), /"event":"offline-submitted"/);
  });

  onMaster('submits nothing if luxid names a different master than ssconf', {}, async (world, luxid) => {
    fence(world, 'h3');
    world.put('/answers/luxid-master', 'h2.lab.test\n');
    const run = await monitor(world);
    assert.match(run.reported, /^GNH302 .*h2\.lab\.test/);
    assert.deepEqual(luxid.jobs, []);
  });

  onMaster('does not blame luxid if a manual failover interrupts the pass', {}, async (world, luxid) => {
    fence(world, 'h3');
    const asked = luxid.methods.length;
    luxid.swallows = 'QueryConfigValues';
    const running = monitor(world);
    await until(() => luxid.methods.includes('QueryConfigValues', asked), 'a request of the pass');
    world.put('/var/lib/ganeti/ssconf_master_node', 'h2.lab.test\n');
    await luxid.close();
    assert.doesNotMatch((await running).stderr + eventLog(world), /GNH302/);
    assert.deepEqual(luxid.jobs, []);
  });

  inWorld('marks a node offline also if nft fails', {}, async (world) => {
    const luxid = await watchingMaster(world, ['h3.lab.test']);
    world.behave('nft', 'exits-1');
    fence(world, 'h3');
    const run = await monitor(world);
    assert.match(run.stderr, /GNH312/);
    assert.deepEqual(offlined(luxid), ['h3.lab.test']);
  });

  onMaster('marks a node offline also if the event log cannot be written', {}, async (world, luxid) => {
    fence(world, 'h3');
    world.remove('/var/lib/ganeti-ha');
    world.put('/var/lib/ganeti-ha', 'in the way');
    const run = await monitor(world);
    assert.match(run.stderr, /GNH313/);
    assert.deepEqual(offlined(luxid), ['h3.lab.test']);
  });
});

const OURS = [['ocf:ganeti:ganeti-node', 'was fenced', 1]];

/** h3 is online again after its fencing. The nodes in `dead` are fenced. */
function rejoin(world: World, ...dead: readonly string[]): void {
  world.pacemaker({ nodes: gone(...dead), fencings: ['h3', ...dead].map((target) => ({ target })) });
}

describe('the jobs for a node that rejoins after fencing', { concurrency: 3 }, () => {
  onMaster('the offline job is cancelled also if luxid refuses another job', {}, async (world, luxid) => {
    await submitOfflineJob(world, luxid);
    luxid.refuses.push('h2.lab.test');
    rejoin(world, 'h2');
    await monitor(world, { addTags: ['ocf:node-offline:max:3'] });
    assert.deepEqual(luxid.cancelled, [1]);
  });

  onMaster(
    'the power-off job is cancelled before the offline job that it depends on',
    { tags: ['ocf:node-offline:use-poweroff'] },
    async (world, luxid) => {
      await submitOfflineJob(world, luxid);
      rejoin(world);
      await monitor(world);
      assert.deepEqual(luxid.jobs[1]?.ops[0]?.depends, [[1, ['success']]]);
      assert.deepEqual(luxid.cancelled, [2, 1]);
    },
  );

  onMaster('jobs of an old master are cancelled, but not jobs of other clients', {}, async (world, luxid) => {
    const op = { OP_ID: 'OP_NODE_SET_PARAMS', node_name: 'h3.lab.test', offline: true };
    luxid.jobs.push({ id: 1, status: 'queued', ops: [{ ...op, reason: OURS }], results: [] });
    const foreignReason = [['gnt:client:gnt-node', 'modify', 1]];
    luxid.jobs.push({ id: 2, status: 'queued', ops: [{ ...op, reason: foreignReason }], results: [] });
    rejoin(world, 'h2');
    await monitor(world);
    assert.deepEqual(luxid.cancelled, [1]);
  });
});

describe('offline jobs with problems', { concurrency: 3 }, () => {
  onMaster('a refused job does not prevent the others', { size: 5 }, async (world, luxid) => {
    luxid.refuses.push('h2.lab.test');
    fence(world, 'h2', 'h3');
    const run = await monitor(world);
    assert.deepEqual(offlined(luxid), ['h3.lab.test']);
    assert.match(run.reported, /^GNH302 .*h2\.lab\.test/);
  });

  for (const [status, words] of [
    ['queued', /^GNH307 Job 1 .*has not started since .*; it is still in the job queue/],
    ['running', /^GNH307 Job 1 .* offline is still running, since /],
  ] as const) {
    onMaster(`a job of another client is reported if it stays ${status}`, {}, async (world, luxid) => {
      const op = { OP_ID: 'OP_NODE_SET_PARAMS', node_name: 'h3.lab.test', offline: true };
      luxid.jobs.push({ id: 1, status, ops: [op], results: [] });
      fence(world, 'h3');
      assertExit(await monitor(world), 0);
      agePast(world, 31_000);
      assert.match((await monitor(world)).reported, words);
    });
  }

  onMaster('an unchanged problem or decision is logged once', { size: 5 }, async (world, luxid) => {
    luxid.hung = true;
    fence(world, 'h3');
    const logged: number[] = [];
    for (const _ of [1, 2]) {
      const run = await monitor(world);
      assert.match(run.reported, /^GNH302 /);
      logged.push(run.stderr.match(/not marked offline: h3\.lab\.test/g)?.length ?? 0);
    }
    luxid.hung = false;
    luxid.refuses.push('h3.lab.test');
    for (const _ of [1, 2]) await monitor(world);
    assert.equal(eventLog(world).match(/"event":"decided"/g)?.length, 1);
    const [first = 0, second = 0] = logged;
    assert.ok(second < first, `logged ${first} and then ${second} times`);
  });
});
