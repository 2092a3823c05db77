import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { entryText } from '../../../src/cli/texts.ts';
import type { LogEntry } from '../../../src/state/event-log.ts';

const AT = { at: Date.parse('2026-11-21T11:12:57.888Z'), trigger: 'monitor' };

const ENTRIES: readonly (readonly [LogEntry, string])[] = [
  [
    { ...AT, event: 'blocked', node: 'h3', rule: 'limit', text: 'too many' },
    '2026-11-21T11:12:57Z  h3: blocked (limit): too many  [monitor]',
  ],
  [
    { ...AT, event: 'job-ended', node: 'h3', job: 7, what: 'offline', outcome: 'success', text: '' },
    '2026-11-21T11:12:57Z  h3: job 7 (offline) ended: success  [monitor]',
  ],
  [
    {
      ...AT,
      event: 'job-blocked',
      node: 'h3',
      job: 7,
      blockingJob: 5,
      did: 'cancelled',
      text: 'TAGS_SET: canceled',
    },
    '2026-11-21T11:12:57Z  h3: job 7 waited for job 5, cancelled: TAGS_SET: canceled  [monitor]',
  ],
  [
    { ...AT, event: 'mass-failure', state: 'on', blocked: ['h3', 'h4'] },
    '2026-11-21T11:12:57Z  more nodes failed than the offline limit allows, blocked: h3, h4  [monitor]',
  ],
  [
    {
      ...AT,
      event: 'repair-started',
      instances: ['web', 'db'],
      count: 22,
      type: 'failover',
      text: 'h3 is dead',
    },
    '2026-11-21T11:12:57Z  web, db and 20 more: to be repaired (failover): h3 is dead  [monitor]',
  ],
  [
    { ...AT, event: 'repair-submitted', instance: 'web', step: 'replace-secondary', job: 9, repair: 'id' },
    '2026-11-21T11:12:57Z  web: job 9: a new secondary  [monitor]',
  ],
  [
    { ...AT, event: 'repair-ended', instance: 'web', outcome: 'failure', text: 'job 9 failed' },
    '2026-11-21T11:12:57Z  web: FAILED: job 9 failed  [monitor]',
  ],
  [
    {
      ...AT,
      event: 'repair-blocked',
      rule: 'no-resources',
      instances: ['web'],
      count: 1,
      text: 'no node has room',
    },
    '2026-11-21T11:12:57Z  web: not repaired (no-resources): no node has room  [monitor]',
  ],
];

for (const [entry, text] of ENTRIES) {
  test(`the event ${entry.event} is printed as text`, () => assert.equal(entryText(entry), text));
}

test('each event of the event log has its own format, unless it has only a text', () => {
  const source = readFileSync(join(import.meta.dirname, '../../../src/state/event-log.ts'), 'utf8');
  const events = new Set(
    [...source.matchAll(/event: ((?:'[a-z-]+'(?: \| )?)+)/g)].flatMap(([, names = '']) => names.split(' | ')),
  );
  assert.ok(events.size > 15);
  const file = readFileSync(join(import.meta.dirname, '../../../src/repair/texts.ts'), 'utf8');
  const words = file.slice(file.indexOf('export function logEntryText'));
  const unreported = [...events].filter((name) => !words.includes(`case ${name}:`));
  // These events have only a text, so they need no format of their own.
  assert.deepEqual(unreported.sort(), ["'master-stepped-down'", "'queue-drained'", "'queue-undrained'"]);
});

test('an invalid timestamp is printed as an unknown time', () => {
  assert.match(
    entryText({ ...AT, at: 1e300, event: 'master-stepped-down', text: '' }),
    /^at an unknown time/,
  );
});
