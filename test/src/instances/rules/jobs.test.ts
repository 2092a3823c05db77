// Which old jobs still count after a guest was seen running at home.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { MAINTD_REASON_TRAIL_TEXT } from '../../../../src/ganeti/job-preconditions.ts';
import type { GuestProcessState } from '../../../../src/instances/facts.ts';
import {
  findJobThatLeftGuestPaused,
  isRunningOnlyOnPrimary,
  listJobsSinceGuestLastSeen,
} from '../../../../src/instances/rules/jobs.ts';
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
    assert.equal(
      listJobsSinceGuestLastSeen(SEEN, [instanceJob({ status: 'failed', ...job })]).length > 0,
      counts,
    );
  });
}

const on = (node: string, activity: GuestProcessState) => ({ node, activity, detail: activity });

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
  it(title, () => assert.equal(isRunningOnlyOnPrimary(guests, 'a', haveAllAnswered), isAtHome));
}

const OURS = { source: 'gnt-ha', endedMs: 990_000 };
const MIGRATED = { ...OURS, opcodes: ['OP_INSTANCE_MIGRATE'], status: 'success' } as const;
const NOT_STARTED = { ...OURS, opcodes: ['OP_INSTANCE_STARTUP'], status: 'failed' } as const;
const BY_HAND = { source: undefined };

for (const [title, jobs, expected] of [
  ['our migration explains a pause', [MIGRATED], 'migration'],
  ["a person's migration explains no pause", [{ ...MIGRATED, ...BY_HAND }], undefined],
  [
    'our balancing explains a pause',
    [{ ...MIGRATED, source: 'hbal', reasons: [MAINTD_REASON_TRAIL_TEXT] }],
    'migration',
  ],
  ["a person's balancing explains no pause", [{ ...MIGRATED, source: 'hbal' }], undefined],
  ['our migration of a paused guest explains no pause', [{ ...MIGRATED, wantsPause: true }], undefined],
  ['a migration that has not ended explains no pause', [{ ...MIGRATED, status: 'unfinished' }], undefined],
  ['an old migration explains no pause', [{ ...MIGRATED, endedMs: 0 }], undefined],
  ['our failed start explains a process', [NOT_STARTED], 'failed-start'],
  ["a person's failed start explains no process", [{ ...NOT_STARTED, ...BY_HAND }], undefined],
  [
    "the watcher's start does not hide our failed one",
    [NOT_STARTED, { ...NOT_STARTED, ...BY_HAND, status: 'success' }],
    'failed-start',
  ],
  [
    'a start with --paused ends what our failed start explains',
    [NOT_STARTED, { ...NOT_STARTED, ...BY_HAND, status: 'success', wantsPause: true }],
    undefined,
  ],
] as const) {
  it(title, () => assert.equal(findJobThatLeftGuestPaused(jobs.map(instanceJob), 1_000_000)?.kind, expected));
}
