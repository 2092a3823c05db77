// Tests the table of coverage by folder.

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { formatCoverageTable } from './coverage.ts';
import { PROJECT } from './files.ts';

function covered(file: string, coveredLineCount: number, totalLineCount: number) {
  return {
    path: join(PROJECT, file),
    coveredLineCount,
    totalLineCount,
    coveredBranchCount: 1,
    totalBranchCount: 4,
    coveredFunctionCount: 0,
    totalFunctionCount: 0,
  };
}

test('the coverage of a folder includes its subfolders, and a long file counts more', () => {
  const table = formatCoverageTable([
    covered('src/nodes/pass.ts', 0, 10),
    covered('src/nodes/rules/plan.ts', 90, 90),
    covered('src/cli/main.ts', 50, 100),
  ]);
  assert.deepEqual(
    table.map((row) => row.split(/ {2,}/)),
    [
      ['', 'lines', 'branches', 'functions'],
      ['src/cli', '50.0 %', '25.0 %', '-'],
      ['src/nodes', '90.0 %', '25.0 %', '-'],
      ['all', '70.0 %', '25.0 %', '-'],
    ],
  );
});
