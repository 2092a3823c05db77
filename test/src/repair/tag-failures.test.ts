import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { InstanceJob } from '../../../src/ganeti/instances.ts';
import { findTagFailures } from '../../../src/repair/submit.ts';

const NOW = 1_700_000_000_000;

/** Jobs of our agents that should have written tags of web1, but failed this many seconds ago. */
function failed(...secondsAgo: readonly number[]): readonly InstanceJob[] {
  return secondsAgo.map((ago, index) => ({
    ...{ id: index + 1, status: 'failed', source: 'gnt-ha:repair:x', instances: ['web1'], others: [] },
    ...{ opcodes: ['OP_TAGS_SET'], tagsOnly: true, failedAtTags: true, reinstalls: false, untouched: false },
    ...{ endedMs: NOW - ago * 1_000, error: 'disk full', noResources: false },
  }));
}

const waits = (jobs: readonly InstanceJob[]): boolean => findTagFailures(jobs, NOW).has('web1');

describe('after jobs have failed to write tags', () => {
  for (const [ago, waiting] of [
    [[0], false],
    [[100, 59], true],
    [[100, 61], false],
    [[400, 300, 239], true],
    [[400, 300, 241], false],
    [[4_000, 3_000, 2_000, 959], true],
    [[20_000, 10_000, 5_000, 4_000, 3_599], true],
    [[20_000, 10_000, 5_000, 4_000, 3_601], false],
  ] as const)
    it(`${waiting ? 'no new job' : 'a new job'} is submitted if they failed ${ago.join(', ')} s ago`, () => {
      assert.equal(waits(failed(...ago)), waiting);
    });

  it('the reason for the wait names the error and the time of the next attempt', () => {
    assert.equal(
      findTagFailures(failed(9, 0), NOW).get('web1'),
      'job 2 could not write its tags: disk full; next attempt at 22:14:20 UTC',
    );
  });

  it('other jobs do not count: those of other programs, and those that failed at another opcode', () => {
    assert.equal(waits(failed(2, 1).map((job) => ({ ...job, source: 'gnt:client' }))), false);
    assert.equal(waits(failed(2, 1).map((job) => ({ ...job, failedAtTags: false }))), false);
  });

  it('the tags of a node group wait, too', () => {
    const jobs = failed(2, 1).map((job) => ({ ...job, instances: [], others: ['nodegroup default'] }));
    assert.deepEqual([...findTagFailures(jobs, NOW).keys()], ['nodegroup default']);
  });
});
