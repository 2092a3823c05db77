// Which conditions of the permissions table a command finds in the cluster.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import {
  checkIfJobQueueIsDrained,
  checkWhetherMasterWasReplaced,
  observePermissionContext,
} from '../../../src/cluster/permission-context.ts';
import { CIB_FILE } from '../../../src/pacemaker/cib.ts';
import { type IdleCluster, idleCluster } from '../idle-cluster.ts';
import { pause } from './envs.ts';

async function listConditions(cluster: IdleCluster): Promise<readonly string[]> {
  const { conditions, examined } = await cluster.on('h1', (env) => observePermissionContext(env, 'person'));
  assert.ok(Object.values(examined).every(Boolean));
  return conditions.map(({ kind }) => kind).toSorted();
}

it('a healthy cluster has no condition', async () => {
  assert.deepEqual(await listConditions(await idleCluster()), []);
});

it('the conditions come from the tags, Pacemaker, the pauses and the job queue', async () => {
  const cluster = await idleCluster({ tags: ['ocf:observe-only'], stonith_enabled: false });
  cluster.command('drain-queue on');
  await cluster.on('h1', pause);
  assert.deepEqual(await listConditions(cluster), [
    'fencing-off',
    'observe-only',
    'pause',
    'queue-drained',
    'timed-pause',
  ]);
});

it('Pacemaker is not asked before it has been set up', async () => {
  const cluster = await idleCluster();
  cluster.host('h1').disk.remove(CIB_FILE);
  assert.deepEqual(await listConditions(cluster), []);
  assert.deepEqual(cluster.effects('run'), []);
});

it('a master that has missed a failover learns of it from the candidates', async () => {
  const cluster = await idleCluster();
  cluster.command('stop-daemon h1 noded', 'master-failover h2 no-voting');
  await cluster.pass(5);
  assert.deepEqual(await listConditions(cluster), ['newer-master']);
  assert.equal(
    (await cluster.on('h1', checkWhetherMasterWasReplaced)).conditions.at(-1)?.kind,
    'newer-master',
  );
});

it('a newer master is not ruled out without ssconf', async () => {
  const cluster = await idleCluster();
  cluster.command('remove-ssconf h1 master_node');
  assert.equal((await cluster.on('h1', checkWhetherMasterWasReplaced)).examined['newer-master'], false);
});

it('the state of the queue is unknown if its drain flag cannot be read', async () => {
  const cluster = await idleCluster();
  const stat = () => ({ kind: 'unreadable', message: 'EIO' }) as const;
  const found = await cluster.on('h1', (env) =>
    checkIfJobQueueIsDrained({ ...env, files: { ...env.files, stat } }),
  );
  assert.deepEqual(found, { 'queue-drained': undefined });
});
