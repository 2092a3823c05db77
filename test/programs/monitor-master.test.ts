// The monitor of the master role, with real processes and files.

import assert from 'node:assert/strict';
import { describe } from 'node:test';
import { assertExit } from './agent-run.ts';
import { inWorld } from './in-world.ts';
import { DOUBT, markMaster, markNode, PROBE, votesAgainst, votesFor } from './monitor-states.ts';
import { promotedHere, scores } from './promotion.ts';
import { monitor, watchingMaster } from './watching-master.ts';
import { TEST_PROCESS, type World } from './world.ts';

for (const agent of ['ganeti-master', 'ganeti-master-promotable'] as const) {
  describe(`the monitor of ${agent} without a confirmed master role`, { concurrency: 3 }, () => {
    for (const [title, reason, prepare] of DOUBT) {
      inWorld(`a probe fails with a reason if ${title}`, {}, async (world) => {
        await prepare(world);
        assertExit(await world.run(agent, 'monitor', PROBE), 1, reason);
        assert.deepEqual(scores(world), []);
      });
    }

    for (const [title, reason, prepare] of DOUBT.slice(0, 5)) {
      inWorld(`a recurring monitor fails with a reason if ${title}`, {}, async (world) => {
        promotedHere(world);
        await prepare(world);
        assertExit(await world.run(agent, 'monitor'), 1, reason);
      });
    }

    inWorld('a probe returns "not running" if the peers name a newer master', {}, async (world) => {
      await votesAgainst(world);
      assertExit(await world.run(agent, 'monitor', PROBE), 7, /^GNH109 .*h2\.lab\.test/);
    });

    inWorld('a probe fails if the peers name a newer master but luxid works here', {}, async (world) => {
      await votesAgainst(world);
      await world.luxid();
      assertExit(await world.run(agent, 'monitor', PROBE), 1, /^GNH109 .*h2\.lab\.test/);
    });

    inWorld('a probe returns "not running" if ssconf names another master', { master: 2 }, async (world) => {
      assertExit(await world.run(agent, 'monitor', PROBE), 7, /^$/);
      assert.deepEqual(scores(world), []);
    });
  });
}

describe('the monitor of ganeti-master', { concurrency: 3 }, () => {
  inWorld('a started master fails if the files of Ganeti are missing', {}, async (world) => {
    await markMaster(world);
    world.remove('/var/lib/ganeti');
    assertExit(await world.run('ganeti-master', 'monitor'), 1);
    world.remove('/usr');
    assertExit(await world.run('ganeti-master', 'monitor'), 1);
  });

  inWorld('a recurring monitor fails after ganeti-node has found a newer master', {}, async (world) => {
    await markMaster(world);
    await markNode(world);
    await votesAgainst(world);
    await world.luxid();
    assertExit(await monitor(world), 190);
    assertExit(await world.run('ganeti-master', 'monitor'), 1, /^GNH109 /);
  });

  inWorld('ganeti-node reports no stale master while ganeti-master is starting', {}, async (world) => {
    await markNode(world);
    await votesAgainst(world);
    world.put('/run/ganeti-ha/master.starting', TEST_PROCESS);
    const run = await monitor(world);
    assert.doesNotMatch(run.stderr, /GNH109/);
    world.put('/run/ganeti-ha/master.starting', '4194305 1\n');
    assert.match((await monitor(world)).reported, /^GNH109/);
  });

  inWorld('a probe returns "running" and records it if the peers name this node', {}, async (world) => {
    await votesFor(world);
    assertExit(await world.run('ganeti-master', 'monitor', PROBE), 0);
    assert.notEqual(world.read('/run/ganeti-ha/master.started'), undefined);
  });

  inWorld('a probe returns "running" if luxid answers here and no peer answers', {}, async (world) => {
    await world.luxid();
    assertExit(await world.run('ganeti-master', 'monitor', PROBE), 0);
  });

  inWorld('a manual failover is logged before its attribute is set', { master: 2 }, async (world) => {
    await markMaster(world);
    await world.run('ganeti-master', 'monitor', { vars: { HA_LOGFACILITY: 'daemon' } });
    const reported = world
      .calls()
      .filter(({ program }) => program === 'logger' || program === 'attrd_updater');
    const [log, attribute] = reported;
    assert.match(log?.input ?? '', /GNH108/);
    assert.deepEqual(attribute?.args.slice(0, 2), ['--name', 'ganeti-master-moved']);
  });

  inWorld(
    'a probe on a non-candidate returns "not running", or fails with non_candidate=error',
    { master: 2, candidates: [2, 3] },
    async (world) => {
      assertExit(await world.run('ganeti-master', 'monitor', PROBE), 7);
      const strict = await world.run('ganeti-master', 'monitor', {
        ...PROBE,
        parameters: { non_candidate: 'error' },
      });
      assertExit(strict, 5, /^GNH101 /);
    },
  );
});

const H2 = 'h2.lab.test';

/**
 * h1 is the master here, and its luxid works. h2 names itself as master, with a newer configuration that h1 has not
 * received.
 */
async function rival(world: World): Promise<void> {
  await watchingMaster(world);
  world.confdNow(H2, { master: H2, serial: 11 });
  world.pacemaker({});
}

describe('beside a self-proclaimed master with a newer configuration', { concurrency: 3 }, () => {
  for (const { title, third } of [
    { title: 'ganeti-master does not fail if the third node names this node', third: 'h1.lab.test' },
    { title: 'ganeti-master does not fail if the third node does not answer', third: undefined },
  ]) {
    inWorld(title, { candidates: [1, 2] }, async (world) => {
      await rival(world);
      await world.noded(H2, { master: H2 });
      if (third !== undefined) await world.noded('h3.lab.test', { master: third });
      const node = await monitor(world);
      assert.match(node.reported, /^GNH109 .* submits no jobs/);
      assertExit(await world.run('ganeti-master', 'monitor'), 0);
    });
  }
});

inWorld('recurring monitors of both agents start no process if nothing has changed', {}, async (world) => {
  await markMaster(world);
  await votesFor(world);
  assertExit(await world.run('ganeti-master', 'monitor'), 0);
  assertExit(await world.run('ganeti-node', 'start'), 0);
  const callsBefore = world.calls().length;
  assertExit(await monitor(world), 0);
  assertExit(await world.run('ganeti-master', 'monitor'), 0);
  assert.deepEqual(world.calls().slice(callsBefore), []);
});

for (const agent of ['ganeti-node', 'ganeti-master', 'ganeti-master-promotable'] as const) {
  inWorld(
    `a probe of ${agent} returns "not installed" if Ganeti is missing, and calls nothing`,
    { ganeti: 'absent' },
    async (world) => {
      assertExit(await world.run(agent, 'monitor', PROBE), 5, /^GNH004 /);
      assert.deepEqual(world.calls(), []);
    },
  );

  inWorld(
    `a probe of ${agent} returns "not running" on a node outside any Ganeti cluster`,
    { ganeti: 'unused' },
    async (world) => {
      assertExit(await world.run(agent, 'monitor', PROBE), 7);
    },
  );
}
