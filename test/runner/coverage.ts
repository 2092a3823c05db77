// Reports which parts of src the tests have run: a table by folder, and an lcov file.

import { createWriteStream } from 'node:fs';
import { join, relative } from 'node:path';
import { pipeline } from 'node:stream/promises';
import type { EventData } from 'node:test';
import { lcov } from 'node:test/reporters';
import { filesOf, PROJECT } from './files.ts';
import type { Log } from './log.ts';

/** The glob pattern of the files whose coverage is measured. */
export const COVERAGE_PATTERN = 'src/**/*.ts';

const LCOV_FILE = 'build/lcov.info';

const COUNTED = ['Line', 'Branch', 'Function'] as const;

/** Node's coverage counters for one file, with its absolute path. */
type FileCoverage = { readonly path: string } & Readonly<
  Record<`${'total' | 'covered'}${(typeof COUNTED)[number]}Count`, number>
>;

/** Writes the lcov file, and prints the coverage of each folder. */
export async function reportCoverage(coverage: EventData.TestCoverage, log: Log): Promise<void> {
  const events = [{ type: 'test:coverage', data: coverage }];
  await pipeline(events, new lcov(), createWriteStream(join(PROJECT, LCOV_FILE)));

  const { files } = coverage.summary;
  log.print(formatCoverageTable(files).join('\n'));

  // Node counts only the files that were loaded.
  const unloaded = filesOf(COVERAGE_PATTERN).filter(
    (file) => !files.some(({ path }) => path === join(PROJECT, file)),
  );
  if (unloaded.length > 0) log.print(`not counted, only types or never loaded: ${unloaded.join(' ')}`);
  log.print(`each line: ${LCOV_FILE}`);
}

/** Returns the lines of the coverage table: a heading, a row for each folder of src, and the total. */
export function formatCoverageTable(files: readonly FileCoverage[]): readonly string[] {
  const folders = Map.groupBy(files, ({ path }) => relative(PROJECT, path).split('/', 2).join('/'));
  const rows = [...folders].map(([folder, folderFiles]) => formatRow(folder, formatPercentages(folderFiles)));

  const heading = formatRow('', ['lines', 'branches', 'functions']);
  return [heading, ...rows.sort(), formatRow('all', formatPercentages(files))];
}

function formatPercentages(files: readonly FileCoverage[]): readonly string[] {
  return COUNTED.map((unit) => {
    const total = files.reduce((sum, file) => sum + file[`total${unit}Count`], 0);
    if (total === 0) return '-';

    const covered = files.reduce((sum, file) => sum + file[`covered${unit}Count`], 0);
    const percentage = (100 * covered) / total;
    return `${percentage.toFixed(1)} %`;
  });
}

function formatRow(title: string, cells: readonly string[]): string {
  return title.padEnd(16) + cells.map((cell) => cell.padStart(11)).join('');
}
