// Tests what counts after a file of drills has been repeated.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { mergeAttempts, printSummary, type TestResult } from './results.ts';

function resultsOf(file: string, ...outcomes: readonly TestResult['outcome'][]): readonly TestResult[] {
  return outcomes.map((outcome, index) => ({ outcome, text: `${file} ${index + 1}`, file }));
}

function summaryOf(results: readonly TestResult[]): { code: number; lines: readonly string[] } {
  const lines: string[] = [];
  return { code: printSummary(results, { print: (line) => lines.push(line) }), lines };
}

const FIRST = [...resultsOf('kills', 'passed', 'failed', 'skipped'), ...resultsOf('repair', 'passed')];

test('after a repeat that passes, each drill counts once and none as skipped', () => {
  const results = mergeAttempts(FIRST, resultsOf('kills', 'passed', 'passed', 'passed'));
  assert.deepEqual(summaryOf(results), { code: 0, lines: ['4 passed, 0 failed, 0 skipped'] });
});

test('a drill that fails in the repeat fails the run', () => {
  const results = mergeAttempts(FIRST, resultsOf('kills', 'passed', 'passed', 'failed'));
  assert.deepEqual(summaryOf(results), {
    code: 1,
    lines: ['FAILED: kills 3', '3 passed, 1 failed, 0 skipped'],
  });
});

test('a failure stays if the repeat has no result for its file', () => {
  assert.equal(summaryOf(mergeAttempts(FIRST, [])).code, 1);
});

test('a run in which no test has passed fails', () => {
  assert.equal(summaryOf([]).code, 1);
});
