// Offline jobs that do not run. For example, a job that hangs on the dead node owns the lock.

import assert from 'node:assert/strict';
import { describe } from 'node:test';
import { inWorld } from './in-world.ts';
import type { LuxidJob, LuxidServer } from './luxid-server.ts';
import { until } from './wait-until.ts';
import {
  agePast,
  eventLog,
  fence,
  gone,
  monitor,
  offlined,
  onMaster,
  setOverrides,
  submitOfflineJob,
  watchingMaster,
} from './watching-master.ts';
import type { World } from './world.ts';

const ADMINISTRATOR = 'gnt:client:gnt-instance';

/** Job 1 owns the lock of h3 when h3 dies. Job 2 is to mark h3 offline, and has waited for this lock for 31 s. */
async function blockedBy(
  world: World,
  status: LuxidJob['status'],
  source = ADMINISTRATOR,
): Promise<LuxidServer> {
  const luxid = await watchingMaster(world);
  const reason = [[source, 'why', 1]];
  luxid.jobs.push({ id: 1, status, ops: [{ OP_ID: 'OP_TEST_DELAY', reason }], results: [] });
  luxid.locks.push({ name: 'node/4837a0b6', owner: ['1'], pending: [['exclusive', ['2']]] });
  await submitOfflineJob(world, luxid);
  agePast(world, 31_000);
  return luxid;
}

/** A job filter, as `gnt-filter add` creates it. */
const FILTER = {
  uuid: '25e623a0-db73',
  priority: 1,
  watermark: 0,
  action: 'PAUSE',
  predicates: [['opcode', ['==', 'OP_ID', 'OP_NODE_SET_PARAMS']]],
  reason_trail: [['gnt:user', 'no changes tonight', 1]],
};

describe('an offline job that luxid does not start', { concurrency: 3 }, () => {
  /** Job 1 is to mark h3 offline, and has been in the queue for 31 s. */
  async function queued(world: World): Promise<LuxidServer> {
    const luxid = await watchingMaster(world);
    await submitOfflineJob(world, luxid);
    agePast(world, 31_000);
    return luxid;
  }

  inWorld('is reported with the jobs that take all slots, and a remedy', {}, async (world) => {
    const luxid = await queued(world);
    luxid.slots = 3;
    const ops = [{ OP_ID: 'OP_TEST_DELAY' }];
    for (const id of [2, 3, 4]) {
      luxid.jobs.push({ id, status: id === 2 ? 'running' : 'waiting', ops, results: [] });
    }
    luxid.locks.push({
      name: 'node/uuid-of-h3.lab.test',
      owner: ['2'],
      pending: [['exclusive', ['3']]],
    });
    const run = await monitor(world);
    assert.match(run.reported, /^GNH348 All 3 job slots are taken.* Run: gnt-job cancel 3$/);
    assert.match(
      run.stderr,
      /job 2 \(TEST_DELAY.*, running\), job 3 .*; of these 2, 3 wait for h3\.lab\.test\./,
    );
    assert.deepEqual(luxid.cancelled, [], 'only an administrator cancels these jobs');
  });

  inWorld('is reported with the job filter that pauses it', {}, async (world) => {
    const luxid = await queued(world);
    const others = [['opcode', ['==', 'OP_ID', 'OP_INSTANCE_STARTUP']]];
    const unclear = [['reason', ['=~', 'reason', 'maintenance']]];
    for (const predicates of [others, unclear]) {
      luxid.filters.push({ ...FILTER, uuid: 'of-others', priority: 0, predicates });
    }
    luxid.filters.push(FILTER);
    const run = await monitor(world);
    assert.match(run.reported, /^GNH349 A job filter \("no changes.* gnt-filter delete 25e623a0-db73$/);
  });

  inWorld('is reported with the job filter that rejected it, also by the next monitor', {}, async (world) => {
    const luxid = await queued(world);
    luxid.filters.push({ ...FILTER, action: 'REJECT' });
    for (const job of luxid.jobs) job.status = 'canceled';
    for (const _ of [1, 2]) {
      const run = await monitor(world);
      assert.match(run.reported, /^GNH349 A job filter .*gnt-filter delete 25e623a0-db73$/);
    }
    assert.deepEqual(offlined(luxid), ['h3.lab.test']);
  });

  inWorld('is reported even if no cause is known', {}, async (world) => {
    const luxid = await queued(world);
    luxid.filters.push({ ...FILTER, uuid: 'first', priority: 0, action: 'ACCEPT' }, FILTER);
    const run = await monitor(world);
    assert.match(run.stderr, /GNH307 Job 1 .*it is still in the job queue/);
  });
});

describe('an offline job that waits for the lock of another job', { concurrency: 3 }, () => {
  inWorld('makes this host close its connections to the fenced node, and no others', {}, async (world) => {
    world.behave('ss', 'prints-answer');
    world.put('/answers/ss', 'ESTAB 0 0 192.0.2.11:50932 192.0.2.13:1811\n');
    await blockedBy(world, 'running');
    await monitor(world);
    const [first, ...laterCalls] = world.calls('ss').map(({ args }) => args.join(' '));
    assert.equal(first, `--kill --tcp --numeric --no-header dst ${world.address('h3')} dport = 1811`);
    assert.ok(laterCalls.length > 0 && laterCalls.every((args) => args === first), laterCalls.join('\n'));
    assert.match(eventLog(world), /"event":"connections-closed","nodes":\["h3\.lab\.test"\]/);
  });

  const FORBIDDEN: readonly [string, (world: World) => void, RegExp?][] = [
    [
      'during a pause',
      (world) => setOverrides(world, { 'ganeti-ha-pause-1a2b3c': 'cabling' }),
      /GNH346 Job 2 /,
    ],
    ['if the node answers again', (world) => world.confdNow('h3', { unresponsive: false }), /GNH346 Job 2 /],
    [
      'without quorum',
      (world) => world.pacemaker({ nodes: gone('h3'), fencings: [{ target: 'h3' }], quorum: false }),
    ],
  ];
  for (const [occasion, change, logged] of FORBIDDEN) {
    inWorld(`no job is cancelled and no connection is closed ${occasion}`, {}, async (world) => {
      const luxid = await blockedBy(world, 'waiting');
      const callsBefore = world.calls('ss').length;
      change(world);
      const run = await monitor(world);
      assert.deepEqual([luxid.cancelled, world.calls('ss').length], [[], callsBefore]);
      if (logged !== undefined) assert.match(run.stderr, logged);
    });
  }

  inWorld('is only reported if luxid accepts the next job slowly', { size: 5 }, async (world) => {
    const luxid = await blockedBy(world, 'waiting');
    const callsBefore = world.calls('ss').length;
    fence(world, 'h3', 'h4');
    luxid.submitDelayMs = 3_200;
    const run = await monitor(world);
    assert.deepEqual(offlined(luxid), ['h3.lab.test', 'h4.lab.test']);
    assert.match(run.reported, /^GNH346 Job 2 /);
    assert.deepEqual(luxid.cancelled, []);
    const ended = JSON.stringify(world.calls('ss').slice(callsBefore));
    assert.ok(!ended.includes(world.address('h3')), ended);
  });

  inWorld('is not reported if it ends during a slow submission', { size: 5 }, async (world) => {
    const luxid = await blockedBy(world, 'running');
    fence(world, 'h3', 'h4');
    luxid.submitDelayMs = 3_200;
    const running = monitor(world);
    await until(() => offlined(luxid).length === 2, 'the second offline job');
    const job = luxid.jobs.find(({ id }) => id === 2);
    assert.ok(job !== undefined);
    job.status = 'success';
    assert.doesNotMatch((await running).stderr, /GNH346|GNH307/);
  });

  inWorld('no job is cancelled if luxid answers slowly', {}, async (world) => {
    const luxid = await blockedBy(world, 'waiting');
    luxid.delayMs = 3_100;
    const run = await monitor(world, { meta: { timeout: '60000' } });
    assert.deepEqual(luxid.cancelled, []);
    assert.match(run.reported, /^GNH346 Job 2 /);
  });

  inWorld('is reported if luxid does not answer the query for locks', {}, async (world) => {
    const luxid = await blockedBy(world, 'waiting');
    luxid.wconfd = 'no-reply';
    const run = await monitor(world);
    assert.match(run.reported, /^GNH307 Job 2 .*GNH302/);
    assert.match(run.stderr, /GNH302 .* did not answer Query .*; not all jobs were checked/);
  });

  inWorld('is reported if luxid does not answer the request to cancel the lock owner', {}, async (world) => {
    const luxid = await blockedBy(world, 'waiting');
    luxid.swallows = 'CancelJob';
    const run = await monitor(world);
    assert.match(run.stderr, /GNH307 Job 2 .*could not be found or cancelled \(.* did not answer CancelJob/);
  });

  onMaster('the lock owner is cancelled once if two jobs wait for it', { size: 5 }, async (world, luxid) => {
    const reason = [['gnt:client:gnt-instance', 'why', 1]];
    luxid.jobs.push({ id: 1, status: 'waiting', ops: [{ OP_ID: 'OP_TEST_DELAY', reason }], results: [] });
    luxid.locks.push({ name: 'cluster/BGL', owner: ['1'], pending: [['exclusive', ['2', '3']]] });
    fence(world, 'h3', 'h4');
    await monitor(world);
    assert.deepEqual(offlined(luxid), ['h3.lab.test', 'h4.lab.test']);
    agePast(world, 31_000);
    const run = await monitor(world);
    assert.deepEqual(luxid.cancelled, [1]);
    assert.doesNotMatch(run.stderr, /GNH346/);
  });

  inWorld('a waiting lock owner is not cancelled if our agents submitted it', {}, async (world) => {
    const luxid = await blockedBy(world, 'waiting', 'ocf:ganeti:ganeti-node');
    const run = await monitor(world);
    assert.deepEqual(luxid.cancelled, []);
    assert.match(run.reported, /^GNH346 /);
  });
});
