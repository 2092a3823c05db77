import assert from 'node:assert/strict';
import { describe } from 'node:test';
import type { LogEntry } from '../../src/state/event-log.ts';
import { inWorld } from './in-world.ts';
import { agePast, fence, gone, offlined, watchingMaster } from './watching-master.ts';

const EVENTS = '/var/lib/ganeti-ha/events.jsonl';

describe('the pass', { concurrency: 3 }, () => {
  inWorld(
    'marks the fenced old master and another fenced node offline when the new master starts',
    { size: 5, me: 2, master: 1 },
    async (world) => {
      const newMaster = { get: () => world.read('/var/lib/ganeti/ssconf_master_node')?.trim() };
      for (const node of world.nodes) Object.defineProperty(await world.confd(node), 'master', newMaster);
      await world.run('ganeti-node', 'start');
      fence(world, 'h1', 'h4');
      const luxid = await world.luxid();
      const run = await world.run('ganeti-master', 'start', { meta: { timeout: '300000' } });
      assert.deepEqual([run.code, run.reason], [0, ''], run.stderr);
      const submitted = luxid.jobs.map(({ ops }) => ops);
      assert.equal(submitted.length, 2);
      for (const [index, name] of ['h1.lab.test', 'h4.lab.test'].entries()) {
        const [op, ...more] = submitted[index] ?? [];
        assert.deepEqual(more, []);
        assert.ok(op !== undefined);
        const { reason, ...parameters } = op;
        assert.deepEqual(parameters, {
          OP_ID: 'OP_NODE_SET_PARAMS',
          node_name: name,
          force: false,
          offline: true,
          auto_promote: false,
          debug_level: 0,
          priority: -10,
          depends: null,
          comment: null,
        });
        assert.match(JSON.stringify(reason), /^\[\["ocf:ganeti:ganeti-master",".*was fenced.*",\d+\]\]$/);
      }
      // `ganeti-node` is notified at the same time. Its pass must find these jobs and submit no others.
      const meta = {
        notify_type: 'post',
        notify_operation: 'stop',
        notify_key_operation: 'stonith',
        notify_stop_uname: 'h1',
      };
      assert.equal((await world.run('ganeti-node', 'notify', { meta })).code, 0);
      assert.equal(luxid.jobs.length, 2);
    },
  );

  for (const [what, node] of [
    ['in standby', { name: 'h3', standby: true }],
    ['in maintenance', { name: 'h3', maintenance: true }],
    ['shutting down', { name: 'h3', shutdown: true }],
    ['cleanly shut down', { name: 'h3', online: false }],
    ['joining', { name: 'h3', online: false, pending: true }],
    [
      'unclean but still a member, as after a failed monitor with on-fail=fence',
      { name: 'h3', unclean: true },
    ],
    ['lost and not yet fenced', { name: 'h3', online: false, unclean: true, expectedUp: true }],
  ] as const) {
    inWorld(`does not mark a node offline that is ${what}`, {}, async (world) => {
      const luxid = await watchingMaster(world);
      world.pacemaker({ nodes: [node] });
      const run = await world.run('ganeti-node', 'monitor');
      assert.ok(run.code === 0 || run.code === 190, run.stderr);
      assert.deepEqual(luxid.jobs, []);
    });
  }

  inWorld('marks no node offline while the resources restart, as in an upgrade', {}, async (world) => {
    const luxid = await watchingMaster(world);
    for (const action of ['stop', 'start', 'monitor']) {
      assert.equal((await world.run('ganeti-node', action)).code, 0);
      assert.equal((await world.run('ganeti-master', action)).code, 0);
    }
    assert.deepEqual(luxid.jobs, []);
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

  inWorld(
    'reports an offline job that can no longer be cancelled when the node rejoins',
    {},
    async (world) => {
      const luxid = await watchingMaster(world);
      fence(world, 'h3');
      await world.run('ganeti-node', 'monitor');
      for (const job of luxid.jobs) job.status = 'running';
      world.pacemaker({ fencings: [{ target: 'h3' }] });
      const run = await world.run('ganeti-node', 'monitor');
      assert.match(
        run.told,
        /^GNH310 h3\.lab\.test .*could not be cancelled .*gnt-ha readmit h3\.lab\.test$/,
      );
    },
  );

  inWorld(
    'stops at the offline limit, reports that, and continues after a raised limit and the cooldown',
    { size: 7 },
    async (world) => {
      const luxid = await watchingMaster(world);
      fence(world, 'h2', 'h3', 'h4');
      const one = { parameters: { max_offline: '1' } };
      const run = await world.run('ganeti-node', 'monitor', one);
      assert.equal(run.code, 190);
      assert.match(run.told, /^GNH304 .*no more than 1 /);
      assert.deepEqual(offlined(luxid), ['h2.lab.test']);
      const again = await world.run('ganeti-node', 'monitor', one);
      assert.match(again.told, /^GNH304 /);
      assert.deepEqual(offlined(luxid), ['h2.lab.test']);
      const eventLog = world.read('/var/lib/ganeti-ha/events.jsonl') ?? '';
      assert.equal(eventLog.match(/"event":"blocked","node":"h3\.lab\.test","rule":"limit"/g)?.length, 1);
      const raised = { parameters: { max_offline: '3' } };
      await world.run('ganeti-node', 'monitor', raised);
      const cooling = await world.run('ganeti-node', 'monitor', raised);
      assert.match(cooling.told, /^GNH323 .* before \d\d:\d\d:\d\d UTC\. /);
      assert.deepEqual(offlined(luxid), ['h2.lab.test'], 'the mass failure has only just ended');
      agePast(world, 600_000);
      await world.run('ganeti-node', 'monitor', raised);
      assert.deepEqual(offlined(luxid), ['h2.lab.test', 'h3.lab.test', 'h4.lab.test']);
    },
  );

  inWorld('marks fewer than half of the nodes offline by default', { size: 4 }, async (world) => {
    const luxid = await watchingMaster(world);
    fence(world, 'h3', 'h4');
    const run = await world.run('ganeti-node', 'monitor');
    assert.match(run.told, /^GNH304 /);
    assert.deepEqual(offlined(luxid), ['h3.lab.test']);
  });

  inWorld(
    'marks a lost node offline without fencing if a tag allows that',
    { tags: ['ocf:node-offline:evidence:lost'] },
    async (world) => {
      const luxid = await watchingMaster(world);
      world.pacemaker({
        nodes: [{ name: 'h3', online: false, unclean: true, expectedUp: true }],
        stonith: false,
      });
      await world.run('ganeti-node', 'monitor');
      assert.deepEqual(offlined(luxid), ['h3.lab.test']);
      const nft = world.calls('nft').map(({ input }) => input ?? '');
      assert.ok(
        !nft.some((text) => text.includes(world.address('h3'))),
        'traffic to a node that is not fenced is never blocked',
      );
    },
  );

  inWorld(
    'skips nodes that are offline already or that a job of another client marks offline',
    {},
    async (world) => {
      const luxid = await watchingMaster(world);
      luxid.jobs.push({
        id: 1,
        status: 'running',
        ops: [{ OP_ID: 'OP_NODE_SET_PARAMS', node_name: 'h3.lab.test', offline: true }],
        results: [],
      });
      fence(world, 'h3', 'h2');
      for (const node of luxid.nodes) node.offline = node.name === 'h2.lab.test';
      await world.run('ganeti-node', 'monitor', { parameters: { max_offline: '2' } });
      assert.equal(luxid.jobs.length, 1);
    },
  );
});

describe('a fenced or lost node that still answers on the network', { concurrency: 3 }, () => {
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

  inWorld(
    'is not marked offline even if a tag makes fencing unnecessary',
    { tags: ['ocf:node-offline:evidence:lost'] },
    async (world) => {
      const luxid = await watchingMaster(world);
      world.pacemaker({
        nodes: [{ name: 'h3', online: false, unclean: true, expectedUp: true }],
        stonith: false,
      });
      world.confdNow('h3', { silent: false });
      await world.run('ganeti-node', 'monitor');
      assert.deepEqual(luxid.jobs, []);
    },
  );
});
