// Tests when Ceph's answers let planned work take down a node.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  applyCephWaitTimes,
  CEPH_STEADY_MS,
  chooseCephAnswer,
  judgeCephAnswer,
} from '../../../../src/maintenance/rules/ceph.ts';

const ANSWERS = (['cannot-ask', 'unknown', 'yes', 'no'] as const).map((kind) => ({ kind, text: '' }));

function judgeEach(others: readonly string[]): readonly string[] {
  return ANSWERS.map((answer) => judgeCephAnswer(answer, 'h2', others, 'ceph-osd (PID 901)').kind);
}

function decide(kind: 'go' | 'wait', waitedMs: number, approvedMs = 0): string {
  return applyCephWaitTimes({ kind, text: '' }, { waitedMs, approvedMs, steadyMs: CEPH_STEADY_MS }).kind;
}

test('only an approval lets the node go down', () => {
  assert.deepEqual(judgeEach([]), ['refuse', 'wait', 'go', 'wait']);
});

test('an objection is final while another node is in maintenance', () => {
  assert.deepEqual(judgeEach(['h3']), ['refuse', 'wait', 'go', 'refuse']);
});

test('an objection through one node outranks an approval through another, which outranks silence', () => {
  const chosen = [1, 2, 3, 4].map((count) => chooseCephAnswer(ANSWERS.slice(0, count))?.kind);
  assert.deepEqual(chosen, [undefined, 'unknown', 'yes', 'no']);
});

test('an approval counts after 45 seconds', () => {
  assert.deepEqual([decide('go', 60_000, 44_999), decide('go', 60_000, 45_000)], ['wait', 'go']);
});

test('a wait becomes a refusal after 30 minutes', () => {
  assert.deepEqual([decide('wait', 1_799_999), decide('wait', 1_800_000)], ['wait', 'refuse']);
});
