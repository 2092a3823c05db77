// Tests that gnt-ha and the real harep can continue each other's repairs.

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { InstanceDescription } from '../luxi-cluster/description.ts';
import { clusterOnWorld } from '../luxi-cluster/on-world.ts';
import { fails, runsLong } from '../luxi-cluster/queue.ts';
import type { LuxiCluster } from '../luxi-cluster/server.ts';
import type { World } from '../programs/world.ts';
import { clusterWith, drbd } from './harep-cluster.ts';
import { masterOf, ourHarep, useBinary } from './harep-ours.ts';
import { outcomeOf } from './harep-outcome.ts';
import { realHarep } from './harep-real.ts';
import { needsRoot } from './needs-root.ts';

describe('gnt-ha and the real harep on the same cluster', { skip: needsRoot }, () => {
  let world: World;
  before(async () => {
    await useBinary();
    world = await masterOf();
  });
  after(() => world.close());

  const start = (instances: readonly InstanceDescription[]) => clusterOnWorld(world, clusterWith(instances));
  async function theirs({ socket }: LuxiCluster): Promise<void> {
    const { code, stderr } = await realHarep(socket);
    assert.equal(code, 0, stderr);
  }
  async function ours(): Promise<void> {
    const { code, stderr } = await ourHarep(world);
    assert.equal(code, 0, stderr);
  }
  const lines = (luxid: LuxiCluster): readonly string[] => outcomeOf(luxid, []).instances;

  it('gnt-ha completes the repairs that harep has started', async () => {
    await using luxid = await start([drbd('web1', 'h3', 'h1'), drbd('web2', 'h2', 'h3')]);
    await theirs(luxid);
    assert.deepEqual(lines(luxid), [
      'web1 on h1+h3: FAILOVER; pending failover (1)',
      'web2 on h2+h7: REPLACE_DISKS; pending fix-storage (1)',
    ]);
    await ours();
    assert.deepEqual(lines(luxid), [
      'web1 on h1+h7: FAILOVER, REPLACE_DISKS; result failover success (2)',
      'web2 on h2+h7: REPLACE_DISKS; result fix-storage success (1)',
    ]);
  });

  it('harep completes the repair that gnt-ha has started', async () => {
    await using luxid = await start([drbd('web1', 'h3', 'h1')]);
    luxid.queue.script = runsLong('OP_INSTANCE_FAILOVER');
    await ours();
    luxid.queue.script = undefined;
    const [running] = luxid.queue.jobs.filter(({ status }) => status === 'running');
    luxid.queue.finish(running?.id ?? 0);
    assert.deepEqual(lines(luxid), ['web1 on h1+h3: FAILOVER; pending failover (0)']);
    for (let run = 1; run <= 3; run++) await theirs(luxid);
    assert.deepEqual(lines(luxid), [
      'web1 on h1+h2: FAILOVER, REPLACE_DISKS; result fix-storage success (1)',
    ]);
  });

  it('harep finds nothing to do after a repair by gnt-ha', async () => {
    await using luxid = await start([drbd('web1', 'h3', 'h1')]);
    await ours();
    const repaired = lines(luxid);
    assert.deepEqual(repaired, ['web1 on h1+h2: FAILOVER, REPLACE_DISKS; result failover success (2)']);
    const jobs = luxid.queue.jobs.length;
    await theirs(luxid);
    assert.deepEqual(lines(luxid), repaired);
    assert.equal(luxid.queue.jobs.length, jobs);
  });

  it('both skip an instance if harep has recorded a failed repair', async () => {
    const instances = [drbd('web1', 'h1', 'h3'), drbd('web2', 'h3', 'h1')];
    await using luxid = await start(instances);
    luxid.queue.script = fails('OP_INSTANCE_REPLACE_DISKS', 'OP_INSTANCE_FAILOVER');
    await theirs(luxid);
    await theirs(luxid);
    const failed = lines(luxid);
    assert.deepEqual(failed, [
      'web1 on h1+h3: REPLACE_DISKS!; result fix-storage failure (1)',
      'web2 on h3+h1: FAILOVER!; result failover failure (1)',
    ]);
    luxid.queue.script = undefined;
    await ours();
    await theirs(luxid);
    assert.deepEqual(lines(luxid), failed);
  });
});
