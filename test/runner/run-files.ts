// Runs test files and counts the results. Used by `npm test` and `npm run drills`.
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { run } from 'node:test';
import { spec } from 'node:test/reporters';
import { PROJECT } from './files.ts';

export interface Counts {
  passed: number;
  readonly failed: string[];
  readonly skipped: string[];
  /** Files with a failure. Paths are relative to the project. */
  readonly failedFiles: Set<string>;
}

export function noCounts(): Counts {
  return { passed: 0, failed: [], skipped: [], failedFiles: new Set() };
}

export interface RunOptions {
  /** Printed before the name of each failed or skipped test. */
  readonly name: string;
  /** Number of test files that run at the same time. */
  readonly concurrency: number;
  /** Runs only tests whose names match this pattern. */
  readonly only?: string;
  /** Runs many files in one process. Starting a process for each file takes longer than most of the tests. */
  readonly bundled?: boolean;
}

/** Runs these files and prints each test when it ends. Paths are relative to the project. */
export async function runFiles(
  files: readonly string[],
  { name, concurrency, only, bundled = false }: RunOptions,
): Promise<Counts> {
  const counts = noCounts();
  const stream = run({
    files: bundled ? bundles(files, name, concurrency) : [...files],
    cwd: PROJECT,
    concurrency,
    ...(only === undefined ? {} : { testNamePatterns: only }),
  });
  stream.on('test:pass', ({ name: test, skip, details }) => {
    if (details.type === 'suite') return;
    // If no test of a file has run, Node reports the file itself as passed.
    if (files.includes(test)) counts.failed.push(`${name}: no test has run in ${test}`);
    else if (skip === undefined) counts.passed++;
    else counts.skipped.push(`${name}: ${test}${typeof skip === 'string' ? ` (${skip})` : ''}`);
  });
  const failedIn = (file: string): unknown => counts.failedFiles.add(file.replace(`${PROJECT}/`, ''));
  stream.on('test:fail', ({ name: test, details, file }) => {
    const { error, type } = details;
    // A file that ends before its tests sends no `test:summary`.
    if (file === test) failedIn(file);
    // A failed test also makes its suite fail, but is counted already. If a hook failed, only the suite shows it.
    if (type !== 'suite' || !('failureType' in error) || error.failureType !== 'subtestsFailed')
      counts.failed.push(`${name}: ${test}`);
  });
  // `test:fail` names the file that calls test(), which may be a helper. The summary names the file that was run.
  stream.on('test:summary', ({ file, success }) => {
    if (file !== undefined && !success) failedIn(file);
  });
  for await (const text of stream.compose(new spec())) process.stdout.write(text);
  return counts;
}

/** Writes `count` modules that together import all files. Each module runs in one process. */
function bundles(files: readonly string[], name: string, count: number): string[] {
  const folder = join(PROJECT, 'build', 'tests');
  mkdirSync(folder, { recursive: true });
  return Array.from({ length: count }, (_, index) => {
    const own = files.filter((__, position) => position % count === index);
    const bundle = join(folder, `${name}-${index + 1}.ts`);
    writeFileSync(bundle, own.map((file) => `import '${join(PROJECT, file)}';\n`).join(''));
    return bundle;
  });
}

/** Prints the failures again, because much output may follow them. Returns the exit code. */
export function conclude({ passed, failed, skipped }: Counts, times: readonly string[]): number {
  const strict = process.env.CI !== undefined && process.env.CI !== 'false';
  console.log(`\n${times.join(', ')}`);
  for (const what of failed) console.log(`FAILED: ${what}`);
  for (const what of skipped) console.log(`${strict ? 'FAILED: skipped in CI' : 'skipped'}: ${what}`);
  const failures = failed.length + (strict ? skipped.length : 0);
  console.log(`${passed} passed, ${failures} failed, ${strict ? 0 : skipped.length} skipped`);
  if (passed === 0) console.log('no test passed, which counts as a failure');
  return failures === 0 && passed > 0 ? 0 : 1;
}
