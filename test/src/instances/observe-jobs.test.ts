// Tests how a snapshot of the instances takes unfinished and finished jobs into account.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { writeGuestLastSeenTimes } from '../../../src/instances/last-seen.ts';
import type { ObserveInstancesRequest } from '../../../src/instances/observe.ts';
import {
  BYSTANDER,
  FENCED,
  JOB_SERIAL_FILE,
  membershipWith,
  opcode,
  PAUSED,
  RECEIVING,
  RUNNING,
  type ScriptedCluster,
  SHARED,
  scriptedCluster,
} from './scripted-cluster.ts';

const H3_FENCED = { membership: membershipWith({ h3: FENCED }) };
const FORGOTTEN_STOP = opcode('INSTANCE_SHUTDOWN', { no_remember: true });
const MIGRATION = opcode('INSTANCE_MIGRATE', { target_node: 'h2' });
const LIVE_EXPORT = opcode('BACKUP_EXPORT', { shutdown: false });

async function withoutGuest(): Promise<ScriptedCluster> {
  const cluster = await scriptedCluster();
  cluster.sim.command('kill-guest web');
  return cluster;
}

async function observeKind(
  cluster: ScriptedCluster,
  request: Partial<ObserveInstancesRequest> = {},
): Promise<string> {
  return (await cluster.observeWeb(request)).state.kind;
}

it('the finished jobs are not read for guests that run, are stopped, or have died with their node', async () => {
  const cluster = await scriptedCluster({
    instances: [BYSTANDER, SHARED, { ...BYSTANDER, name: 'old', admin: 'down' }],
  });
  cluster.silence('h3');
  cluster.addJob(MIGRATION, 'waiting');

  const { instances } = await cluster.observe(H3_FENCED);
  const kinds = ['db', 'web', 'old'].map((name) => instances.get(name)?.state.kind);
  assert.deepEqual(kinds, ['running', 'down', 'stopped']);
  assert.doesNotMatch(cluster.jobQueries.join(), /success/);
});

it('the processes of an instance are collected from all nodes', async () => {
  const cluster = await scriptedCluster();
  cluster.setProcess('h2', RUNNING);
  assert.partialDeepStrictEqual((await cluster.observeWeb()).state, { kind: 'twice', nodes: ['h2', 'h3'] });
});

it('a job that runs and ends while the nodes are asked counts as unfinished, unlike the jobs before it', async () => {
  const cluster = await withoutGuest();
  for (let count = 0; count < 10; count++) cluster.addJob(opcode('INSTANCE_STARTUP'), 'success');
  cluster.before.set('h3 instance_list', () => cluster.addJob(opcode('INSTANCE_SHUTDOWN'), 'success'));

  const { jobs, instances } = await cluster.observe();
  assert.deepEqual(
    jobs.map(({ id, status }) => [id, status]),
    [[11, 'unfinished']],
  );
  assert.equal(instances.get('web')?.state.kind, 'busy');
  assert.ok(cluster.jobQueries.includes('["|",["==","id",11]]'));
});

it("luxid's serial file counts only if it holds nothing but a number", async () => {
  const cluster = await scriptedCluster();
  for (const [text, job] of [
    ['12', 12],
    ['12\n', 12],
    ['x12', undefined],
    ['12x', undefined],
    ['', undefined],
  ] as const) {
    cluster.disk.put(JOB_SERIAL_FILE, text);
    assert.equal((await cluster.observe()).lastSeen?.get('web')?.job, job, text);
  }
});

it('the short names in a job are expanded, and an unknown target stays open', async () => {
  const cluster = await scriptedCluster({ domain: 'lab.test' });
  cluster.addJob(MIGRATION, 'running');
  cluster.addJob(opcode('INSTANCE_MIGRATE', { instance_name: 'gone', target_node: 'h9' }), 'running');

  const { jobs } = await cluster.observe();
  assert.deepEqual(
    jobs.map(({ instances, target }) => [...instances, target]),
    [
      ['web.lab.test', 'h2.lab.test'],
      ['gone', undefined],
    ],
  );
});

it('a waiting job explains a missing guest only once it begins, even while the nodes are asked', async () => {
  const cluster = await withoutGuest();
  const job = cluster.addJob(opcode('INSTANCE_FAILOVER'), 'waiting');
  assert.equal(await observeKind(cluster), 'down');

  cluster.before.set('h3 instance_list', () =>
    Object.assign(job, { status: 'running', opstatus: ['running'] }),
  );
  assert.equal(await observeKind(cluster), 'busy');
});

it('even a waiting job keeps the processes of a migration from being cleaned up', async () => {
  const cluster = await scriptedCluster();
  cluster.setProcess('h2', RECEIVING);
  cluster.addJob(MIGRATION, 'waiting');
  assert.equal(await observeKind(cluster), 'busy');
});

it('a change of tags, a live export and a resync do not explain a missing guest', async () => {
  const cluster = await withoutGuest();
  cluster.addJob({ OP_ID: 'OP_TAGS_SET', kind: 'instance', name: 'web' }, 'running');
  cluster.addJob(LIVE_EXPORT, 'running');
  cluster.addJob(opcode('INSTANCE_REPLACE_DISKS'), 'running', {
    log: 'Waiting for instance web to sync disks',
  });
  assert.equal(await observeKind(cluster), 'down');
});

it('a guest that was stopped with --no-remember has not crashed, although its disks are active', async () => {
  const cluster = await scriptedCluster();
  cluster.addJob(FORGOTTEN_STOP, 'success');
  cluster.setProcess('h3', PAUSED);
  assert.equal(await observeKind(cluster), 'paused');

  cluster.reply('h3 instance_list', []);
  cluster.fail('h3 report-guests');
  assert.deepEqual((await cluster.observeWeb()).state, { kind: 'user-down', job: 1 });
});

it('a stopped guest with inactive disks stays stopped when its node dies', async () => {
  const cluster = await withoutGuest();
  cluster.silence('h3');
  cluster.addJob(FORGOTTEN_STOP, 'success');
  cluster.setConfigField('disks_active', false);
  assert.equal(await observeKind(cluster, H3_FENCED), 'user-down');
});

it('a stopped guest whose export has activated its disks is not down when its node dies', async () => {
  const cluster = await withoutGuest();
  cluster.silence('h3');
  cluster.addJob(FORGOTTEN_STOP, 'success');
  cluster.addJob(LIVE_EXPORT, 'running');
  cluster.addJob(MIGRATION, 'waiting');
  assert.equal(await observeKind(cluster, H3_FENCED), 'busy');
});

it('a clean exit of QEMU counts as a power-off only if no job has deactivated the disks', async () => {
  const cluster = await scriptedCluster();
  cluster.sim.command('power-button web');
  assert.deepEqual((await cluster.observeWeb()).state, { kind: 'down', orderlyEnd: 'power-off' });

  cluster.setConfigField('disks_active', false);
  assert.deepEqual((await cluster.observeWeb()).state, { kind: 'down' });
});

it('the guest of a dead node may run on the silent target of a failed migration', async () => {
  const cluster = await scriptedCluster();
  cluster.silence('h2', 'h3');
  assert.equal(await observeKind(cluster, H3_FENCED), 'down');

  cluster.addJob(MIGRATION, 'error');
  assert.partialDeepStrictEqual(await cluster.observeWeb(H3_FENCED), {
    state: { kind: 'unknown' },
    unseenOn: ['h2'],
    mayRunOnSilentNode: true,
  });
});

it('an unfinished migration counts as failed once it has lost its process', async () => {
  const cluster = await withoutGuest();
  cluster.silence('h2');
  cluster.addJob(MIGRATION, 'success');
  cluster.orphanJob(1);
  cluster.addJob(MIGRATION, 'running');
  assert.deepEqual((await cluster.observeWeb()).unseenOn, []);

  cluster.orphanJob(2);
  assert.deepEqual((await cluster.observeWeb()).unseenOn, ['h2']);
});

it('once a guest was seen at home, its failed migration matters only if it would die with the master', async () => {
  const cluster = await scriptedCluster();
  cluster.silence('h2');
  const listAtRisk = async () => {
    const { instances } = await cluster.observe();
    return ['db', 'web'].filter((name) => instances.get(name)?.mayRunOnSilentNode);
  };
  assert.deepEqual(await listAtRisk(), []);

  for (const name of ['db', 'web']) cluster.addJob({ ...MIGRATION, instance_name: name }, 'error');
  assert.deepEqual(await listAtRisk(), ['db']);

  await cluster.withSnapshot(({ lastSeen = new Map() }, env) => writeGuestLastSeenTimes(env, lastSeen));
  cluster.sim.command('kill-guest web');
  assert.equal(await observeKind(cluster), 'down');

  cluster.hideConfig();
  assert.equal(await observeKind(cluster), 'unknown');
});
