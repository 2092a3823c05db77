// Texts of `gnt-ha report --log` and `gnt-ha why`.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { formatLog, formatLogLine, isLogEntryAbout } from '../../../src/cli/report-log.ts';
import type { LogEvent } from '../../../src/state/event-log.ts';

const AT = { at: Date.parse('2026-11-21T11:12:57.888Z'), trigger: 'monitor' };

const ENTRIES: readonly (readonly [LogEvent, string])[] = [
  [
    {
      event: 'job-blocked',
      node: 'h3',
      job: 7,
      blockingJob: 5,
      did: 'cancelled',
      text: 'TAGS_SET: canceled',
    },
    'h3: job 7 waited for job 5, which was cancelled: TAGS_SET: canceled',
  ],
  [
    { event: 'repair-started', instances: ['web', 'db'], count: 22, type: 'failover', text: 'h3 is dead' },
    'web, db and 20 more: to be repaired (failover): h3 is dead',
  ],
  [
    { event: 'repair-ended', instance: 'web', outcome: 'failure', text: 'job 9 failed' },
    'web: FAILED: job 9 failed',
  ],
  [
    { event: 'repair-blocked', rule: 'no-resources', instances: ['web'], count: 1, text: 'no node has room' },
    'web: not repaired: no node has room',
  ],
];

for (const [entry, text] of ENTRIES) {
  test(`the event ${entry.event} is printed as text`, () =>
    assert.equal(formatLogLine({ ...AT, ...entry }), `2026-11-21 11:12:57 UTC  ${text}  [monitor]`));
}

test('an invalid timestamp is printed as an unknown time', () => {
  assert.match(
    formatLogLine({ ...AT, at: 1e300, event: 'master-stepped-down', text: '' }),
    /^an unknown time/,
  );
});

function submitted(instance: string, step: string, afterMs = 0) {
  return {
    ...AT,
    at: AT.at + afterMs,
    event: 'repair-submitted',
    instance,
    step,
    job: 7,
    repair: '',
  } as const;
}

function listTexts(...entries: Parameters<typeof formatLog>[0]): readonly (string | undefined)[] {
  return formatLog(entries).map((line) => line.split('  ')[1]);
}

test('instances to which the same happened within a minute share a line', () => {
  assert.deepEqual(
    listTexts(
      submitted('a', 'failover'),
      submitted('b', 'start'),
      submitted('c', 'failover'),
      submitted('d', 'failover', 60_000),
    ),
    ['a, c: a failover', 'b: job 7: a start', 'd: job 7: a failover'],
  );
});

test('shared lines keep the order of the events of each instance', () => {
  assert.deepEqual(
    listTexts(submitted('a', 'failover'), submitted('b', 'start'), submitted('b', 'failover')),
    ['a: job 7: a failover', 'b: job 7: a start', 'b: job 7: a failover'],
  );
});

test('an entry that names h10 is not about h1', () => {
  const entry = {
    ...AT,
    event: 'repair-ended',
    instance: 'web.lab',
    outcome: 'success',
    text: 'it runs on h10.',
  } as const;
  assert.deepEqual(
    ['web', 'h10', 'h1'].map((name) => isLogEntryAbout(entry, name)),
    [true, true, false],
  );
});
