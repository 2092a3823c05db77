// When the daemon sets its job filter to make luxid read a stalled queue again.

import assert from 'node:assert/strict';
import type { PermissionRefusal } from '../../../src/permissions/rules/table.ts';
import { UnblockRecoveryTask } from '../../../src/repair/blocking-jobs.ts';
import type { Machine } from '../ganeti/machine.ts';
import { onMachine } from '../ganeti/on-machine.ts';
import { answerFrame, env as realEnv, scriptedLuxid, tableOf } from '../ganeti/scripted-luxid.ts';
import { permissionContextWith } from '../permissions/contexts.ts';

const FAILOVER = { OP_ID: 'OP_INSTANCE_FAILOVER', instance_name: 'web', reason: [['gnt-ha', '', 1]] };

const JOBS: readonly Readonly<Record<string, unknown>>[] = [
  { id: 6, status: 'running', ops: [{ OP_ID: 'OP_TEST_DELAY' }], opstatus: ['running'] },
  { id: 7, status: 'queued', ops: [FAILOVER], opstatus: ['queued'] },
];

/** Job 7 stays in the queue. Returns a function that runs the task for a minute, and counts the filters so far. */
async function stallFailover(machine: Machine, conditions: readonly PermissionRefusal[] = []) {
  let nowMs = 0;
  let filters = 0;
  const luxid = await scriptedLuxid(({ method, args: [what, fields] }, socket) => {
    if (method === 'ReplaceFilter') filters++;
    const rows =
      what === 'job' ? JOBS.map((job) => (fields as string[]).map((field) => job[field] ?? null)) : [];
    socket.write(answerFrame(tableOf(...rows)));
  });
  const clock = { ...realEnv.clock, monotonic: () => nowMs };
  const task = new UnblockRecoveryTask({
    ...realEnv,
    files: machine.env.files,
    clock,
    luxiSocket: luxid.socket,
  });
  task.follow({
    kind: 'ok',
    value: {
      facts: {
        permissionContext: { ...permissionContextWith(), conditions },
        instances: [{ name: 'web', adminState: 'up', observed: { state: { kind: 'down' } } }],
        nodes: new Map(),
        jobs: [],
      },
      plan: { instances: [] },
      submitted: [{ job: 7, step: 'failover', on: { name: 'web' } }],
      instancesSnapshot: { cluster: { maxRunningJobs: 20, tags: [] } },
    },
  } as unknown as Parameters<typeof task.follow>[0]);
  return async (): Promise<number> => {
    for (const endMs = nowMs + 60_000; nowMs < endMs; nowMs += 20_000) assert.ok(await task.run());
    return filters;
  };
}

onMachine('a filter that was refused is set once when it is allowed again', async (machine) => {
  const conditions: PermissionRefusal[] = [];
  const countFilters = await stallFailover(machine, conditions);
  conditions.push({ kind: 'pause', text: 'a pause is active' });
  assert.equal(await countFilters(), 0);
  conditions.pop();
  assert.equal(await countFilters(), 1);
});

onMachine('no filter is set while a job may still run on the old master', async (machine) => {
  const livelock = '/var/run/ganeti/livelocks/job_6';
  machine.put('/var/lib/ganeti/queue/job-6', JSON.stringify({ ops: [{ status: 'running' }], livelock }));
  const countFilters = await stallFailover(machine);
  assert.equal(await countFilters(), 0);
  machine.put(livelock, '');
  assert.equal(await countFilters(), 1);
});
