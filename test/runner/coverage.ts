// Reports which parts of src the tests have run: a table by folder, and an lcov file.

import { createWriteStream } from 'node:fs';
import { join, relative } from 'node:path';
import { pipeline } from 'node:stream/promises';
import type { EventData } from 'node:test';
import { lcov } from 'node:test/reporters';
import { filesOf, PROJECT } from './files.ts';
import type { Log } from './log.ts';

export const COVERED = 'src/**/*.ts';
const LCOV_FILE = 'build/lcov.info';

const COUNTED = ['Line', 'Branch', 'Function'] as const;

/** What Node has counted in one file. The path is absolute. */
type FileCoverage = { readonly path: string } & Readonly<
  Record<`${'total' | 'covered'}${(typeof COUNTED)[number]}Count`, number>
>;

export async function reportCoverage(coverage: EventData.TestCoverage, log: Log): Promise<void> {
  const events = [{ type: 'test:coverage', data: coverage }];
  await pipeline(events, new lcov(), createWriteStream(join(PROJECT, LCOV_FILE)));
  const { files } = coverage.summary;
  log.print(coverageTable(files).join('\n'));
  // Node counts only the files that were loaded.
  const unloaded = filesOf(COVERED).filter((file) => !files.some(({ path }) => path === join(PROJECT, file)));
  if (unloaded.length > 0) log.print(`not counted, only types or never loaded: ${unloaded.join(' ')}`);
  log.print(`each line: ${LCOV_FILE}`);
}

/** Returns a heading, a row for each folder of src, and a row for all. */
export function coverageTable(files: readonly FileCoverage[]): readonly string[] {
  const folders = Map.groupBy(files, ({ path }) => relative(PROJECT, path).split('/', 2).join('/'));
  const rows = [...folders].map(([folder, own]) => formatRow(folder, percentagesOf(own))).sort();
  return [formatRow('', ['lines', 'branches', 'functions']), ...rows, formatRow('all', percentagesOf(files))];
}

function percentagesOf(files: readonly FileCoverage[]): readonly string[] {
  return COUNTED.map((counted) => {
    const sum = (part: 'total' | 'covered'): number =>
      files.reduce((count, file) => count + file[`${part}${counted}Count`], 0);
    return sum('total') === 0 ? '-' : `${((100 * sum('covered')) / sum('total')).toFixed(1)} %`;
  });
}

function formatRow(title: string, cells: readonly string[]): string {
  return title.padEnd(16) + cells.map((cell) => cell.padStart(11)).join('');
}
