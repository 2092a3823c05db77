// Tests when a run of all scenarios meets its budget.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { countsIn, missedBySuite, SUITE_BUDGET } from './scenarios.ts';

const AT_THE_LIMIT = { passed: SUITE_BUDGET.scenarios, failed: 0, cpuS: 60 };

test('a suite at exactly its limits meets the budget', () => {
  assert.deepEqual(missedBySuite(AT_THE_LIMIT), []);
});

test('each missed limit of a suite is reported', () => {
  const missed = (change: Partial<typeof AT_THE_LIMIT>): string =>
    missedBySuite({ ...AT_THE_LIMIT, ...change }).join('\n');
  assert.match(missed({ passed: 149, cpuS: 1 }), /^149 scenarios, at least 150[^\n]*$/);
  assert.match(missed({ failed: 1 }), /^1 scenarios failed$/);
  assert.match(missed({ cpuS: 60.3 }), /^402 ms for each[^\n]*$/);
});

test('a suite that did not run misses the budget', () => {
  assert.deepEqual(countsIn('# tests 3\n# pass 2\n# fail 1\n'), { passed: 2, failed: 1 });
  assert.equal(missedBySuite({ ...countsIn('not ok 1 - scenarios'), cpuS: 1 }).length, 3);
});
