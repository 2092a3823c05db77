// Tests the summary at the end of a run.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { printSummary, type TestResult } from './results.ts';

function resultsOf(file: string, ...outcomes: readonly TestResult['outcome'][]): readonly TestResult[] {
  return outcomes.map((outcome, index) => ({ outcome, text: `${file} ${index + 1}`, file }));
}

function summaryOf(results: readonly TestResult[]): { code: number; lines: readonly string[] } {
  const lines: string[] = [];
  return { code: printSummary(results, { print: (line) => lines.push(line) }), lines };
}

test('a run passes if all its tests have passed', () => {
  const results = resultsOf('kills', 'passed', 'passed');
  assert.deepEqual(summaryOf(results), { code: 0, lines: ['2 passed, 0 failed, 0 skipped'] });
});

test('one failed test fails the run, and the summary names it', () => {
  assert.deepEqual(summaryOf(resultsOf('kills', 'passed', 'passed', 'failed')), {
    code: 1,
    lines: ['FAILED: kills 3', '2 passed, 1 failed, 0 skipped'],
  });
});

test('a run in which no test has passed fails', () => {
  assert.equal(summaryOf([]).code, 1);
});
