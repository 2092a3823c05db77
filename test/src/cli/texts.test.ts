// Texts of `gnt-ha report --log` and `gnt-ha why`.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { entryText } from '../../../src/cli/texts.ts';
import { CHANGES_DRAIN, CHANGES_READMIT, CHANGES_STATE } from '../../../src/cli/why.ts';
import type { LogEvent } from '../../../src/state/event-log.ts';
import { membersOf } from '../union.ts';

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
    'h3: job 7 waited for job 5, cancelled: TAGS_SET: canceled',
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
    'web: not repaired (no-resources): no node has room',
  ],
];

for (const [entry, text] of ENTRIES) {
  test(`the event ${entry.event} is printed as text`, () =>
    assert.equal(entryText({ ...AT, ...entry }), `2026-11-21 11:12:57 UTC  ${text}  [monitor]`));
}

test('an invalid timestamp is printed as an unknown time', () => {
  assert.match(entryText({ ...AT, at: 1e300, event: 'master-stepped-down', text: '' }), /^an unknown time/);
});

const WHY = readFileSync(join(import.meta.dirname, '../../../docs/why.md'), 'utf8');

test('each rule for the state of a node says what would change the state', () => {
  const rules = membersOf('StateRule');
  assert.ok(rules.length > 20);
  assert.deepEqual(Object.keys(CHANGES_STATE).sort(), [...rules].sort());
});

test('each rule for the state of a node says something different, except for "online"', () => {
  const texts = Object.entries(CHANGES_STATE).filter(([rule]) => rule !== 'online');
  assert.equal(new Set(texts.map(([, text]) => text)).size, texts.length);
});

for (const [title, type, changes] of [
  ['a node that has rejoined', 'ReadmitRule', CHANGES_READMIT],
  ['a node that was shut down', 'DrainRule', CHANGES_DRAIN],
] as const) {
  test(`each rule for ${title} says what would change the decision, and is documented`, () => {
    const rules = Object.keys(changes);
    const members = membersOf(type);
    assert.ok(members.length > 5 && members.every((rule) => rules.includes(rule)), members.join(' '));
    assert.ok(Object.values(changes).every((text) => text.length > 10));
    const heading = type === 'ReadmitRule' ? '\n## The node is back' : '\n## The node was shut down';
    const table = WHY.split(heading)[1]?.split('\n## ')[0] ?? '';
    const documented = [...table.matchAll(/^\| `([a-z-]+)` \| \S/gm)].map(([, rule]) => rule);
    assert.deepEqual(documented, rules);
  });
}
