// Which old jobs still count after a guest was seen running at home.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { Activity } from '../../../../src/instances/facts.ts';
import { isRunningAtHome, listJobsSince } from '../../../../src/instances/rules/jobs.ts';
import { instanceJob } from '../sightings.ts';

const SEEN = { job: 7, atMs: 1_000_000 };

for (const [title, job, counts] of [
  ['a job that had ended no longer counts', { endedMs: 999_000 }, false],
  ['a job that ended later counts', { endedMs: 1_001_000 }, true],
  ['a job without an end counts', {}, true],
  ['a newer job counts although the clock was set back', { id: 8, endedMs: 0 }, true],
  ['a shutdown that has just lost its job counts', { isForgottenStop: true, endedMs: 900_000 }, true],
  ['a shutdown that the guest has outlived no longer counts', { isForgottenStop: true, endedMs: 0 }, false],
] as const) {
  it(title, () => {
    assert.equal(listJobsSince(SEEN, [instanceJob({ status: 'failed', ...job })]).length > 0, counts);
  });
}

const on = (node: string, activity: Activity) => ({ node, activity, detail: activity });

for (const [title, guests, haveAllAnswered, isAtHome] of [
  ['a guest that runs on its primary node is at home', [on('a', 'running')], false, true],
  ['a guest that is being transferred is not at home', [on('a', 'sending')], true, false],
  [
    'a guest whose target still waits is not at home',
    [on('a', 'running'), on('b', 'receiving')],
    true,
    false,
  ],
  ['a guest on another node is not at home', [on('b', 'running')], true, false],
  ['a guest that is only listed is at home if all nodes answer', [on('a', 'listed')], true, true],
  ['a guest that is only listed may be on its way to a silent node', [on('a', 'listed')], false, false],
] as const) {
  it(title, () => assert.equal(isRunningAtHome(guests, 'a', haveAllAnswered), isAtHome));
}
