// Which jobs belong to a repair after a new master has assigned their IDs again.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import {
  createGoneJob,
  findListedJobs,
  indexJobs,
  sortJobsOfRepair,
} from '../../../../src/repair/rules/jobs.ts';
import { job, NOW } from '../small-cluster.ts';

const PENDING = { type: 'failover', id: 'a', since: NOW, jobs: [7], tag: '' } as const;
const OWN = { source: 'gnt-ha:repair:a', repair: 'a' };

for (const [title, given, status] of [
  ['a step of this repair', OWN, 'success'],
  ['a job of harep', { source: 'harep' }, 'success'],
  ["an administrator's job on the instance", { source: 'gnt:client' }, 'gone'],
  ['a step of another repair', { source: 'gnt-ha:repair:b', repair: 'b' }, 'gone'],
  ['a job on another instance', { ...OWN, instances: ['web2'] }, 'gone'],
  ['a job that only writes tags', { ...OWN, tagsOnly: true }, 'gone'],
] as const) {
  it(`a listed job has the status ${status} if its ID belongs to ${title}`, () => {
    const jobs = indexJobs([job(7, { ...given, status: 'success' })]);
    assert.equal(findListedJobs(PENDING, 'web1', jobs)[0]?.status, status);
  });
}

it('a job that is gone is the last one of its repair only if it may be a reinstallation', () => {
  const jobs = [job(3), createGoneJob(7), job(2)];
  assert.equal(sortJobsOfRepair(jobs, PENDING).at(-1)?.id, 3);
  assert.equal(sortJobsOfRepair(jobs, { ...PENDING, type: 'reinstall' }).at(-1)?.id, 7);
});
