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
  inWorld('a probe on the master returns promoted, and sets the score', {}, async (world) => {
    await votesFor(world);
    assertExit(await world.run(AGENT, 'monitor', ONCE), 8);
    assert.deepEqual(scores(world), ['h1=1000']);
    assertExit(await world.run(AGENT, 'monitor', RECURRING), 8);
    assert.deepEqual(scores(world), ['h1=1000'], 'and does not set it again');
  });

  inWorld('a started instance is unpromoted if another node is master', { master: 2 }, async (world) => {
    world.put(STARTED, '1\n');
    await votesFor(world);
    for (const how of [RECURRING, ONCE]) assert.deepEqual((await world.run(AGENT, 'monitor', how)).code, 0);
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

  inWorld('full mode returns a failed promoted instance without luxid', {}, async (world) => {
    promotedHere(world);
    const full = { ...RECURRING, parameters: { mode: 'full' } };
    assertExit(await world.run(AGENT, 'monitor', full), 9, /^GNH111 /);
  });

  inWorld('full mode returns a degraded promoted instance if the queue is drained', {}, async (world) => {
    promotedHere(world);
    const luxid = await world.luxid();
    luxid.drained = true;
    world.put('/proc/net/tcp', '');
    const full = { ...RECURRING, parameters: { mode: 'full' } };
    const run = await world.run(AGENT, 'monitor', full);
    assert.deepEqual([run.code, run.reported.slice(0, 6)], [191, 'GNH115']);
    assert.equal(luxid.drained, true, 'an administrator’s drain stays');
  });

  inWorld('a simulated failure returns a failed promoted instance only on the master', {}, async (world) => {
    world.put(STARTED, '1\n');
    world.simulate(`${AGENT}.monitor-fails`);
    world.put('/var/lib/ganeti/ssconf_master_node', 'h2.lab.test\n');
    assertExit(await world.run(AGENT, 'monitor', RECURRING), 1);
    world.put('/var/lib/ganeti/ssconf_master_node', 'h1.lab.test\n');
    promotedHere(world);
    assertExit(await world.run(AGENT, 'monitor', RECURRING), 9, /^SIMULATED GNH009 /);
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
  inWorld(
    'is deleted on a node that is not a master candidate',
    { master: 2, candidates: [2, 3] },
    async (world) => {
      for (const node of ['h1', 'h2', 'h3']) await world.confd(node, { roles: { 'h1.lab.test': 4 } });
      assertExit(await world.run(AGENT, 'start', ONCE), 0);
      assertExit(await world.run(AGENT, 'monitor', RECURRING), 0);
      assert.deepEqual(scores(world), ['h1 deleted']);
    },
  );

  for (const [role, word] of [
    [2, 'offline'],
    [3, 'drained'],
    [4, 'regular'],
  ] as const) {
    inWorld(`is not set if the peers report this node as ${word}`, { master: 2 }, async (world) => {
      for (const node of ['h1', 'h2', 'h3']) await world.confd(node, { roles: { 'h1.lab.test': role } });
      assertExit(await world.run(AGENT, 'start', ONCE), 0);
      assert.deepEqual(scores(world), ['h1 deleted']);
    });
  }

  inWorld('is lowered if the configuration is older at two checks in a row', { master: 2 }, async (world) => {
    const mine = await world.confd('h1');
    const other = await world.confd('h2');
    await world.confd('h3');
    assertExit(await world.run(AGENT, 'start', ONCE), 0);
    assert.deepEqual(scores(world), ['h1=50']);
    other.serial = 11;
    agePast(world, 61_000, SCORE);
    await world.run(AGENT, 'monitor', RECURRING);
    assert.deepEqual(scores(world), ['h1=50'], 'the change may be on its way');
    agePast(world, 61_000, SCORE);
    await world.run(AGENT, 'monitor', RECURRING);
    assert.deepEqual(scores(world), ['h1=50', 'h1=5']);
    mine.serial = 11;
    await world.run(AGENT, 'monitor', RECURRING);
    assert.equal(scores(world).length, 2, 'it is checked once a minute');
    agePast(world, 61_000, SCORE);
    await world.run(AGENT, 'monitor', RECURRING);
    assert.deepEqual(scores(world).at(-1), 'h1=50');
  });

  inWorld('is 1 if ConfD on this node does not answer', { master: 2 }, async (world) => {
    for (const node of ['h2', 'h3']) await world.confd(node);
    assertExit(await world.run(AGENT, 'start', ONCE), 0);
    assert.deepEqual(scores(world), ['h1=1']);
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
    const before = world.calls().length;
    assertExit(await world.run(AGENT, 'monitor', RECURRING), 0);
    agePast(world, 61_000, SCORE);
    assertExit(await world.run(AGENT, 'monitor', RECURRING), 0);
    assert.equal(world.calls().length, before);
  });
});
