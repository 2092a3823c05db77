// Tests the tasks that list Ceph's OSDs and clients and that tell Ceph of a fencing, on a simulated cluster.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { listOwnAddresses } from '../../../src/ceph/node-hook.ts';
import { CephShortcutTask } from '../../../src/ceph/shortcut-task.ts';
import { readCephOwners } from '../../../src/ceph/store.ts';
import { CephSurveyTask } from '../../../src/ceph/survey-task.ts';
import { observeCluster } from '../../../src/cluster/observe.ts';
import { CEPH_OWNERS_FILE } from '../../../src/env/paths.ts';
import { runRepairPass } from '../../../src/repair/pass.ts';
import { type IdleCluster, idleCluster } from '../idle-cluster.ts';

const H3 = 'h3.lab.test';

const openCluster = () => idleCluster({ instances: [{ name: 'shop', template: 'rbd', primary: 'h3' }] });

function survey(cluster: IdleCluster): Promise<boolean> {
  return cluster.on('h1', async (env) => {
    const task = new CephSurveyTask(env, () => false);
    task.follow(await runRepairPass({ env, trigger: 'maintd', isUnattended: true }));
    return await task.run();
  });
}

function isSurveyDue(cluster: IdleCluster): Promise<boolean> {
  return cluster.on('h1', async (env) => {
    const task = new CephSurveyTask(env, () => false);
    task.follow(await runRepairPass({ env, trigger: 'maintd', isUnattended: true }));
    return task.isDue({ sinceStartMs: Infinity, sinceEndMs: Infinity, tookMs: 0, isRunning: false });
  });
}

/** Lets h1 remember what it sees, as its node agent would. Only an observed fencing counts as proof. */
function observeAsAgent(cluster: IdleCluster) {
  const ganetiNodes = ['h1.lab.test', 'h2.lab.test', H3];
  return cluster.on('h1', (env) =>
    observeCluster(env, { ganetiNodes, notifiedFenced: [], simulatedUnproven: false, remember: true }),
  );
}

async function listClientsOfH3(cluster: IdleCluster, host = 'h1') {
  const owners = await cluster.on(host, readCephOwners);
  return owners.find(({ node }) => node === H3)?.clients;
}

function listCephActions(cluster: IdleCluster): readonly string[] {
  return cluster.effects('run').flatMap((text) => /ceph-shortcut (\S+)/.exec(text)?.[1] ?? []);
}

/** Runs the shortcut for h3, as if a repair pass had just found it fenced, and returns the actions on Ceph. */
async function tellCeph(cluster: IdleCluster): Promise<readonly string[]> {
  await cluster.on('h1', (env) => new CephShortcutTask(env).run(H3));
  return listCephActions(cluster);
}

describe('the list of OSDs and clients', () => {
  it('reaches each candidate', async () => {
    const cluster = await openCluster();
    assert.equal(await survey(cluster), true);
    assert.deepEqual(await listClientsOfH3(cluster, 'h2'), ['192.0.2.13:0/1']);
  });

  it('is not made while an online node does not report its addresses', async () => {
    const cluster = await openCluster();
    cluster.command('stop-daemon h2 noded');
    await cluster.pass(5);

    assert.equal(await survey(cluster), false);
    assert.equal(await listClientsOfH3(cluster), undefined);
  });

  it('is not renewed right after a death, while Ceph may have to elect a monitor', async () => {
    const cluster = await openCluster();
    assert.equal(await isSurveyDue(cluster), true);

    cluster.command('power-off h3');
    await cluster.pass(8);
    assert.equal(await isSurveyDue(cluster), false);
  });

  it('is still renewed while the cluster software is stopped on a node', async () => {
    const cluster = await openCluster();
    cluster.command('stop-cluster h2');
    await cluster.pass(30);
    assert.equal(await isSurveyDue(cluster), true);
  });

  it('has no client whose address another node reports as that of its kernel, as behind a NAT', async () => {
    const cluster = await openCluster();
    cluster.host('h2').disk.put('/sys/bus/rbd/devices/0/client_addr', '192.0.2.13:0/99\n');
    assert.ok((await cluster.on('h2', listOwnAddresses)).includes('192.0.2.13'));

    await survey(cluster);
    assert.deepEqual(await listClientsOfH3(cluster), []);
  });

  it('is ignored if it names a whole host', async () => {
    const cluster = await openCluster();
    const owners = [{ node: H3, osds: [], clients: ['192.0.2.13:0/0'] }];
    cluster.host('h1').disk.put(CEPH_OWNERS_FILE, JSON.stringify(owners));
    assert.equal(await listClientsOfH3(cluster), undefined);
  });
});

async function openClusterWithH3Fenced(): Promise<IdleCluster> {
  const cluster = await openCluster();
  await survey(cluster);
  await observeAsAgent(cluster);
  cluster.command('power-off h3');
  await cluster.pass(15);
  await observeAsAgent(cluster);
  return cluster;
}

describe('Ceph', () => {
  it('is told of a fencing once, although the list was renewed in between', async () => {
    const cluster = await openClusterWithH3Fenced();
    cluster.command('set-offline h3');
    await cluster.pass(30);

    assert.equal(await survey(cluster), true);
    assert.deepEqual(await tellCeph(cluster), ['mark-down', 'blocklist']);
    assert.deepEqual(await tellCeph(cluster), []);
  });

  it('gets no command in the first three seconds, in which one would delay its election', async () => {
    const cluster = await openClusterWithH3Fenced();
    const early = await cluster.on('h1', async (env) => {
      const running = new CephShortcutTask(env).run(H3);
      await env.clock.sleep(3_000);
      const actions = listCephActions(cluster);
      await running;
      return actions;
    });

    assert.deepEqual(early, []);
    assert.deepEqual(listCephActions(cluster), ['mark-down', 'blocklist']);
  });

  it('is told nothing of a node that is a member again, even if its daemons are silent', async () => {
    const cluster = await openCluster();
    await survey(cluster);
    cluster.command('stop-daemon h3 noded', 'stop-daemon h3 confd');
    await cluster.pass(5);
    assert.deepEqual(await tellCeph(cluster), []);
  });
});
