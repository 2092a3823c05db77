// The actions start, stop and promote of ganeti-master-promotable.

import assert from 'node:assert/strict';
import { describe } from 'node:test';
import { assertExit } from './agent-run.ts';
import { inWorld } from './in-world.ts';
import type { LuxidServer } from './luxid-server.ts';
import { votesFor } from './monitor-states.ts';
import type { NodedServer } from './noded-server.ts';
import {
  AGENT,
  ATTRIBUTE,
  DRAIN_RECORD,
  events,
  FLAG,
  INSTANCE,
  ONCE,
  PROMOTE,
  PROMOTED,
  RECURRING,
  STARTED,
  STEPPED_DOWN,
  scores,
} from './promotion.ts';
import type { RunOptions, World } from './world.ts';

/** The agents run on h2, which is to take the master role from h1. */
const SUCCESSOR = { me: 2, master: 1 } as const;
/** A short timeout. `promote` waits for its preconditions during a third of it, and then refuses. */
const REFUSED: RunOptions = { vars: INSTANCE, meta: { timeout: '9000', interval: '0' } };

/** h1 is online and has stepped down. On this node an instance is started. */
async function candidate(world: World): Promise<LuxidServer> {
  await votesFor(world);
  assertExit(await world.run(AGENT, 'start', ONCE), 0);
  return await world.luxid();
}

/** Makes ConfD on all nodes name this node as master, as after a failover. */
function othersKnow(world: World): void {
  for (const node of world.nodes) world.confdNow(node, { master: world.me });
}

function failovers(world: World): readonly (readonly string[])[] {
  return world.calls('gnt-cluster').map(({ args }) => args);
}

describe('promote', { concurrency: 3 }, () => {
  inWorld('is refused without quorum', SUCCESSOR, async (world) => {
    await candidate(world);
    world.pacemaker({ quorum: false });
    assertExit(await world.run(AGENT, 'promote', REFUSED), 1, /^GNH102 /);
    assert.deepEqual(failovers(world), []);
    assert.equal((await world.run(AGENT, 'monitor', RECURRING)).code, 0, 'still unpromoted');
  });

  inWorld('fails and leaves no drain record if the role does not move', SUCCESSOR, async (world) => {
    await candidate(world);
    world.put(FLAG, '');
    world.behave('gnt-cluster', 'failover-stays-exit-0');
    assertExit(await world.run(AGENT, 'promote', PROMOTE), 1, /^GNH106 /);
    assert.equal(world.read(DRAIN_RECORD), undefined);
    assert.equal(world.read(PROMOTED), undefined);
  });

  inWorld('undrains the queue if the failover has not done that', SUCCESSOR, async (world) => {
    const luxid = await candidate(world);
    world.put(FLAG, '');
    luxid.drained = true;
    assertExit(await world.run(AGENT, 'promote', PROMOTE), 0);
    assert.equal(luxid.drained, false);
    assert.equal(events(world).at(-1), 'queue-undrained');
  });

  inWorld('completes an earlier promote that was killed after the failover', SUCCESSOR, async (world) => {
    const luxid = await candidate(world);
    world.put(FLAG, '');
    luxid.drained = true;
    luxid.hung = true;
    const killed = await world.run(AGENT, 'promote', {
      ...PROMOTE,
      wrapper: ['timeout', '-s', 'KILL', '8'],
    });
    assert.notEqual(killed.code, 0);
    assert.equal(world.read('/var/lib/ganeti/ssconf_master_node'), 'h2.lab.test\n');
    assert.notEqual(world.read(DRAIN_RECORD), undefined);
    luxid.hung = false;
    othersKnow(world);
    assertExit(await world.run(AGENT, 'promote', PROMOTE), 0);
    assert.deepEqual([luxid.drained, world.read(DRAIN_RECORD)], [false, undefined]);
    assert.equal(failovers(world).length, 1);
  });

  inWorld('does not restore a drain that the administrator has ended', SUCCESSOR, async (world) => {
    const luxid = await candidate(world);
    world.pacemaker({ nodes: [{ name: 'h1', attributes: { [ATTRIBUTE]: 'administrator' } }] });
    assertExit(await world.run(AGENT, 'promote', PROMOTE), 0);
    assert.equal(luxid.drained, false);
  });
});

describe('start and stop of an instance', { concurrency: 3 }, () => {
  inWorld('the master starts unpromoted, and its promote needs no failover', {}, async (world) => {
    await votesFor(world);
    await world.luxid();
    assertExit(await world.run(AGENT, 'start', ONCE), 0);
    assert.notEqual(world.read(STEPPED_DOWN), undefined);
    assertExit(await world.run(AGENT, 'monitor', RECURRING), 0);
    assertExit(await world.run(AGENT, 'promote', PROMOTE), 0);
    assert.deepEqual(failovers(world), []);
    assertExit(await world.run(AGENT, 'monitor', RECURRING), 8);
  });

  inWorld('a stale master starts with a low score, and its promote is refused', {}, async (world) => {
    await world.confd('h1', { serial: 10 });
    for (const node of ['h2', 'h3']) await world.confd(node, { master: 'h2.lab.test', serial: 12 });
    assertExit(await world.run(AGENT, 'start', ONCE), 0);
    assert.equal(world.read(STEPPED_DOWN), undefined);
    assert.deepEqual(scores(world), ['h1=5']);
    const run = await world.run(AGENT, 'monitor', RECURRING);
    assertExit(run, 0);
    assert.match(run.reason, /^GNH109 /);
    assertExit(await world.run(AGENT, 'promote', REFUSED), 1, /^GNH109 /);
  });

  for (const ganeti of ['absent', 'unused'] as const) {
    inWorld(`start fails with a reason if Ganeti is ${ganeti}`, { ganeti }, async (world) => {
      const run = await world.run(AGENT, 'start', ONCE);
      assert.equal(run.code, ganeti === 'absent' ? 5 : 1);
      assert.match(run.reported, ganeti === 'absent' ? /^GNH004 / : /^GNH005 /);
      assert.equal(world.read(STARTED), undefined);
    });
  }

  inWorld('start fails with a reason if ssconf_master_node is empty', {}, async (world) => {
    world.put('/var/lib/ganeti/ssconf_master_node', '');
    assertExit(await world.run(AGENT, 'start', ONCE), 1, /^GNH006 /);
  });

  inWorld('stop deletes the score, and the instance is not running', SUCCESSOR, async (world) => {
    await candidate(world);
    assertExit(await world.run(AGENT, 'stop', ONCE), 0);
    assert.equal(scores(world).at(-1), 'h2 deleted');
    const scoresBefore = scores(world).length;
    assertExit(await world.run(AGENT, 'stop', ONCE), 0);
    assert.equal(scores(world).length, scoresBefore, 'a stopped instance has no score to delete');
    assertExit(await world.run(AGENT, 'monitor', ONCE), 7);
  });
});

const ATTEMPT = '/run/ganeti-ha/switchover.started';
const ASKED = ['master_node_name', 'get_file_info'];
const UNDRAINED = [...ASKED, 'jobqueue_set_drain_flag'];

/**
 * h1 has stepped down with a drained queue. Our agent wrote a text into the drain flag, so its size is not 0. The
 * instance on h2 is started.
 */
async function switchedOver(world: World): Promise<NodedServer> {
  await votesFor(world);
  world.put(STARTED, '1\n');
  return await world.noded('h1.lab.test', { files: { [FLAG]: 35 } });
}

async function failedPromote(world: World): Promise<string> {
  world.simulate(`${AGENT}.start-fails`);
  const run = await world.run(AGENT, 'promote', PROMOTE);
  assertExit(run, 1, /^SIMULATED GNH009 /);
  world.remove(`/etc/ganeti-ha/simulate.d/${AGENT}.start-fails`);
  return run.stderr;
}

/** Pacemaker can also promote h3. */
function withAnother(world: World): void {
  world.pacemaker({
    nodes: [
      { name: 'h1', standby: true },
      { name: 'h3', attributes: { 'master-ganeti-master': '100' } },
    ],
  });
}

/** Moves the start of the first attempt more than 5 minutes into the past. */
function age(world: World): void {
  world.put(ATTEMPT, `${Date.now() - 301_000}\n`);
}

describe('a promote that fails', { concurrency: 3 }, () => {
  inWorld('waits five minutes if another node can be promoted', SUCCESSOR, async (world) => {
    const noded = await switchedOver(world);
    withAnother(world);
    await failedPromote(world);
    assertExit(await world.run(AGENT, 'monitor', RECURRING), 0);
    assert.deepEqual(noded.functions, []);
    age(world);
    await failedPromote(world);
    assert.deepEqual(noded.functions, UNDRAINED);
  });

  for (const [action, act] of [
    ['monitor', RECURRING],
    ['start', ONCE],
  ] as const) {
    inWorld(
      `is followed by an undrain by the ${action} after five minutes if it was killed`,
      SUCCESSOR,
      async (world) => {
        const noded = await switchedOver(world);
        world.behave('gnt-cluster', 'hangs');
        const wrapper = ['timeout', '-s', 'KILL', '6'];
        assert.notEqual((await world.run(AGENT, 'promote', { ...PROMOTE, wrapper })).code, 0);
        assert.equal(world.calls('gnt-cluster').length, 1);
        assert.notEqual(world.read(ATTEMPT), undefined);
        assertExit(await world.run(AGENT, action, act), 0);
        assert.deepEqual(noded.functions, []);
        age(world);
        assertExit(await world.run(AGENT, action, act), 0);
        assert.deepEqual(noded.functions, UNDRAINED);
        assertExit(await world.run(AGENT, action, act), 0);
        assert.deepEqual(noded.functions, UNDRAINED, 'once');
      },
    );
  }

  inWorld('retries the undrain if noded on the old master does not answer', SUCCESSOR, async (world) => {
    await votesFor(world);
    world.put(STARTED, '1\n');
    world.put(FLAG, '');
    assert.match(
      await failedPromote(world),
      /GNH115 the queue of h1\.lab\.test may still be drained: its noded/,
    );
    assert.notEqual(world.read(ATTEMPT), undefined);
    age(world);
    const noded = await world.noded('h1.lab.test', { files: { [FLAG]: 35 } });
    assertExit(await world.run(AGENT, 'monitor', RECURRING), 0);
    assert.deepEqual(noded.functions, UNDRAINED);
  });

  const UNCHANGED: readonly [string, (world: World, noded: NodedServer) => unknown, readonly string[]][] = [
    ['Pacemaker does not answer', (world) => world.behave('crm_mon', 'exits-1'), []],
    ['there is no quorum', (world) => world.pacemaker({ quorum: false }), []],
    ['an administrator drained the queue', (_, noded) => (noded.files[FLAG] = 0), ASKED],
    ['the queue is not drained', (_, noded) => delete noded.files[FLAG], ASKED],
    ['the old master names another one', (_, noded) => (noded.master = 'h3.lab.test'), ['master_node_name']],
  ];
  for (const [title, change, asked] of UNCHANGED) {
    inWorld(`undrains nothing if ${title}`, SUCCESSOR, async (world) => {
      const noded = await switchedOver(world);
      change(world, noded);
      await failedPromote(world);
      assert.deepEqual([noded.functions, events(world)], [asked, []]);
      assert.equal(world.read(ATTEMPT) !== undefined, asked.length === 0, 'it retries until noded was asked');
    });
  }

  inWorld('undrains nothing there if the next promote succeeds', SUCCESSOR, async (world) => {
    const noded = await switchedOver(world);
    withAnother(world);
    await failedPromote(world);
    await world.luxid();
    assertExit(await world.run(AGENT, 'promote', PROMOTE), 0);
    assert.equal(world.read(ATTEMPT), undefined);
    assert.ok(!noded.functions.includes('jobqueue_set_drain_flag'), noded.functions.join(' '));
  });
});
