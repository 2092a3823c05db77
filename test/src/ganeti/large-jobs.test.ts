// Large jobs are read from their files, and luxid is asked only for the others.

import assert from 'node:assert/strict';
import { truncateSync } from 'node:fs';
import { it } from 'node:test';
import { queryJobs, readJobFailure } from '../../../src/ganeti/job.ts';
import { findOpcodeOfCurrentHook } from '../../../src/ganeti/jobs.ts';
import { readLargeJobs } from '../../../src/ganeti/large-jobs.ts';
import type { LuxiCall } from '../../../src/ganeti/luxi.ts';
import { DATA, type Machine, RUN } from './machine.ts';
import { scopedMachine } from './on-machine.ts';
import { tableOf } from './scripted-luxid.ts';

const MIB = 1024 * 1024;

function putFailedMigration(machine: Machine, id: number, bytes: number): void {
  const text = '('.repeat(bytes / 2);
  const input = { OP_ID: 'OP_INSTANCE_MIGRATE', instance_name: 'web', comment: text };
  const ops = [{ input, status: 'error', result: ['OpExecError', [text]] }];
  machine.put(`${DATA}/queue/job-${id}`, JSON.stringify({ id, ops, end_timestamp: [7, 0] }));
}

/** Makes a job file of this size that takes no space. */
function putSparseJob(machine: Machine, id: number, bytes: number): void {
  machine.put(`${DATA}/queue/job-${id}`, '');
  truncateSync(`${machine.root}${DATA}/queue/job-${id}`, bytes);
}

/** Returns a luxid without jobs, and the filters of its queries. */
function recordFilters({ env }: Machine): { readonly call: LuxiCall; readonly filters: unknown[] } {
  const filters: unknown[] = [];
  const answer: LuxiCall = async (_, [, , filter]) => {
    filters.push(filter);
    return tableOf();
  };
  return { call: Object.assign(answer, { files: env.files }), filters };
}

it('a large job is known with its instance and its error, although luxid does not load it', async () => {
  const machine = scopedMachine();
  putFailedMigration(machine, 1, 100);
  putFailedMigration(machine, 2, MIB);
  const { call, filters } = recordFilters(machine);

  const [job, ...others] = await queryJobs(call, { statuses: ['error'] });
  assert.ok(job !== undefined);
  assert.deepEqual([job.id, job.summary, job.endedMs, others], [2, ['INSTANCE_MIGRATE(web)'], 7_000, []]);
  assert.ok(readJobFailure(job).text.length < 5_000);
  assert.deepEqual(filters, [['&', ['!', ['|', ['==', 'id', 2]]], ['|', ['==', 'status', 'error']]]]);

  assert.deepEqual(await queryJobs(call, { statuses: ['running'] }), []);
  assert.equal((await queryJobs(call, { summaries: ['INSTANCE_MIGRATE(web)'] })).length, 1);
});

it('a query by ID names only the small jobs to luxid, and asks nothing if there are none', async () => {
  const machine = scopedMachine();
  putFailedMigration(machine, 2, MIB);
  const { call, filters } = recordFilters(machine);

  await queryJobs(call, { ids: [1, 2] });
  await queryJobs(call, { ids: [2] });
  assert.deepEqual(filters, [['|', ['==', 'id', 1]]]);
});

it('many jobs of medium size are kept from luxid too, and a giant one is not read at all', () => {
  const machine = scopedMachine();
  for (let id = 1; id <= 130; id += 1) putSparseJob(machine, id, MIB / 4);
  putSparseJob(machine, 131, 1_000 * MIB);

  const read: string[] = [];
  const readFile = (path: string): { readonly kind: 'missing' } => {
    read.push(path);
    return { kind: 'missing' };
  };
  assert.equal(readLargeJobs({ ...machine.env.files, read: readFile }).ids.length, 3);
  assert.equal(read.length, 2);
});

it('a job that is too large to read does not get past the gate unchecked', () => {
  const machine = scopedMachine();
  putSparseJob(machine, 5, 20 * MIB);
  machine.put(`${RUN}/livelocks/job_000005_1`, '');

  const env = { ...machine.env, vars: { GANETI_OP_CODE: 'OP_INSTANCE_FAILOVER' } };
  assert.equal(findOpcodeOfCurrentHook(env, 'instance_name', 'web')?.OP_ID, 'OP_INSTANCE_FAILOVER');
});
