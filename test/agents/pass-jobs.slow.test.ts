import assert from 'node:assert/strict';
import { describe } from 'node:test';
import { inWorld } from './in-world.ts';
import { fence, offlined, watchingMaster } from './watching-master.ts';

describe('the pass that submits jobs', { concurrency: 3 }, () => {
  inWorld('logs the evidence for a job that luxid did not confirm', {}, async (world) => {
    const luxid = await watchingMaster(world);
    fence(world, 'h3');
    luxid.swallows = 'SubmitJob';
    await world.run('ganeti-node', 'monitor');
    luxid.swallows = undefined;
    await world.run('ganeti-node', 'monitor');
    assert.match(
      world.read('/var/lib/ganeti-ha/events.jsonl') ?? '',
      /"event":"offline-submitted","node":"h3.lab.test","job":1,"because":"h3 was fenced .*"evidence":\[/,
    );
  });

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
