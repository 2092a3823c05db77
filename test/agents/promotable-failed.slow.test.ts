import assert from 'node:assert/strict';
import { describe } from 'node:test';
import { inWorld } from './in-world.ts';
import type { NodedServer } from './noded-server.ts';
import { AGENT, events, INSTANCE, STARTED } from './promotion.ts';
import type { RunOptions, World } from './world.ts';

/** The agents run on h2, which is to take the master role from h1. h1 is in standby, so no agent runs there. */
const SUCCESSOR = { me: 2, master: 1 } as const;
const PROMOTE: RunOptions = { vars: { ...INSTANCE }, meta: { timeout: '300000', interval: '0' } };
const ONCE: RunOptions = { vars: { ...INSTANCE }, meta: { interval: '0' } };
const RECURRING: RunOptions = { vars: { ...INSTANCE } };
/** Ganeti's drain flag. It is empty if an administrator drained the queue. */
const FLAG = '/var/lib/ganeti/queue/drain';
const NOTE = '/run/ganeti-ha/switchover.started';
const ASKED = ['master_node_name', 'get_file_info'];
const OPENED = [...ASKED, 'jobqueue_set_drain_flag'];

/**
 * h1 has stepped down with a drained queue. Our agent wrote a text into the drain flag, so its size is not 0. The
 * instance on h2 is started.
 */
async function switchedOver(world: World, size = 35): Promise<NodedServer> {
  for (const node of world.nodes) await world.confd(node);
  world.put(STARTED, '1\n');
  return await world.noded('h1.lab.test', { files: { [FLAG]: size } });
}

async function failedPromote(world: World): Promise<string> {
  world.simulate(`${AGENT}.start-fails`);
  const run = await world.run(AGENT, 'promote', PROMOTE);
  assert.equal(run.code, 1);
  assert.match(run.told, /^SIMULATED GNH009 /);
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
  world.put(NOTE, `${Date.now() - 301_000}\n`);
}

describe('a promote that fails', { concurrency: 3 }, () => {
  inWorld(
    'undrains the queue of the old master if no other node can be promoted',
    SUCCESSOR,
    async (world) => {
      const noded = await switchedOver(world);
      assert.match(await failedPromote(world), /GNH357 the job queue is undrained: h1\.lab\.test had/);
      assert.deepEqual(noded.functions, OPENED);
      assert.deepEqual(noded.given, [[], [FLAG], [false]]);
      assert.deepEqual(events(world), ['queue-undrained']);
      assert.equal(world.read(NOTE), undefined);
    },
  );

  inWorld(
    'leaves the queue drained for five minutes if another node can be promoted',
    SUCCESSOR,
    async (world) => {
      const noded = await switchedOver(world);
      withAnother(world);
      await failedPromote(world);
      assert.equal((await world.run(AGENT, 'monitor', RECURRING)).code, 0);
      assert.deepEqual(noded.functions, []);
      age(world);
      await failedPromote(world);
      assert.deepEqual(noded.functions, OPENED);
    },
  );

  inWorld('leaves the queue drained if Pacemaker does not answer', SUCCESSOR, async (world) => {
    const noded = await switchedOver(world);
    world.behave('crm_mon', 'exits-1');
    await failedPromote(world);
    assert.deepEqual(noded.functions, []);
    assert.notEqual(world.read(NOTE), undefined);
  });

  for (const [who, act, code] of [
    ['monitor', RECURRING, 0],
    ['start', ONCE, 0],
  ] as const) {
    inWorld(
      `is followed by an undrain by the ${who} after five minutes if it was killed`,
      SUCCESSOR,
      async (world) => {
        const noded = await switchedOver(world);
        world.behave('gnt-cluster', 'hangs');
        const wrapper = ['timeout', '-s', 'KILL', '6'];
        assert.notEqual((await world.run(AGENT, 'promote', { ...PROMOTE, wrapper })).code, 0);
        assert.equal(world.calls('gnt-cluster').length, 1);
        assert.notEqual(world.read(NOTE), undefined);
        assert.equal((await world.run(AGENT, who, act)).code, code);
        assert.deepEqual(noded.functions, []);
        age(world);
        assert.equal((await world.run(AGENT, who, act)).code, code);
        assert.deepEqual(noded.functions, OPENED);
        assert.equal((await world.run(AGENT, who, act)).code, code);
        assert.deepEqual(noded.functions, OPENED, 'once');
      },
    );
  }

  inWorld(
    'is followed by a second attempt to undrain if noded on the old master does not answer',
    SUCCESSOR,
    async (world) => {
      for (const node of world.nodes) await world.confd(node);
      world.put(STARTED, '1\n');
      world.put(FLAG, '');
      assert.match(
        await failedPromote(world),
        /GNH357 the queue of h1\.lab\.test may still be drained: its noded/,
      );
      assert.notEqual(world.read(NOTE), undefined);
      age(world);
      const noded = await world.noded('h1.lab.test', { files: { [FLAG]: 35 } });
      assert.equal((await world.run(AGENT, 'monitor', RECURRING)).code, 0);
      assert.deepEqual(noded.functions, OPENED);
    },
  );

  inWorld('does not undrain a queue that an administrator drained', SUCCESSOR, async (world) => {
    const noded = await switchedOver(world, 0);
    await failedPromote(world);
    assert.deepEqual(noded.functions, ASKED);
    assert.deepEqual([events(world), world.read(NOTE)], [[], undefined]);
  });

  inWorld(
    'does not undrain a queue that an administrator drained after the switchover',
    SUCCESSOR,
    async (world) => {
      const noded = await switchedOver(world);
      withAnother(world);
      await failedPromote(world);
      noded.files[FLAG] = 0;
      age(world);
      assert.equal((await world.run(AGENT, 'monitor', RECURRING)).code, 0);
      assert.deepEqual([noded.functions, world.read(NOTE)], [ASKED, undefined]);
    },
  );

  inWorld('changes nothing if the queue is not drained', SUCCESSOR, async (world) => {
    const noded = await switchedOver(world);
    delete noded.files[FLAG];
    await failedPromote(world);
    assert.deepEqual([noded.functions, world.read(NOTE)], [ASKED, undefined]);
  });

  inWorld('undrains nothing without quorum', SUCCESSOR, async (world) => {
    const noded = await switchedOver(world);
    world.pacemaker({ quorum: false });
    await failedPromote(world);
    assert.deepEqual(noded.functions, []);
    assert.notEqual(world.read(NOTE), undefined);
  });

  inWorld('does not undrain the queue of a node that names another master', SUCCESSOR, async (world) => {
    const noded = await switchedOver(world);
    noded.master = 'h3.lab.test';
    await failedPromote(world);
    assert.deepEqual([noded.functions, world.read(NOTE)], [['master_node_name'], undefined]);
  });

  inWorld(
    'does not undrain the queue of the old master if the next promote succeeds',
    SUCCESSOR,
    async (world) => {
      const noded = await switchedOver(world);
      withAnother(world);
      await failedPromote(world);
      await world.luxid();
      const run = await world.run(AGENT, 'promote', PROMOTE);
      assert.equal(run.code, 0, run.stderr);
      assert.equal(world.read(NOTE), undefined);
      assert.ok(!noded.functions.includes('jobqueue_set_drain_flag'), noded.functions.join(' '));
    },
  );
});
