// Tests which jobs and orders follow from a snapshot of the instances, and when.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { type ReconcileRequest, reconcileInstances } from '../../../src/instances/reconcile.ts';
import { formatReconcileReasonSource } from '../../../src/instances/rules/reconnect.ts';
import type { InstanceEvent } from '../../../src/state/event-log.ts';
import { toVolumeName } from '../../simulator/ganeti/config-file.ts';
import { permissionContextWith } from '../permissions/contexts.ts';
import {
  BYSTANDER,
  FENCED,
  MIRRORED,
  membershipWith,
  opcode,
  PAUSED,
  RECEIVING,
  RUNNING,
  type ScriptedCluster,
  SENDING,
  SENT,
  SHARED,
  scriptedCluster,
  submittedBy,
} from './scripted-cluster.ts';

const IDLE = { did: [], isBusy: false };
const WAITING = { did: [], isBusy: true };
const RECONNECTED = { did: ['reconnect'], isBusy: true };
const SUSPENDED = { repairable: new Set<string>() };
const DURING_PAUSE = { permissionContext: permissionContextWith({ pause: 'paused' }) };
const RECONNECTION = opcode('INSTANCE_ACTIVATE_DISKS', submittedBy(formatReconcileReasonSource('reconnect')));

/** Takes a snapshot, calls `meanwhile`, and reconciles all instances. */
function reconcile(cluster: ScriptedCluster, given: Partial<ReconcileRequest> = {}, meanwhile = () => {}) {
  return cluster.withSnapshot(async (snapshot, env, call) => {
    meanwhile();
    const events: InstanceEvent[] = [];
    const { instances } = snapshot.cluster;
    const isBusy = await reconcileInstances(call, snapshot, {
      env,
      instances,
      membership: membershipWith(),
      permissionContext: permissionContextWith(),
      repairable: new Set(instances.map(({ name }) => name)),
      log: (logged) => events.push(...logged),
      ...given,
    });
    return { did: events.map(({ did }) => did), isBusy };
  }, given);
}

async function withBrokenMirror(
  description: Parameters<typeof scriptedCluster>[0] = {},
): Promise<ScriptedCluster> {
  const cluster = await scriptedCluster({ instances: [MIRRORED, BYSTANDER], ...description });
  cluster.setMirrors('h3', ['cs:StandAlone ro:Primary/Unknown ds:UpToDate/DUnknown']);
  cluster.setMirrors('h2', ['cs:WFConnection ro:Secondary/Unknown ds:UpToDate/DUnknown']);
  return cluster;
}

async function withMigration(
  source: object,
  target: object,
  instance: typeof SHARED | typeof MIRRORED = SHARED,
): Promise<ScriptedCluster> {
  const cluster = await scriptedCluster({ instances: [instance, BYSTANDER] });
  cluster.setProcess('h3', source);
  cluster.setProcess('h2', target);
  return cluster;
}

it('healthy instances need no job, and no query of earlier jobs', async () => {
  const cluster = await scriptedCluster({ instances: [MIRRORED, BYSTANDER] });
  assert.deepEqual(await reconcile(cluster), IDLE);
  assert.equal(cluster.jobQueries.length, 1);
});

it('nothing is done without config.data', async () => {
  const cluster = await withBrokenMirror();
  cluster.hideConfig();
  assert.deepEqual(await reconcile(cluster), IDLE);
});

it('the next pass comes soon after a guest was woken, or a job has lost its process', async () => {
  const cluster = await scriptedCluster();
  cluster.setProcess('h3', PAUSED);
  cluster.addJob(opcode('INSTANCE_MIGRATE', submittedBy('gnt-ha')), 'success');
  assert.deepEqual(await reconcile(cluster), { did: ['woken'], isBusy: true });

  cluster.addJob(opcode('INSTANCE_REBOOT'), 'running');
  cluster.orphanJob(2);
  assert.deepEqual(await reconcile(cluster), WAITING);
});

it('a transfer to a dead node is ended, unless a tag suspends the repairs', async () => {
  const cluster = await withMigration(SENDING, RECEIVING);
  cluster.silence('h2');
  cluster.replyFromHook('h3 close-transfers', { kind: 'ended', count: 1 });
  const membership = membershipWith({ h2: FENCED });
  assert.deepEqual(await reconcile(cluster, { membership, ...SUSPENDED }), IDLE);
  assert.deepEqual((await reconcile(cluster, { membership })).did, ['transfer-ended']);
});

it('a broken mirror is reconnected, but not during a suspension, a pause or another job', async () => {
  const cluster = await withBrokenMirror();
  assert.deepEqual(await reconcile(cluster), RECONNECTED);
  assert.partialDeepStrictEqual(cluster.submitted, [opcode('INSTANCE_ACTIVATE_DISKS')]);
  assert.match(
    JSON.stringify(cluster.submitted),
    /gnt-ha:instances:reconnect.*its mirror to h2 is reconnected/,
  );
  assert.deepEqual(cluster.listCalls(/h3 instance_list/), ['h3 instance_list']);

  assert.deepEqual(await reconcile(cluster, SUSPENDED), IDLE);
  assert.deepEqual(await reconcile(cluster, DURING_PAUSE), IDLE);

  cluster.addJob(opcode('INSTANCE_MIGRATE'), 'running');
  assert.deepEqual(await reconcile(cluster), IDLE);
});

it('a mirror is not connected to an offline node, even if that node answers', async () => {
  const cluster = await withBrokenMirror({ offline: ['h2'] });
  cluster.reply('h2 instance_list', []);
  assert.deepEqual(await reconcile(cluster), IDLE);
});

it('the disks of a running guest are activated if Ganeti has marked them inactive', async () => {
  const cluster = await scriptedCluster({ instances: [MIRRORED] });
  cluster.setConfigField('disks_active', false);
  assert.deepEqual(await reconcile(cluster), RECONNECTED);
});

it("an outdated primary copy is activated only if DRBD's handler is known to guard it", async () => {
  for (const hasHandler of [false, true]) {
    const cluster = await withBrokenMirror({ drbd_handler: hasHandler });
    cluster.sim.command('kill-guest web');
    cluster.setMirrors('h3', ['cs:StandAlone ro:Secondary/Unknown ds:Outdated/DUnknown']);
    assert.deepEqual(await reconcile(cluster), hasHandler ? RECONNECTED : IDLE);

    cluster.sim.command('hang-cibadmin h1');
    assert.deepEqual(await reconcile(cluster), IDLE);
  }
});

it('a mirror that a failed migration has broken gets a cleanup', async () => {
  const cluster = await withBrokenMirror();
  cluster.addJob(opcode('INSTANCE_MIGRATE'), 'error');
  assert.deepEqual((await reconcile(cluster)).did, ['cleanup']);
  assert.match(JSON.stringify(cluster.submitted), /it stays on h3/);
});

it('only our own reconnections since the break of the mirror delay the next one', async () => {
  const cluster = await withBrokenMirror();
  const connectedMs = cluster.nowMs - 1_000;
  const memory = { format: 2, ahead: { [toVolumeName('web')]: connectedMs } };
  cluster.setMirrors('h3', ['cs:StandAlone ro:Primary/Unknown ds:UpToDate/DUnknown'], memory);
  cluster.addJob(opcode('INSTANCE_ACTIVATE_DISKS'), 'success');
  cluster.addJob(RECONNECTION, 'success', { atMs: connectedMs - 1 });
  assert.deepEqual(await reconcile(cluster), RECONNECTED);

  cluster.addJob(RECONNECTION, 'success', { atMs: connectedMs });
  assert.deepEqual(await reconcile(cluster), WAITING);

  for (const status of ['success', 'error']) cluster.addJob(RECONNECTION, status);
  assert.deepEqual(await reconcile(cluster), IDLE);

  cluster.sim.command('user-shutdown db');
  assert.deepEqual(await reconcile(cluster), { did: ['user-down'], isBusy: true });
});

it('jobs wait for a fencing only during its first seconds', async () => {
  const cluster = await withBrokenMirror();
  const fencing = { membership: membershipWith({ h1: 'lost fencing-under-way' }) };
  assert.deepEqual(await reconcile(cluster, fencing), RECONNECTED);

  cluster.disk.put('/var/lib/corosync/ringid_1', '');
  assert.deepEqual(await reconcile(cluster, fencing), WAITING);
  assert.deepEqual(await reconcile(cluster), RECONNECTED);
});

it('a shutdown from inside is recorded even during a pause, but not in observe mode or if a job caused it', async () => {
  const cluster = await scriptedCluster();
  cluster.sim.command('user-shutdown web');
  assert.deepEqual((await reconcile(cluster, DURING_PAUSE)).did, ['user-down']);
  assert.partialDeepStrictEqual(cluster.submitted, [
    opcode('INSTANCE_SHUTDOWN', { admin_state_source: 'user' }),
  ]);
  assert.match(JSON.stringify(cluster.submitted), /its user has shut it down/);
  assert.doesNotMatch(cluster.jobQueries.join(), /ACTIVATE_DISKS/);

  assert.deepEqual(
    await reconcile(cluster, { permissionContext: permissionContextWith({ 'observe-only': 'on' }) }),
    IDLE,
  );

  cluster.addJob(opcode('INSTANCE_SHUTDOWN', { no_remember: true }), 'success');
  assert.deepEqual(await reconcile(cluster), IDLE);
});

it('one pass submits at most 100 jobs', async () => {
  const cluster = await withBrokenMirror({ instances: [MIRRORED] });
  const [web] = (await cluster.observe()).cluster.instances;
  await reconcile(cluster, { instances: Array(101).fill(web) });
  assert.equal(cluster.submitted.length, 100);
});

it('a job that is refused gives a warning instead of an event', async () => {
  const cluster = await withBrokenMirror();
  const permissionContext = permissionContextWith({}, { observedMs: -3_600_000 });
  assert.deepEqual(await reconcile(cluster, { permissionContext }), WAITING);
  assert.match(cluster.logged.join(), /^GNH406 web: .*too old$/);
});

it('a guest that has arrived is adopted, and the job names its node unless that is the secondary', async () => {
  for (const [instance, target] of [
    [SHARED, 'h2'],
    [MIRRORED, undefined],
  ] as const) {
    const cluster = await withMigration(SENT, RUNNING, instance);
    assert.deepEqual(await reconcile(cluster), { did: ['leftover-ended', 'cleanup'], isBusy: true });
    assert.deepEqual(cluster.listCalls(/shutdown/), ['h3 instance_shutdown']);
    assert.deepEqual(
      cluster.submitted.map((op) => [op.cleanup, op.target_node]),
      [[true, target]],
    );
  }
});

it('an interrupted migration and the jobs of other instances are handled in the same pass', async () => {
  const cluster = await withMigration(RUNNING, RECEIVING);
  cluster.sim.command('user-shutdown db');
  assert.deepEqual((await reconcile(cluster)).did, ['user-down', 'leftover-ended']);
});

it("without an adoption, Ganeti's cleanup runs only for a mirror that has a guest and both nodes", async () => {
  const cluster = await withMigration(SENT, RECEIVING, MIRRORED);
  assert.deepEqual((await reconcile(cluster)).did, ['leftover-ended', 'leftover-ended']);

  cluster.setProcess('h3', RUNNING);
  assert.deepEqual((await reconcile(cluster)).did, ['leftover-ended', 'cleanup']);

  cluster.silence('h2');
  cluster.setProcess('h1', RECEIVING);
  assert.deepEqual((await reconcile(cluster)).did, ['leftover-ended']);
});

it("Ganeti's cleanup is not submitted while the source survives", async () => {
  const cluster = await withMigration(SENT, RUNNING);
  cluster.fail('h3 instance_shutdown');
  assert.deepEqual(await reconcile(cluster), WAITING);
});

it('nothing is killed unless a second snapshot, a second later, calls for the same cleanup', async () => {
  const changes: ((cluster: ScriptedCluster) => void)[] = [
    (cluster) => cluster.setProcess('h2', RUNNING),
    (cluster) => cluster.addJob(opcode('INSTANCE_MIGRATE'), 'running'),
    (cluster) => cluster.hideConfig(),
  ];
  for (const change of changes) {
    const cluster = await withMigration(SENT, RECEIVING);
    const changeSoon = () => cluster.sim.world.clock.after(900, () => change(cluster));
    assert.deepEqual(await reconcile(cluster, {}, changeSoon), WAITING);
  }
});

it('a cleanup waits during a suspension or a pause, and after its own job has failed', async () => {
  const cluster = await withMigration(SENT, RUNNING);
  assert.deepEqual(await reconcile(cluster, SUSPENDED), IDLE);
  assert.deepEqual(await reconcile(cluster, DURING_PAUSE), IDLE);

  const cleanup = opcode('INSTANCE_MIGRATE', submittedBy(formatReconcileReasonSource('cleanup')));
  cluster.addJob({ ...cleanup, instance_name: 'db' }, 'error');
  assert.deepEqual((await reconcile(cluster)).did, ['leftover-ended', 'cleanup']);

  cluster.addJob(cleanup, 'error');
  assert.deepEqual(await reconcile(cluster), WAITING);
});

it('nothing is done for an instance or a node that luxid has, but config.data lacks', async () => {
  for (const name of ['web', 'h3']) {
    const cluster = await withBrokenMirror();
    cluster.sim.command('kill-guest web');
    cluster.renameInConfig(name);
    assert.deepEqual(await reconcile(cluster), IDLE);
  }
});

it('nothing is done for an instance that the snapshot lacks', async () => {
  const cluster = await withBrokenMirror();
  const snapshot = await cluster.observe();
  const instances = snapshot.cluster.instances.map((instance) => ({ ...instance, name: 'gone' }));
  assert.deepEqual(await reconcile(cluster, { instances, repairable: new Set(['gone']) }), IDLE);
});
