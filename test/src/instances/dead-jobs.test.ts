// Which jobs of another host the daemon ends. The job of an old master may still run there.

import assert from 'node:assert/strict';
import type { LuxiCall } from '../../../src/ganeti/luxi.ts';
import { markDeadJobsAsFailed } from '../../../src/instances/dead-jobs.ts';
import type { World } from '../../programs/world.ts';
import { permissionContextWith } from '../permissions/contexts.ts';
import { mortal } from '../repair/on-master.ts';
import { H2, H3, withInstance } from './on-cluster.ts';

const DATA_DIR = '/var/lib/ganeti';
const LIVELOCK = '/run/ganeti/livelocks/job_000007_1';

/** Job 7 runs, by the master's copy of it. Returns the calls to luxid. */
async function listCalls(world: World): Promise<readonly unknown[]> {
  const { env } = mortal(world.root);
  const job = { ops: [{ status: 'running' }], livelock: LIVELOCK };
  env.files.write(`${DATA_DIR}/queue/job-7`, JSON.stringify(job));
  const calls: unknown[] = [];
  const call: LuxiCall = async (method, args) => calls.push([method, args]);
  assert.equal(await markDeadJobsAsFailed(call, [{ id: 7 }], env, permissionContextWith()), true);
  return calls;
}

withInstance('a job is ended if no master candidate has its process', async (_, world) => {
  assert.deepEqual(await listCalls(world), [['CancelJob', [7, true]]]);
});

withInstance('a job is left alone while another candidate has its process', async (luxid, world) => {
  luxid.noded(H2).files[LIVELOCK] = 0;
  assert.deepEqual(await listCalls(world), []);
});

withInstance('a job is left alone while a candidate does not answer', async (luxid, world) => {
  await luxid.noded(H3).close();
  assert.deepEqual(await listCalls(world), []);
});
