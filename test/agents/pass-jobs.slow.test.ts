import assert from 'node:assert/strict';
import { describe } from 'node:test';
import { inWorld } from './in-world.ts';
import { agePast, fence, offlined, watchingMaster } from './watching-master.ts';

describe('the pass that submits jobs', { concurrency: 3 }, () => {
  inWorld('reports a luxid that hangs, and tries again at the next monitor', {}, async (world) => {
    const luxid = await watchingMaster(world);
    fence(world, 'h3');
    luxid.hung = true;
    const run = await world.run('ganeti-node', 'monitor');
    assert.equal(run.code, 190);
    assert.match(run.told, /^GNH302 .*h3\.lab\.test/);
    luxid.hung = false;
    await world.run('ganeti-node', 'monitor');
    assert.deepEqual(offlined(luxid), ['h3.lab.test']);
  });

  inWorld(
    'finds a job whose submission luxid did not confirm, and submits no second one',
    {},
    async (world) => {
      const luxid = await watchingMaster(world);
      fence(world, 'h3');
      luxid.swallows = 'SubmitJob';
      const run = await world.run('ganeti-node', 'monitor');
      assert.match(run.told, /^GNH302 .*not known yet whether h3\.lab\.test is being marked offline/);
      assert.doesNotMatch(world.read('/var/lib/ganeti-ha/events.jsonl') ?? '', /"event":"offline-submitted"/);
      luxid.swallows = undefined;
      await world.run('ganeti-node', 'monitor');
      assert.deepEqual(offlined(luxid), ['h3.lab.test']);
      assert.match(
        world.read('/var/lib/ganeti-ha/events.jsonl') ?? '',
        /"event":"offline-submitted","node":"h3.lab.test","job":1,"because":"h3 was fenced .*"evidence":\[/,
      );
      for (const job of luxid.jobs) job.status = 'success';
      await world.run('ganeti-node', 'monitor');
      assert.match(world.read('/var/lib/ganeti-ha/events.jsonl') ?? '', /"event":"job-ended".*"job":1/);
    },
  );

  inWorld('does not log a job of another client, or an older job, as its own', {}, async (world) => {
    const luxid = await watchingMaster(world);
    fence(world, 'h3');
    luxid.swallows = 'SubmitJob';
    await world.run('ganeti-node', 'monitor');
    const [job] = luxid.jobs;
    assert.ok(job !== undefined);
    const by = (source: string): typeof job.ops =>
      job.ops.map((op) => ({ ...op, reason: [[source, '', 1]] }));
    luxid.jobs.splice(0, 1, { ...job, ops: by('gnt:client:gnt-node') });
    luxid.jobs.push({ ...job, id: 2, receivedMs: Date.now() - 60_000 });
    luxid.swallows = undefined;
    assert.doesNotMatch((await world.run('ganeti-node', 'monitor')).told, /GNH302/);
    assert.doesNotMatch(world.read('/var/lib/ganeti-ha/events.jsonl') ?? '', /"event":"offline-submitted"/);
  });

  inWorld('submits nothing if luxid names a different master than ssconf', {}, async (world) => {
    const luxid = await watchingMaster(world);
    fence(world, 'h3');
    world.put('/answers/luxid-master', 'h2.lab.test\n');
    const run = await world.run('ganeti-node', 'monitor');
    assert.match(run.told, /^GNH302 .*h2\.lab\.test/);
    assert.deepEqual(luxid.jobs, []);
  });

  inWorld('reports a failed offline job, and submits the next one after 30 seconds', {}, async (world) => {
    const luxid = await watchingMaster(world);
    fence(world, 'h3');
    await world.run('ganeti-node', 'monitor');
    const [job] = luxid.jobs;
    assert.ok(job !== undefined);
    job.status = 'error';
    job.results = [['OpPrereqError', ['Not enough master candidates', 'insufficient_resources']]];
    const run = await world.run('ganeti-node', 'monitor');
    assert.equal(run.code, 190);
    assert.match(run.told, /^GNH307 Job 1 .*Not enough master candidates/);
    await world.run('ganeti-node', 'monitor');
    assert.equal(luxid.jobs.length, 1);
    agePast(world, 31_000);
    await world.run('ganeti-node', 'monitor');
    assert.deepEqual(offlined(luxid), ['h3.lab.test', 'h3.lab.test']);
  });

  for (const [tag, expected] of [
    ['use-powercycle', { OP_ID: 'OP_NODE_POWERCYCLE', node_name: 'h3.lab.test', force: false }],
    [
      'use-poweroff',
      {
        OP_ID: 'OP_OOB_COMMAND',
        node_names: ['h3.lab.test'],
        command: 'power-off',
        depends: [[1, ['success']]],
      },
    ],
  ] as const) {
    inWorld(
      `submits a power job together with the offline job if the tag ${tag} is set`,
      { tags: [`ocf:node-offline:${tag}`] },
      async (world) => {
        const luxid = await watchingMaster(world);
        fence(world, 'h3');
        await world.run('ganeti-node', 'monitor');
        assert.deepEqual(offlined(luxid), ['h3.lab.test']);
        assert.equal(luxid.jobs.length, 2);
        const [op] = luxid.jobs[1]?.ops ?? [];
        assert.ok(op !== undefined);
        for (const [key, value] of Object.entries(expected)) assert.deepEqual(op[key], value);
      },
    );
  }

  inWorld('blocks traffic to the fenced node, and to no other', {}, async (world) => {
    await watchingMaster(world, ['h3.lab.test']);
    fence(world, 'h3');
    await world.run('ganeti-node', 'monitor');
    const rules = world.calls('nft').at(-1)?.input ?? '';
    assert.ok(rules.includes(world.address('h3')));
    assert.ok(!rules.includes(world.address('h2')));
  });

  inWorld('marks a node offline also if nft fails', {}, async (world) => {
    const luxid = await watchingMaster(world, ['h3.lab.test']);
    world.behave('nft', 'exits-1');
    fence(world, 'h3');
    const run = await world.run('ganeti-node', 'monitor');
    assert.match(run.stderr, /GNH312/);
    assert.deepEqual(offlined(luxid), ['h3.lab.test']);
  });

  inWorld('marks a node offline also if the event log cannot be written', {}, async (world) => {
    const luxid = await watchingMaster(world);
    fence(world, 'h3');
    world.remove('/var/lib/ganeti-ha');
    world.put('/var/lib/ganeti-ha', 'in the way');
    const run = await world.run('ganeti-node', 'monitor');
    assert.match(run.stderr, /GNH313/);
    assert.deepEqual(offlined(luxid), ['h3.lab.test']);
  });
});
