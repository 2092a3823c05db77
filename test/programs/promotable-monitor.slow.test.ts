// The monitor of ganeti-master-promotable, and the promotion score that it sets.

import assert from 'node:assert/strict';
import { describe } from 'node:test';
import { assertExit } from './agent-run.ts';
import { inWorld } from './in-world.ts';
import { votesFor } from './monitor-states.ts';
import {
  AGENT,
  INSTANCE,
  ONCE,
  promotedHere,
  RECURRING,
  STARTED,
  STEPPED_DOWN,
  scores,
} from './promotion.ts';
import { agePast } from './watching-master.ts';

/** The last check of the candidates. A monitor repeats it after a minute. */
const SCORE = '/run/ganeti-ha/promotion-score.json';

describe('the monitor of ganeti-master-promotable', { concurrency: 3 }, () => {
  inWorld('a started instance is unpromoted if another node is master', { master: 2 }, async (world) => {
    world.put(STARTED, '1\n');
    await votesFor(world);
    for (const options of [RECURRING, ONCE]) {
      assert.deepEqual((await world.run(AGENT, 'monitor', options)).code, 0);
    }
    // noded does not answer in this test, which halves the score.
    assert.deepEqual(scores(world), ['h1=50']);
  });

  inWorld('a master that has stepped down is unpromoted, whatever ssconf says', {}, async (world) => {
    world.put(STARTED, '1\n');
    world.put(STEPPED_DOWN, '1\n');
    await votesFor(world);
    assertExit(await world.run(AGENT, 'monitor', RECURRING), 0);
    assertExit(await world.run(AGENT, 'monitor', ONCE), 0);
    assert.deepEqual(scores(world), ['h1=55'], 'the old master scores a little higher');
  });

  inWorld('after a manual failover the new master gets the score', { master: 2 }, async (world) => {
    promotedHere(world);
    await votesFor(world);
    const run = await world.run(AGENT, 'monitor', {
      ...RECURRING,
      vars: { ...INSTANCE, HA_LOGFACILITY: 'daemon' },
    });
    assertExit(run, 0);
    assert.match(run.reason, /^GNH108 /);
    assert.deepEqual(scores(world), ['h2=1000', 'h1=50']);
    const [first] = world.calls().filter(({ program }) => ['logger', 'crm_attribute'].includes(program));
    assert.equal(first?.program, 'logger', 'Pacemaker may end the monitor as soon as the score is set');
  });
});

describe('the promotion score', { concurrency: 3 }, () => {
  inWorld('is lowered if the configuration is older at two checks in a row', { master: 2 }, async (world) => {
    const ownConfd = await world.confd('h1');
    const peerConfd = await world.confd('h2');
    await world.confd('h3');
    assertExit(await world.run(AGENT, 'start', ONCE), 0);
    assert.deepEqual(scores(world), ['h1=50']);
    peerConfd.serial = 11;
    agePast(world, 61_000, SCORE);
    await world.run(AGENT, 'monitor', RECURRING);
    assert.deepEqual(scores(world), ['h1=50'], 'the change may be on its way');
    agePast(world, 61_000, SCORE);
    await world.run(AGENT, 'monitor', RECURRING);
    assert.deepEqual(scores(world), ['h1=50', 'h1=5']);
    ownConfd.serial = 11;
    await world.run(AGENT, 'monitor', RECURRING);
    assert.equal(scores(world).length, 2, 'it is checked once a minute');
    agePast(world, 61_000, SCORE);
    await world.run(AGENT, 'monitor', RECURRING);
    assert.deepEqual(scores(world).at(-1), 'h1=50');
  });

  inWorld('is set again after a membership change or a failed attempt', { master: 2 }, async (world) => {
    await votesFor(world);
    world.behave('crm_attribute', 'exits-1');
    const start = await world.run(AGENT, 'start', ONCE);
    assert.equal(start.code, 0, 'a score that cannot be set makes no start fail');
    assert.match(start.stderr, /GNH358 .*crm_attribute/);
    world.behave('crm_attribute', undefined);
    await world.run(AGENT, 'monitor', RECURRING);
    await world.run(AGENT, 'monitor', RECURRING);
    assert.deepEqual(scores(world), ['h1=50', 'h1=50']);
    world.pacemaker({});
    await world.run(AGENT, 'monitor', RECURRING);
    assert.deepEqual(scores(world).length, 3);
  });

  inWorld('needs no process in a monitor if nothing has changed', { master: 2 }, async (world) => {
    await votesFor(world);
    await world.run(AGENT, 'start', ONCE);
    const callsBefore = world.calls().length;
    assertExit(await world.run(AGENT, 'monitor', RECURRING), 0);
    agePast(world, 61_000, SCORE);
    assertExit(await world.run(AGENT, 'monitor', RECURRING), 0);
    assert.equal(world.calls().length, callsBefore);
  });
});
