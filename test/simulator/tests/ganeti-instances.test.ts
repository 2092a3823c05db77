// Tests what happens to instances and their data in the simulated Ganeti.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { SimGaneti } from '../ganeti/administrator.ts';
import type { GanetiOptions, InitialInstance } from '../ganeti/initial.ts';
import { describeRealInstances } from '../scenario/instance-verbs.ts';
import { type GanetiWorld, ganetiWorld } from './ganeti-world.ts';

type InstanceFields = Partial<InitialInstance> & Pick<InitialInstance, 'template' | 'primary'>;

const NAME = 'web1.lab.test';

/** Starts a cluster with four hosts and one instance. By default the instance is up. */
async function withInstance(fields: InstanceFields, options: GanetiOptions = {}): Promise<GanetiWorld> {
  const instance = { name: NAME, admin: 'up' as const, memory: 1_024, disk: 10_240, tags: [], ...fields };
  const world = await ganetiWorld(4, { ...options, instances: [instance] });
  await world.pass(1);
  return world;
}

/** Submits a job with this opcode, and waits 30 s. Returns the status of the job, or its error. */
async function job({ ganeti, pass }: GanetiWorld, opId: string, parameters: object = {}): Promise<string> {
  const jobsBefore = ganeti.jobs().length;
  ganeti.submit([{ OP_ID: `OP_INSTANCE_${opId}`, instance_name: NAME, ...parameters }]);
  await pass(30);
  const { status, opresult } = ganeti.jobs()[jobsBefore] ?? assert.fail('no job');
  return status === 'error' ? JSON.stringify(opresult[0]) : status;
}

const to = (host: string) => ({ target_node: `${host}.lab.test` });

function line(ganeti: SimGaneti): string {
  const [first = ''] = describeRealInstances(ganeti);
  return first.replace(`${NAME}: `, '');
}

async function killed(world: GanetiWorld, name: string, isMarkedOffline = true): Promise<void> {
  world.world.powerOff(world.host(name));
  if (isMarkedOffline) world.ganeti.setOffline(name, true);
  await world.pass(10);
}

describe('an instance of the simulated Ganeti', () => {
  it('does not run when it is down, or when its primary node is offline from the start', async () => {
    const world = await withInstance({ template: 'plain', primary: 'h3', admin: 'down' });
    assert.equal(line(world.ganeti), 'plain on h3, down, runs nowhere; data: h3 good');
    const away = await withInstance({ template: 'plain', primary: 'h3' }, { offline: ['h3'] });
    assert.equal(line(away.ganeti), 'plain on h3, up, runs nowhere; data: h3 good');
  });

  it('does not fail over from a failed node that is not marked offline', async () => {
    const world = await withInstance({ template: 'sharedfile', primary: 'h3' });
    await killed(world, 'h3', false);
    assert.match(await job(world, 'FAILOVER'), /Can't get data for node h3\.lab\.test: /);
    const named = await job(world, 'FAILOVER', to('h2'));
    assert.match(named, /Could not shutdown instance web1\.lab\.test on node h3\.lab\.test: /);
    assert.match(line(world.ganeti), /on h3, up, runs nowhere/);
  });

  it('runs on two nodes after a failover from a running node that was marked offline', async () => {
    const world = await withInstance({ template: 'rbd', primary: 'h3' });
    world.ganeti.setOffline('h3', true);
    await world.pass(5);
    assert.equal(await job(world, 'FAILOVER'), 'success');
    assert.match(line(world.ganeti), /runs on h1 and h3; data: shared good; DAMAGE: two guests have written/);
  });

  it('migrates live when it is up, and when it is down only if a failover is allowed', async () => {
    const world = await withInstance({ template: 'drbd', primary: 'h3', secondary: 'h2' });
    assert.equal(await job(world, 'MIGRATE'), 'success');
    assert.equal(line(world.ganeti), 'drbd on h2 h3, up, runs on h2; data: h2 good; h3 good');
    assert.equal(await job(world, 'SHUTDOWN'), 'success');
    assert.match(await job(world, 'MIGRATE'), /Can't migrate, please use failover/);
    assert.equal(await job(world, 'MIGRATE', { allow_failover: true }), 'success');
    assert.match(line(world.ganeti), /drbd on h3 h2, down, runs nowhere/);
  });

  it('with plain disks cannot fail over or migrate, but can move from a running node', async () => {
    const world = await withInstance({ template: 'plain', primary: 'h3' });
    assert.match(await job(world, 'FAILOVER'), /Instance's disk layout 'plain' does not allow failovers/);
    assert.match(await job(world, 'MIGRATE'), /Instance's disk layout 'plain' does not allow migrations/);
    assert.equal(await job(world, 'MOVE', to('h4')), 'success');
    assert.equal(line(world.ganeti), 'plain on h4, up, runs on h4; data: h4 good');
  });

  it('cannot move to a drained or offline node', async () => {
    const world = await withInstance({ template: 'plain', primary: 'h3' });
    world.ganeti.setDrained('h4', true);
    world.ganeti.setOffline('h2', true);
    await world.pass(10);
    assert.match(await job(world, 'MOVE', to('h4')), /Can't use drained node h4\.lab\.test/);
    assert.match(await job(world, 'MOVE', to('h2')), /Can't use offline node: h2\.lab\.test/);
  });

  it('that is up cannot be reinstalled on recreated disks until it is shut down', async () => {
    const world = await withInstance({ template: 'plain', primary: 'h3' });
    await killed(world, 'h3');
    assert.equal(await job(world, 'RECREATE_DISKS', { iallocator: 'hail' }), 'success');
    assert.match(await job(world, 'REINSTALL'), /is marked to be up, cannot reinstall/);
    assert.equal(line(world.ganeti), 'plain on h1, up, runs nowhere; data: h1 blank; h3 good');
    for (const opId of ['SHUTDOWN', 'REINSTALL', 'STARTUP']) assert.equal(await job(world, opId), 'success');
    assert.equal(line(world.ganeti), 'plain on h1, up, runs on h1; data: h1 good, reinstalled; h3 good');
  });

  it('that is up on a running node keeps its disks', async () => {
    const world = await withInstance({ template: 'plain', primary: 'h3' });
    world.ganeti.setDrained('h3', true);
    await world.pass(5);
    const refused = await job(world, 'RECREATE_DISKS', { iallocator: 'hail' });
    assert.match(refused, /is marked to be up, cannot recreate disks/);
    assert.equal(line(world.ganeti), 'plain on h3, up, runs on h3; data: h3 good');
  });

  it('on a failed node can be marked as down, but not started', async () => {
    const world = await withInstance({ template: 'plain', primary: 'h3' });
    await killed(world, 'h3');
    assert.match(await job(world, 'SHUTDOWN'), /Can't use offline node: h3\.lab\.test/);
    assert.equal(await job(world, 'SHUTDOWN', { ignore_offline_nodes: true }), 'success');
    assert.match(await job(world, 'STARTUP'), /Can't use offline node: h3\.lab\.test/);
    assert.match(line(world.ganeti), /^plain on h3, down, runs nowhere/);
  });

  it('gets the error code for missing resources when no node has enough memory', async () => {
    const world = await withInstance({ template: 'sharedfile', primary: 'h3' }, { nodeMemory: 1_000 });
    await killed(world, 'h3');
    assert.match(await job(world, 'FAILOVER'), /using iallocator 'hail'.*FailMem;","insufficient_resources"/);
  });

  it('does not start on an incomplete mirror, and a mirror continues after its job has died', async () => {
    const world = await withInstance({ template: 'drbd', primary: 'h3', secondary: 'h2' });
    const replace = { mode: 'replace_new_secondary', remote_node: 'h4.lab.test' };
    world.ganeti.submit([{ OP_ID: 'OP_INSTANCE_REPLACE_DISKS', instance_name: NAME, ...replace }]);
    await world.pass(4);
    world.ganeti.killDaemon('h1', 'wconfd');
    await world.pass(2);
    assert.match(
      line(world.ganeti),
      /^drbd on h3 h4, up, runs on h3; data: h2 behind; h3 good; h4 incomplete/,
    );
    await world.pass(20);
    assert.match(line(world.ganeti), /h3 good; h4 good/);
    world.ganeti.removePidFile('h1', 'wconfd');
    world.ganeti.startDaemon('h1', 'wconfd');
    await world.pass(20);
    const replaceDisks = { mode: 'replace_new_secondary', remote_node: 'h2.lab.test' };
    world.ganeti.submit([{ OP_ID: 'OP_INSTANCE_REPLACE_DISKS', instance_name: NAME, ...replaceDisks }]);
    await world.pass(4);
    await killed(world, 'h3');
    // The job asks the dead node for a minute or more, and keeps its locks.
    await world.pass(180);
    assert.match(await job(world, 'FAILOVER'), /Can't activate the instance's disks/);
    assert.match(line(world.ganeti), /runs nowhere; data: h2 incomplete; h3 good/);
  });

  it('has a lock, so a change of its tags waits for a running migration', async () => {
    const world = await withInstance({ template: 'drbd', primary: 'h3', secondary: 'h2' });
    world.ganeti.submit([{ OP_ID: 'OP_INSTANCE_MIGRATE', instance_name: NAME }]);
    await world.pass(2);
    world.ganeti.changeTags('instance', NAME, 'OP_TAGS_SET', ['a:b']);
    await world.pass(2);
    const states = (): readonly string[] => world.ganeti.jobs().map(({ status }) => status);
    assert.deepEqual(states(), ['running', 'waiting']);
    await world.pass(20);
    assert.deepEqual(states(), ['success', 'success']);
    assert.match(line(world.ganeti), /tags: a:b$/);
  });
});

/** Begins a migration from h3 to h2. Its job dies with wconfd during the transfer, which then ends alone. */
async function withOrphanedMigration(): Promise<GanetiWorld> {
  const world = await withInstance({ template: 'sharedfile', primary: 'h3' });
  world.ganeti.submit([{ OP_ID: 'OP_INSTANCE_MIGRATE', instance_name: NAME, ...to('h2') }]);
  await world.pass(2);
  world.ganeti.killDaemon('h1', 'wconfd');
  world.ganeti.removePidFile('h1', 'wconfd');
  world.ganeti.startDaemon('h1', 'wconfd');
  await world.pass(20);
  return world;
}

describe('a live migration of the simulated Ganeti', () => {
  const OLD_MEMORY = /on h3, up, runs on h3; data: shared good; DAMAGE: .* old memory was woken$/;

  it('goes on without its job, and leaves a paused source', async () => {
    const { ganeti } = await withOrphanedMigration();
    assert.equal(line(ganeti), 'sharedfile on h3, up, runs on h2; postmigrate on h3; data: shared good');
  });

  it('that is tried again kills the guest and wakes the old memory', async () => {
    const world = await withOrphanedMigration();
    assert.match(await job(world, 'MIGRATE', to('h2')), /already running/);
    assert.match(line(world.ganeti), OLD_MEMORY);
  });

  it('that is cleaned up with a process on both nodes also wakes the old memory', async () => {
    const world = await withOrphanedMigration();
    assert.equal(await job(world, 'MIGRATE', { ...to('h2'), cleanup: true }), 'success');
    assert.match(line(world.ganeti), OLD_MEMORY);
  });

  it('to a dead target keeps its locks for a quarter of an hour', async () => {
    const world = await withInstance({ template: 'sharedfile', primary: 'h3' });
    world.ganeti.submit([{ OP_ID: 'OP_INSTANCE_MIGRATE', instance_name: NAME, ...to('h2') }]);
    await world.pass(2);
    await killed(world, 'h2');
    await world.pass(850);
    const states = (): readonly string[] => world.ganeti.jobs().map(({ status }) => status);
    assert.deepEqual(states(), ['running', 'waiting']);
    await world.pass(120);
    assert.deepEqual(states(), ['error', 'success']);
    assert.equal(line(world.ganeti), 'sharedfile on h3, up, runs on h3; data: shared good');
  });

  it('that loses its source and its job leaves a process, in which a failover starts nothing', async () => {
    const world = await withInstance({ template: 'sharedfile', primary: 'h3' });
    world.ganeti.submit([{ OP_ID: 'OP_INSTANCE_MIGRATE', instance_name: NAME, ...to('h2') }]);
    await world.pass(2);
    world.ganeti.killDaemon('h1', 'wconfd');
    world.world.powerOff(world.host('h3'));
    world.ganeti.removePidFile('h1', 'wconfd');
    world.ganeti.startDaemon('h1', 'wconfd');
    await world.pass(20);
    world.ganeti.setOffline('h3', true);
    await world.pass(60);
    assert.equal(await job(world, 'FAILOVER', to('h2')), 'success');
    assert.equal(
      line(world.ganeti),
      'sharedfile on h2, up, runs nowhere; inmigrate on h2; data: shared good',
    );
  });
});

describe('a mirror of the simulated DRBD', () => {
  const MIRRORED = { template: 'drbd', primary: 'h3', secondary: 'h2' };

  it('catches up by itself after a network failure', async () => {
    const { world, ganeti, host, pass } = await withInstance(MIRRORED);
    world.cut([host('h2')]);
    await pass(30);
    assert.match(line(ganeti), /data: h2 behind; h3 good$/);
    world.heal([host('h2')]);
    await pass(30);
    assert.match(line(ganeti), /data: h2 good; h3 good$/);
  });

  it('blocks the writes until its timeout, so a short network failure leaves no copy behind', async () => {
    const { world, ganeti, host, pass } = await withInstance(MIRRORED);
    world.cut([host('h2')]);
    await pass(10);
    assert.match(line(ganeti), /data: h2 good; h3 good$/);
    await pass(2);
    assert.match(line(ganeti), /data: h2 behind; h3 good$/);
  });

  it('stays behind after a reboot, until its disks are activated', async () => {
    const world = await withInstance(MIRRORED);
    await killed(world, 'h2', false);
    world.world.powerOn(world.host('h2'));
    await world.pass(60);
    assert.match(line(world.ganeti), /data: h2 behind; h3 good$/);
    assert.equal(await job(world, 'ACTIVATE_DISKS'), 'success');
    assert.match(line(world.ganeti), /data: h2 good; h3 good$/);
  });

  it('that is behind does not stop a failover from an offline node, and writes are lost', async () => {
    const world = await withInstance(MIRRORED);
    await killed(world, 'h2', false);
    await world.pass(30);
    world.world.powerOn(world.host('h2'));
    await killed(world, 'h3');
    await world.pass(60);
    assert.equal(await job(world, 'FAILOVER'), 'success');
    assert.match(
      line(world.ganeti),
      /runs on h2; data: h2 good; h3 diverged; DAMAGE: .* an old copy was used$/,
    );
  });
});
