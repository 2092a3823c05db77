// Offline jobs that do not run. For example, a job that hangs on the dead node owns the lock.
import assert from 'node:assert/strict';
import { describe } from 'node:test';
import { inWorld } from './in-world.ts';
import type { LuxidJob, LuxidServer } from './luxid-server.ts';
import { agePast, fence, gone, offlined, watchingMaster } from './watching-master.ts';
import type { World } from './world.ts';

const EVENTS = '/var/lib/ganeti-ha/events.jsonl';

/** Job 1 owns the lock of h3 when h3 dies. Job 2 is to mark h3 offline, and has waited for this lock for 31 s. */
async function stuckBehind(world: World, status: LuxidJob['status'], source: string): Promise<LuxidServer> {
  const luxid = await watchingMaster(world);
  const reason = [[source, 'why', 1]];
  luxid.jobs.push({ id: 1, status, ops: [{ OP_ID: 'OP_TEST_DELAY', reason }], results: [] });
  luxid.locks.push({ name: 'node/4837a0b6', owner: ['1'], pending: [['exclusive', ['2']]] });
  fence(world, 'h3');
  await world.run('ganeti-node', 'monitor');
  assert.deepEqual(offlined(luxid), ['h3.lab.test']);
  agePast(world, 31_000);
  return luxid;
}

/** A job filter, as `gnt-filter add` creates it. */
const FILTER = {
  ...{ uuid: '25e623a0-db73', priority: 1, watermark: 0, action: 'PAUSE' },
  predicates: [['opcode', ['==', 'OP_ID', 'OP_NODE_SET_PARAMS']]],
  reason_trail: [['gnt:user', 'no changes tonight', 1]],
};

describe('an offline job that luxid does not start', { concurrency: 3 }, () => {
  /** Job 1 is to mark h3 offline, and has been in the queue for 31 s. */
  async function queued(world: World): Promise<LuxidServer> {
    const luxid = await watchingMaster(world);
    fence(world, 'h3');
    await world.run('ganeti-node', 'monitor');
    assert.deepEqual(offlined(luxid), ['h3.lab.test']);
    agePast(world, 31_000);
    return luxid;
  }

  inWorld(
    'is reported with the jobs that take all slots, and with the command to free one',
    {},
    async (world) => {
      const luxid = await queued(world);
      luxid.slots = 3;
      const ops = [{ OP_ID: 'OP_TEST_DELAY' }];
      for (const [id, status] of [
        [2, 'running'],
        [3, 'waiting'],
        [4, 'waiting'],
      ] as const)
        luxid.jobs.push({ id, status, ops, results: [] });
      luxid.locks.push({
        name: 'node/uuid-of-h3.lab.test',
        owner: ['2'],
        pending: [['exclusive', ['3']]],
      });
      const run = await world.run('ganeti-node', 'monitor');
      assert.match(run.told, /^GNH348 All 3 job slots are taken.* Run: gnt-job cancel 3$/);
      assert.match(
        run.stderr,
        /job 2 \(TEST_DELAY.*, running\), job 3 .*; of these 2, 3 wait for h3\.lab\.test\./,
      );
      assert.deepEqual(luxid.cancelled, [], 'whose job may end is for a person to say');
    },
  );

  inWorld('is reported with the job filter that pauses it', {}, async (world) => {
    const luxid = await queued(world);
    const others = [['opcode', ['==', 'OP_ID', 'OP_INSTANCE_STARTUP']]];
    const unclear = [['reason', ['=~', 'reason', 'maintenance']]];
    for (const predicates of [others, unclear])
      luxid.filters.push({ ...FILTER, uuid: 'of-others', priority: 0, predicates });
    luxid.filters.push(FILTER);
    const run = await world.run('ganeti-node', 'monitor');
    assert.match(run.told, /^GNH349 A job filter \("no changes.* gnt-filter delete 25e623a0-db73$/);
  });

  inWorld('is reported with the job filter that rejected it, also by the next monitor', {}, async (world) => {
    const luxid = await queued(world);
    luxid.filters.push({ ...FILTER, action: 'REJECT' });
    for (const job of luxid.jobs) job.status = 'canceled';
    for (const _ of ['when it is seen', 'and at the next look']) {
      const run = await world.run('ganeti-node', 'monitor');
      assert.match(run.told, /^GNH349 A job filter .*gnt-filter delete 25e623a0-db73$/);
    }
    assert.deepEqual(offlined(luxid), ['h3.lab.test']);
  });

  inWorld('is reported even if no cause is known', {}, async (world) => {
    const luxid = await queued(world);
    luxid.filters.push({ ...FILTER, uuid: 'first', priority: 0, action: 'ACCEPT' }, FILTER);
    const run = await world.run('ganeti-node', 'monitor');
    assert.match(run.stderr, /GNH307 Job 1 .*it is still in the job queue/);
  });
});

describe('an offline job that waits for the lock of another job', { concurrency: 3 }, () => {
  inWorld('makes this host close its connections to the fenced node, and no others', {}, async (world) => {
    world.behave('ss', 'prints-answer');
    world.put('/answers/ss', 'ESTAB 0 0 192.0.2.11:50932 192.0.2.13:1811\n');
    await stuckBehind(world, 'running', 'gnt:client:gnt-instance');
    await world.run('ganeti-node', 'monitor');
    const [first, ...more] = world.calls('ss').map(({ args }) => args.join(' '));
    assert.equal(first, `--kill --tcp --numeric --no-header dst ${world.address('h3')} dport = 1811`);
    assert.ok(more.length > 0 && more.every((args) => args === first), more.join('\n'));
    assert.match(world.read(EVENTS) ?? '', /"event":"connections-closed","nodes":\["h3\.lab\.test"\]/);
  });

  inWorld('closes no connections to a node that answers again', {}, async (world) => {
    await stuckBehind(world, 'running', 'gnt:client:gnt-instance');
    const before = world.calls('ss').length;
    world.confdNow('h3', { silent: false });
    await world.run('ganeti-node', 'monitor');
    assert.equal(world.calls('ss').length, before);
  });

  inWorld('is reported also if the queue is drained', {}, async (world) => {
    const luxid = await stuckBehind(world, 'running', 'gnt:client:gnt-instance');
    luxid.drained = true;
    const run = await world.run('ganeti-node', 'monitor');
    assert.equal(run.code, 190);
    assert.match(run.told, /^GNH346 Job 2 .*See: gnt-job info 1$/);
    assert.deepEqual(offlined(luxid), ['h3.lab.test'], 'nothing is submitted again');
  });

  inWorld('a waiting lock owner is cancelled also if the queue is drained', {}, async (world) => {
    const luxid = await stuckBehind(world, 'waiting', 'gnt:client:gnt-instance');
    luxid.drained = true;
    const run = await world.run('ganeti-node', 'monitor');
    assert.deepEqual(luxid.cancelled, [1]);
    assert.doesNotMatch(run.stderr, /GNH346/);
  });

  inWorld('no job is cancelled and no connection is closed during a pause', {}, async (world) => {
    const luxid = await stuckBehind(world, 'waiting', 'gnt:client:gnt-instance');
    const before = world.calls('ss').length;
    world.put('/var/lib/ganeti/ha_node_role_config', '');
    const run = await world.run('ganeti-node', 'monitor');
    assert.deepEqual(luxid.cancelled, []);
    assert.equal(world.calls('ss').length, before);
    assert.match(run.stderr, /GNH346 Job 2 /);
  });

  inWorld(
    'is reported, and nothing is cancelled, if luxid takes long to accept the next job',
    { size: 5 },
    async (world) => {
      const luxid = await stuckBehind(world, 'waiting', 'gnt:client:gnt-instance');
      const before = world.calls('ss').length;
      fence(world, 'h3', 'h4');
      luxid.submitDelayMs = 3_200;
      const run = await world.run('ganeti-node', 'monitor');
      assert.deepEqual(offlined(luxid), ['h3.lab.test', 'h4.lab.test']);
      assert.match(run.told, /^GNH346 Job 2 /);
      assert.deepEqual(luxid.cancelled, []);
      const ended = JSON.stringify(world.calls('ss').slice(before));
      assert.ok(!ended.includes(world.address('h3')), ended);
    },
  );

  inWorld(
    'is not reported if it ends while luxid takes long to accept the next job',
    { size: 5 },
    async (world) => {
      const luxid = await stuckBehind(world, 'running', 'gnt:client:gnt-instance');
      fence(world, 'h3', 'h4');
      luxid.submitDelayMs = 3_200;
      const monitor = world.run('ganeti-node', 'monitor');
      let over = false;
      void monitor.finally(() => {
        over = true;
      });
      while (!over && offlined(luxid).length < 2) await new Promise((resolve) => setTimeout(resolve, 10));
      const job = luxid.jobs.find(({ id }) => id === 2);
      assert.ok(job !== undefined);
      job.status = 'success';
      assert.doesNotMatch((await monitor).stderr, /GNH346|GNH307/);
    },
  );

  inWorld('no job is cancelled if luxid answers slowly', {}, async (world) => {
    const luxid = await stuckBehind(world, 'waiting', 'gnt:client:gnt-instance');
    luxid.delayMs = 3_100;
    const run = await world.run('ganeti-node', 'monitor', { meta: { timeout: '60000' } });
    assert.deepEqual(luxid.cancelled, []);
    assert.match(run.told, /^GNH346 Job 2 /);
  });

  inWorld(
    'is reported together with a luxid that does not answer the query for the lock owner',
    {},
    async (world) => {
      const luxid = await stuckBehind(world, 'waiting', 'gnt:client:gnt-instance');
      luxid.wconfd = 'silent';
      const run = await world.run('ganeti-node', 'monitor');
      assert.match(run.told, /^GNH307 Job 2 .*GNH302/);
      assert.match(run.stderr, /GNH302 .* did not answer Query .*; not all jobs were checked/);
    },
  );

  inWorld('is reported if luxid does not answer the request to cancel the lock owner', {}, async (world) => {
    const luxid = await stuckBehind(world, 'waiting', 'gnt:client:gnt-instance');
    luxid.swallows = 'CancelJob';
    const run = await world.run('ganeti-node', 'monitor');
    assert.match(run.stderr, /GNH307 Job 2 .*could not be found or cancelled \(.* did not answer CancelJob/);
  });

  inWorld(
    'the lock owner is cancelled only once if two offline jobs wait for it',
    { size: 5 },
    async (world) => {
      const luxid = await watchingMaster(world);
      const reason = [['gnt:client:gnt-instance', 'why', 1]];
      luxid.jobs.push({ id: 1, status: 'waiting', ops: [{ OP_ID: 'OP_TEST_DELAY', reason }], results: [] });
      luxid.locks.push({ name: 'cluster/BGL', owner: ['1'], pending: [['exclusive', ['2', '3']]] });
      fence(world, 'h3', 'h4');
      await world.run('ganeti-node', 'monitor');
      assert.deepEqual(offlined(luxid), ['h3.lab.test', 'h4.lab.test']);
      agePast(world, 31_000);
      const run = await world.run('ganeti-node', 'monitor');
      assert.deepEqual(luxid.cancelled, [1]);
      assert.doesNotMatch(run.stderr, /GNH346/);
    },
  );

  inWorld('no job is cancelled and no connection is closed without quorum', {}, async (world) => {
    const luxid = await stuckBehind(world, 'waiting', 'gnt:client:gnt-instance');
    world.pacemaker({ nodes: gone('h3'), fencings: [{ target: 'h3' }], quorum: false });
    const before = world.calls('ss').length;
    await world.run('ganeti-node', 'monitor');
    assert.deepEqual(luxid.cancelled, []);
    assert.equal(world.calls('ss').length, before);
  });

  inWorld('no job is cancelled if the node answers again', {}, async (world) => {
    const luxid = await stuckBehind(world, 'waiting', 'gnt:client:gnt-instance');
    world.confdNow('h3', { silent: false });
    const run = await world.run('ganeti-node', 'monitor');
    assert.deepEqual(luxid.cancelled, []);
    assert.match(run.stderr, /GNH346 Job 2 /);
  });

  inWorld('a waiting lock owner is not cancelled if our agents submitted it', {}, async (world) => {
    const luxid = await stuckBehind(world, 'waiting', 'ocf:ganeti:ganeti-node');
    const run = await world.run('ganeti-node', 'monitor');
    assert.deepEqual(luxid.cancelled, []);
    assert.match(run.told, /^GNH346 /);
  });
});
