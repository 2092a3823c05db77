import assert from 'node:assert/strict';
import { describe } from 'node:test';
import { ownerLine } from '../../src/env/process.ts';
import { realEnv } from '../../src/env/real.ts';
import { inWorld } from './in-world.ts';
import { DOUBT, markMaster, markNode, PROBE, RECURRING, votesAgainst, votesFor } from './monitor-states.ts';

describe('the monitor of ganeti-master', { concurrency: 3 }, () => {
  for (const { what, reason, prepare } of DOUBT) {
    inWorld(`a probe fails with a reason if ${what}`, {}, async (world) => {
      await prepare(world);
      const run = await world.run('ganeti-master', 'monitor', PROBE);
      assert.equal(run.code, 1, run.stderr);
      assert.match(run.told, reason);
    });
  }

  for (const { what, reason, prepare } of DOUBT.slice(0, 5)) {
    inWorld(`a recurring monitor fails with a reason if ${what}`, {}, async (world) => {
      await markMaster(world);
      await prepare(world);
      const run = await world.run('ganeti-master', 'monitor', RECURRING);
      assert.equal(run.code, 1, run.stderr);
      assert.match(run.told, reason);
    });
  }

  inWorld(
    'a recurring monitor fails on a started master if the files of Ganeti are missing',
    {},
    async (world) => {
      await markMaster(world);
      world.remove('/var/lib/ganeti');
      const unused = await world.run('ganeti-master', 'monitor', RECURRING);
      assert.equal(unused.code, 1, unused.stderr);
      world.remove('/usr');
      const absent = await world.run('ganeti-master', 'monitor', RECURRING);
      assert.equal(absent.code, 1, absent.stderr);
    },
  );

  inWorld(
    'a probe returns "not running" if ssconf is stale and the peers name a newer master',
    {},
    async (world) => {
      await votesAgainst(world);
      const run = await world.run('ganeti-master', 'monitor', PROBE);
      assert.equal(run.code, 7, run.stderr);
      assert.match(run.told, /^GNH109 .*h2\.lab\.test/);
    },
  );

  inWorld('a probe fails if the peers name a newer master but luxid still works here', {}, async (world) => {
    await votesAgainst(world);
    await world.luxid();
    const run = await world.run('ganeti-master', 'monitor', PROBE);
    assert.equal(run.code, 1, run.stderr);
    assert.match(run.told, /^GNH109 .*h2\.lab\.test/);
  });

  inWorld('a recurring monitor fails after ganeti-node has found a newer master', {}, async (world) => {
    await markMaster(world);
    await markNode(world);
    await votesAgainst(world);
    await world.luxid();
    assert.equal((await world.run('ganeti-node', 'monitor', RECURRING)).code, 190);
    const run = await world.run('ganeti-master', 'monitor', RECURRING);
    assert.equal(run.code, 1, run.stderr);
    assert.match(run.told, /^GNH109 /);
  });

  inWorld('ganeti-node reports no stale master while ganeti-master is starting', {}, async (world) => {
    await markNode(world);
    await votesAgainst(world);
    world.put('/run/ganeti-ha/master.starting', ownerLine(realEnv({}, () => {})));
    const run = await world.run('ganeti-node', 'monitor', RECURRING);
    assert.doesNotMatch(run.stderr, /GNH109/);
    world.put('/run/ganeti-ha/master.starting', '4194305 1\n');
    assert.match((await world.run('ganeti-node', 'monitor', RECURRING)).told, /^GNH109/);
  });

  inWorld('a probe returns "running" and records it if the peers name this node', {}, async (world) => {
    await votesFor(world);
    assert.equal((await world.run('ganeti-master', 'monitor', PROBE)).code, 0);
    assert.notEqual(world.read('/run/ganeti-ha/master.started'), undefined);
  });

  inWorld('a probe returns "running" if luxid answers here and no peer answers', {}, async (world) => {
    await world.luxid();
    assert.equal((await world.run('ganeti-master', 'monitor', PROBE)).code, 0);
  });

  inWorld('a probe returns "not running" if ssconf names another master', { master: 2 }, async (world) => {
    const run = await world.run('ganeti-master', 'monitor', PROBE);
    assert.deepEqual([run.code, run.reason], [7, '']);
  });

  inWorld(
    'a manual failover is logged before its Pacemaker attribute is set',
    { master: 2 },
    async (world) => {
      await markMaster(world);
      await world.run('ganeti-master', 'monitor', { ...RECURRING, vars: { HA_LOGFACILITY: 'daemon' } });
      const told = world.calls().filter(({ program }) => program === 'logger' || program === 'attrd_updater');
      const [log, attribute] = told;
      assert.match(log?.input ?? '', /GNH108/);
      assert.deepEqual(attribute?.args.slice(0, 2), ['--name', 'ganeti-master-moved']);
    },
  );

  inWorld(
    'a probe on a non-candidate returns "not running", or fails with non_candidate=error',
    { master: 2, candidates: [2, 3] },
    async (world) => {
      assert.equal((await world.run('ganeti-master', 'monitor', PROBE)).code, 7);
      const strict = await world.run('ganeti-master', 'monitor', {
        ...PROBE,
        parameters: { non_candidate: 'error' },
      });
      assert.notEqual(strict.code, 0);
      assert.notEqual(strict.code, 7);
      assert.match(strict.told, /^GNH101 /);
    },
  );
});
