import assert from 'node:assert/strict';
import { describe } from 'node:test';
import type { LogEntry } from '../../src/state/event-log.ts';
import { inWorld } from './in-world.ts';
import { fence, gone, offlined, watchingMaster } from './watching-master.ts';

const EVENTS = '/var/lib/ganeti-ha/events.jsonl';

describe('the pass', { concurrency: 3 }, () => {
  inWorld('of a new master names its agent in each job', { size: 5, me: 2, master: 1 }, async (world) => {
    const newMaster = { get: () => world.read('/var/lib/ganeti/ssconf_master_node')?.trim() };
    for (const node of world.nodes) Object.defineProperty(await world.confd(node), 'master', newMaster);
    await world.run('ganeti-node', 'start');
    fence(world, 'h1', 'h4');
    const luxid = await world.luxid();
    const run = await world.run('ganeti-master', 'start', { meta: { timeout: '300000' } });
    assert.deepEqual([run.code, run.reason], [0, ''], run.stderr);
    assert.deepEqual(offlined(luxid), ['h1.lab.test', 'h4.lab.test']);
    for (const { ops } of luxid.jobs)
      assert.match(
        JSON.stringify(ops[0]?.reason),
        /^\[\["ocf:ganeti:ganeti-master",".*was fenced.*",\d+\]\]$/,
      );
  });

  inWorld('marks no node offline without quorum, and reports that', {}, async (world) => {
    const luxid = await watchingMaster(world);
    world.pacemaker({ nodes: gone('h2', 'h3'), fencings: [{ target: 'h3' }], quorum: false });
    const run = await world.run('ganeti-node', 'monitor');
    assert.equal(run.code, 190);
    assert.match(run.told, /^GNH305 /);
    assert.deepEqual(luxid.jobs, []);
  });

  inWorld(
    'cancels an offline job, and reports that, if the node rejoins before the job starts',
    {},
    async (world) => {
      const luxid = await watchingMaster(world);
      fence(world, 'h3');
      await world.run('ganeti-node', 'monitor');
      assert.deepEqual(offlined(luxid), ['h3.lab.test']);
      world.pacemaker({ fencings: [{ target: 'h3' }] });
      const run = await world.run('ganeti-node', 'monitor');
      assert.equal(run.code, 190);
      assert.match(run.told, /^GNH310 h3\.lab\.test/);
      assert.deepEqual(luxid.cancelled, [1]);
      const after = await world.run('ganeti-node', 'monitor');
      assert.deepEqual([after.code, after.reason], [0, ''], after.stderr);
      assert.deepEqual([offlined(luxid), luxid.cancelled], [['h3.lab.test'], [1]]);
    },
  );
});

describe('a fenced node that still answers on the network', { concurrency: 3 }, () => {
  inWorld(
    'is marked offline when it stops answering, with the network check in the evidence',
    {},
    async (world) => {
      const luxid = await watchingMaster(world);
      fence(world, 'h3');
      world.confdNow('h3', { silent: false });
      await world.run('ganeti-node', 'monitor');
      world.confdNow('h3', { silent: true });
      await world.run('ganeti-node', 'monitor');
      assert.deepEqual(offlined(luxid), ['h3.lab.test']);
      const lines = (world.read(EVENTS) ?? '').split('\n').filter((line) => line !== '');
      const entries = lines.map((line): LogEntry => JSON.parse(line));
      const submitted = entries.find((entry) => entry.event === 'offline-submitted');
      assert.deepEqual(
        submitted?.evidence?.map(({ source }) => source),
        ['fencing-history', 'own-memory', 'pacemaker', 'corosync', 'network'],
      );
      assert.ok(submitted?.evidence?.every(({ atMs }) => Math.abs(atMs - Date.now()) < 60_000));
    },
  );
});
