// Which jobs for nodes count as pending, failed or overdue.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { UnfinishedJob } from '../../../../src/ganeti/jobs.ts';
import {
  findLastFailedMarkOfflineJob,
  listOverdueJobs,
  listPendingJobs,
} from '../../../../src/nodes/rules/jobs.ts';
import type { LogEntry, LogEvent } from '../../../../src/state/event-log.ts';

const JOB: UnfinishedJob = {
  id: 10,
  status: 'waiting',
  summary: ['NODE_SET_PARAMS(h3)'],
  about: ['h3'],
  offlines: ['h3'],
  powers: [],
  source: 'ocf:ganeti:ganeti-node',
};

const OFFLINE: LogEvent = {
  event: 'offline-submitted',
  node: 'h3',
  job: 10,
  because: '',
  autoPromote: false,
};

test('a job is overdue after 30 seconds, even if the clock was set back meanwhile', () => {
  const none = new Set<string>();
  assert.deepEqual(listOverdueJobs([JOB], [entryAt(0, OFFLINE)], none, 30_000), []);
  assert.deepEqual(listOverdueJobs([JOB], [entryAt(0, OFFLINE)], none, 30_001), [
    { job: 10, node: 'h3', status: 'waiting', sinceMs: 0 },
  ]);
  assert.equal(listOverdueJobs([JOB], [entryAt(90_000, OFFLINE)], none, 1).length, 1);
});

test("another user's job counts as waiting since this host decided to mark the node offline", () => {
  const decided = entryAt(5, { event: 'decided', node: 'h3', decision: 'offline', text: '' });
  assert.deepEqual(listOverdueJobs([JOB], [], new Set(), 60_000), []);
  assert.deepEqual(listOverdueJobs([JOB], [decided], new Set(), 60_000), [
    { job: 10, node: 'h3', status: 'waiting', sinceMs: 5 },
  ]);
});

test('a job is not overdue if its node is a member again', () => {
  assert.deepEqual(listOverdueJobs([JOB], [entryAt(0, OFFLINE)], new Set(['h3']), 60_000), []);
});

function entryAt(time: number, event: LogEvent): LogEntry {
  return { at: time, trigger: 'monitor', ...event };
}

function ended(job: number, outcome: 'success' | 'failed' | 'gone'): LogEvent {
  return { event: 'job-ended', node: 'h3', job, what: 'offline', outcome, text: 'because' };
}

test('a job is pending until its end is logged', () => {
  const entries = [
    entryAt(1, OFFLINE),
    entryAt(2, { event: 'power-submitted', node: 'h3', job: 8, power: 'poweroff' }),
    entryAt(3, { event: 'redist-submitted', nodes: ['h4', 'h5'], job: 9, text: '' }),
    entryAt(4, ended(10, 'success')),
  ];
  assert.deepEqual(listPendingJobs(entries), [
    { job: 8, what: 'poweroff', node: 'h3', sinceMs: 2 },
    { job: 9, what: 'redist', node: 'h4,h5', sinceMs: 3 },
  ]);
});

test('a failed offline job counts until the next one, and a successful or missing job is no failure', () => {
  const failed = [entryAt(1, OFFLINE), entryAt(2, ended(10, 'failed'))];
  assert.partialDeepStrictEqual(findLastFailedMarkOfflineJob(failed, 'h3'), {
    at: 2,
    job: 10,
    text: 'because',
  });
  assert.equal(findLastFailedMarkOfflineJob(failed, 'h4'), undefined);
  assert.equal(
    findLastFailedMarkOfflineJob([...failed, entryAt(3, { ...OFFLINE, job: 8 })], 'h3'),
    undefined,
  );
  for (const end of [[], [entryAt(2, ended(10, 'success'))], [entryAt(2, ended(10, 'gone'))]]) {
    assert.equal(findLastFailedMarkOfflineJob([entryAt(1, OFFLINE), ...end], 'h3'), undefined);
  }
});
