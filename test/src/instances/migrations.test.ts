// Tests the orders with which the master cleans up after a migration without a job.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { MigrationCleanupPlan } from '../../../src/instances/facts.ts';
import {
  abortMigrationsToDeadNodes,
  killLeftoverProcesses,
  resumeGuestsPausedByMigration,
} from '../../../src/instances/migrations.ts';
import { MIGRATION_PORT } from '../../simulator/ganeti/config-file.ts';
import { permissionContextWith } from '../permissions/contexts.ts';
import {
  FENCED,
  LOST,
  membershipWith,
  opcode,
  PAUSED,
  RECEIVING,
  RUNNING,
  type ScriptedCluster,
  SENDING,
  SENT,
  scriptedCluster,
  submittedBy,
} from './scripted-cluster.ts';

const ALLOWED = permissionContextWith();
const FORBIDDEN = permissionContextWith({ 'no-quorum': 'there is no quorum' });
const CHANGES = /migration|shutdown|close-transfers|wake-guest/;
const ADOPTION = { adopt: 'h2', kill: ['h3'] };

async function sendingToSilentNode(): Promise<ScriptedCluster> {
  const cluster = await scriptedCluster();
  cluster.setProcess('h3', SENDING);
  cluster.silence('h2');
  cluster.replyFromHook('h3 close-transfers', { kind: 'ended', count: 1 });
  return cluster;
}

function endTransfers(
  cluster: ScriptedCluster,
  permissionContext = ALLOWED,
  membership = membershipWith({ h2: FENCED }),
) {
  const selected = ['db', 'web', 'gone'].map((name) => ({ name }));
  return cluster.withSnapshot(
    (snapshot) => abortMigrationsToDeadNodes(snapshot, selected, permissionContext),
    {
      membership,
    },
  );
}

async function withFrozenGuest(offline: string[] = []): Promise<ScriptedCluster> {
  const cluster = await scriptedCluster({ offline });
  cluster.setProcess('h3', PAUSED);
  cluster.addJob(opcode('INSTANCE_MIGRATE', submittedBy('gnt-ha')), 'success');
  return cluster;
}

function wake(cluster: ScriptedCluster, permissionContext = ALLOWED) {
  return cluster.withSnapshot((snapshot) => resumeGuestsPausedByMigration(snapshot, permissionContext));
}

async function withArrivedGuest(): Promise<ScriptedCluster> {
  const cluster = await scriptedCluster();
  cluster.setProcess('h2', RUNNING);
  cluster.setProcess('h3', SENT);
  return cluster;
}

function cleanUp(
  cluster: ScriptedCluster,
  plan: MigrationCleanupPlan,
  name = 'web',
  permissionContext = ALLOWED,
) {
  return cluster.withAccess((access, { instances }) =>
    killLeftoverProcesses(access, permissionContext, name, instances.get('web')?.guests ?? [], plan),
  );
}

function assertNothingTried(cluster: ScriptedCluster): void {
  assert.deepEqual([cluster.listCalls(CHANGES), cluster.logged], [[], []]);
}

it('a sending node is told to close only its transfers to dead nodes', async () => {
  const cluster = await sendingToSilentNode();
  const events = await endTransfers(cluster);
  assert.deepEqual(
    events.map(({ did }) => did),
    ['transfer-ended'],
  );
  assert.deepEqual(cluster.listCalls(CHANGES), ['h3 close-transfers']);
  assert.deepEqual(cluster.findCall('h3 close-transfers')?.request, {
    kind: 'close-transfers',
    addresses: [cluster.sim.host('h2').address],
    port: MIGRATION_PORT,
  });
});

it('a transfer goes on without permission, without a dead node, or with a living target', async () => {
  const cluster = await sendingToSilentNode();
  assert.deepEqual(await endTransfers(cluster, FORBIDDEN), []);
  assertNothingTried(cluster);

  await endTransfers(cluster, ALLOWED, membershipWith({ h2: LOST }));
  assertNothingTried(cluster);

  cluster.setProcess('h1', SENDING);
  cluster.setProcess('h3', RECEIVING);
  await endTransfers(cluster);
  assertNothingTried(cluster);
});

it('no connection is closed if the migration port is unknown', async () => {
  const cluster = await sendingToSilentNode();
  cluster.setConfigField('migration_port', undefined);
  await endTransfers(cluster);
  assertNothingTried(cluster);

  cluster.renameInConfig('web');
  await endTransfers(cluster);
  assertNothingTried(cluster);
});

it('a transfer that was not closed gives no event, and a failure gives a warning', async () => {
  const cluster = await sendingToSilentNode();
  cluster.replyFromHook('h3 close-transfers', { kind: 'ended', count: 0 });
  assert.deepEqual([await endTransfers(cluster), cluster.logged], [[], []]);

  cluster.fail('h3 close-transfers');
  assert.deepEqual(await endTransfers(cluster), []);
  assert.match(cluster.logged.join(), /^GNH431 web: .*no luck$/);
});

it('a frozen guest counts as woken only if QEMU runs it afterwards', async () => {
  const cluster = await withFrozenGuest();
  assert.deepEqual(
    (await wake(cluster)).map(({ did }) => did),
    ['woken'],
  );

  cluster.replyFromHook('h3 wake-guest', { isRunning: false });
  assert.deepEqual(await wake(cluster), []);
  assert.match(cluster.logged.join(), /^GNH433 web: .*QEMU does not run it$/);

  cluster.fail('h3 wake-guest');
  assert.deepEqual(await wake(cluster), []);
  assert.match(cluster.logged.join(), /no luck$/);
});

it("no guest is woken without permission, after somebody else's migration, or on an offline node", async () => {
  const cluster = await withFrozenGuest();
  assert.deepEqual(await wake(cluster, FORBIDDEN), []);
  assertNothingTried(cluster);

  cluster.addJob(opcode('INSTANCE_MIGRATE'), 'success');
  await wake(cluster);
  assertNothingTried(cluster);

  const offline = await withFrozenGuest(['h3']);
  await wake(offline);
  assertNothingTried(offline);
});

it('the target gets the runtime file before the source is killed, which happens even if that fails', async () => {
  const cluster = await withArrivedGuest();
  const text = 'its leftover process on h3 was ended, with the status postmigrate';
  const done = {
    events: [{ event: 'instance', instance: 'web', did: 'leftover-ended', text }],
    isDone: true,
  };
  assert.deepEqual([await cleanUp(cluster, ADOPTION), cluster.logged], [done, []]);
  assert.deepEqual(cluster.listCalls(CHANGES), [
    'h3 migration_info',
    'h2 instance_finalize_migration_dst',
    'h3 instance_shutdown',
  ]);

  cluster.fail('h3 migration_info');
  assert.deepEqual(await cleanUp(cluster, ADOPTION), done);
  assert.match(cluster.logged.join(), /h2 did not get its runtime file/);
});

it('no runtime file is copied without an adoption, or if the source has none', async () => {
  const cluster = await withArrivedGuest();
  await cleanUp(cluster, { ...ADOPTION, adopt: undefined });
  assert.deepEqual([cluster.listCalls(CHANGES), cluster.logged], [['h3 instance_shutdown'], []]);

  cluster.setProcess('h3', { ...SENT, hasRuntime: false });
  await cleanUp(cluster, ADOPTION);
  assert.deepEqual(cluster.listCalls(CHANGES), ['h3 instance_shutdown']);
});

it('a cleanup stops at the first process that survives', async () => {
  const cluster = await withArrivedGuest();
  cluster.fail('h2 instance_shutdown');
  assert.deepEqual(await cleanUp(cluster, { adopt: undefined, kill: ['h2', 'h3'] }), {
    events: [],
    isDone: false,
  });
  assert.deepEqual(cluster.listCalls(CHANGES), ['h2 instance_shutdown']);
  assert.match(cluster.logged.join(), /on h2 was not ended/);
});

it('a cleanup changes nothing without permission, or for an unknown instance or node', async () => {
  const cluster = await withArrivedGuest();
  const cases = [
    [ADOPTION, 'web', FORBIDDEN],
    [ADOPTION, 'gone', ALLOWED],
    [{ adopt: 'h9', kill: ['h9'] }, 'web', ALLOWED],
  ] as const;
  for (const [plan, name, permissionContext] of cases) {
    const { isDone } = await cleanUp(cluster, plan, name, permissionContext);
    assert.deepEqual([isDone, cluster.listCalls(CHANGES)], [false, []]);
  }
});
