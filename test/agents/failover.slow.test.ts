import assert from 'node:assert/strict';
import { describe } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { inWorld } from './in-world.ts';
import { hangingPids, type World } from './world.ts';

/** The agents run on h2. h1 is still the master. */
const SUCCESSOR = { me: 2, master: 1 } as const;
const START = { meta: { timeout: '300000', interval: '0' } };

/** First all nodes are online. Then h1 is fenced, and h3 stays healthy. */
async function oldMasterDies(world: World): Promise<void> {
  world.pacemaker({});
  await world.confd('h2');
  await world.confd('h3');
  await world.run('ganeti-node', 'start');
  world.pacemaker({ nodes: [{ name: 'h1', online: false }], fencings: [{ target: 'h1' }] });
}

/** Returns the arguments of each `gnt-cluster master-failover` that was run. */
function failovers(world: World): readonly (readonly string[])[] {
  return world
    .calls('gnt-cluster')
    .map(({ args }) => args)
    .filter(([command]) => command === 'master-failover');
}

describe('start of ganeti-master', { concurrency: 3 }, () => {
  inWorld('runs a failover with Ganeti’s vote if the old master is fenced', SUCCESSOR, async (world) => {
    await oldMasterDies(world);
    await world.luxid();
    const run = await world.run('ganeti-master', 'start', START);
    assert.deepEqual([run.code, run.reason], [0, ''], run.stderr);
    assert.deepEqual(failovers(world), [['master-failover']]);
    assert.equal((await world.run('ganeti-master', 'monitor')).code, 0);
  });

  inWorld('fails if master-failover exits 0 but the master role has not moved', SUCCESSOR, async (world) => {
    await oldMasterDies(world);
    world.behave('gnt-cluster', 'failover-stays-exit-0');
    const run = await world.run('ganeti-master', 'start', START);
    assert.equal(run.code, 1);
    assert.match(run.told, /^GNH106 nothing to do.*exit 0\); h1\.lab\.test is still master/);
    assert.equal(world.read('/run/ganeti-ha/master.started'), undefined);
    assert.equal((await world.run('ganeti-master', 'monitor', { meta: { interval: '0' } })).code, 7);
  });

  inWorld(
    'kills a hanging master-failover and its children before the start times out',
    SUCCESSOR,
    async (world) => {
      await oldMasterDies(world);
      world.behave('gnt-cluster', 'hangs');
      const run = await world.run('ganeti-master', 'start', { meta: { timeout: '8000', interval: '0' } });
      assert.equal(run.code, 1);
      assert.match(run.told, /^GNH106 .*timed-out/);
      assert.ok(run.ms < 8000, `${run.ms} ms`);
      assert.deepEqual(hangingPids(world.root), []);
    },
  );

  inWorld('waits for quorum and then succeeds', SUCCESSOR, async (world) => {
    world.pacemaker({});
    for (const node of ['h2', 'h3']) await world.confd(node);
    await world.luxid();
    await world.run('ganeti-node', 'start');
    world.pacemaker({ quorum: false });
    const looks = world.calls('crm_mon').length;
    const running = world.run('ganeti-master', 'start', START);
    while (world.calls('crm_mon').length === looks) await setTimeout(50);
    await setTimeout(300);
    world.pacemaker({ nodes: [{ name: 'h1', online: false }], fencings: [{ target: 'h1' }] });
    const run = await running;
    assert.equal(run.code, 0, run.stderr);
    assert.match(run.stderr, /yet: this partition has no quorum/);
  });

  inWorld('deletes the manual failover attribute on each node that has it', SUCCESSOR, async (world) => {
    await oldMasterDies(world);
    await world.luxid();
    const attributes = { 'ganeti-master-moved': 'true' };
    world.pacemaker({
      nodes: [
        { name: 'h1', online: false },
        { name: 'h3', attributes },
      ],
      fencings: [{ target: 'h1' }],
    });
    const run = await world.run('ganeti-master', 'start', START);
    assert.equal(run.code, 0, run.stderr);
    const deleted = world.calls('attrd_updater').filter(({ args }) => args.includes('--delete'));
    assert.deepEqual(
      deleted.map(({ args }) => args),
      [['--name', 'ganeti-master-moved', '--delete', '--node', 'h3']],
    );
  });

  inWorld(
    'succeeds without the master IP; full mode fails only if the IP is lost later',
    {},
    async (world) => {
      for (const node of ['h1', 'h2', 'h3']) await world.confd(node);
      await world.luxid();
      world.put('/var/lib/ganeti/ssconf_master_ip', '192.0.2.7\n');
      const run = await world.run('ganeti-master', 'start', START);
      assert.equal(run.code, 0, run.stderr);
      assert.equal(world.read('/run/ganeti-ha/master.starting'), undefined);
      const full = { parameters: { mode: 'full' } };
      const shown = await world.run('ganeti-master', 'monitor', full);
      assert.equal(shown.code, 190, shown.stderr);
      assert.match(shown.told, /^GNH114 /);
      world.put('/var/lib/ganeti/ssconf_master_ip', '127.0.0.1\n');
      assert.equal((await world.run('ganeti-master', 'monitor', full)).code, 0);
      world.put('/var/lib/ganeti/ssconf_master_ip', '192.0.2.7\n');
      assert.equal((await world.run('ganeti-master', 'monitor', full)).code, 1);
    },
  );

  inWorld('succeeds without a failover if this node is already the master', {}, async (world) => {
    for (const node of ['h1', 'h2', 'h3']) await world.confd(node);
    await world.luxid();
    assert.equal((await world.run('ganeti-master', 'start', START)).code, 0);
    assert.equal((await world.run('ganeti-master', 'start', START)).code, 0);
    assert.deepEqual(failovers(world), []);
  });
});
