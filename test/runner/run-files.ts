// Runs test files, shows their progress and failures, and returns their results.

import { mkdirSync, writeFileSync } from 'node:fs';
import { join, relative, resolve } from 'node:path';
import { type EventData, run, type TestsStream } from 'node:test';
import { spec } from 'node:test/reporters';
import { inspect } from 'node:util';
import { COVERAGE_PATTERN, reportCoverage } from './coverage.ts';
import { PROJECT } from './files.ts';
import type { Log } from './log.ts';
import { LAB_OPENED_PREFIX, type TestResult } from './results.ts';

/** The options of `runFiles`. */
export interface RunOptions {
  /** The label that is printed before the title of each failed or skipped test. */
  readonly name: string;
  /** The number of test processes that run at the same time. */
  readonly concurrency: number;
  /** A regular expression that selects tests by their title. */
  readonly only?: string | undefined;
  /** Whether files share a process. Starting a process for each file takes longer than most tests do. */
  readonly isBundled?: boolean;
  /** Whether to print a line for each test instead of dots. */
  readonly listsTests?: boolean;
  readonly measuresCoverage?: boolean;
  /** Additional environment variables for the test processes. */
  readonly variables?: Readonly<Record<string, string>>;
}

/** The minimum interval between two progress dots, which lets thousands of tests fit on a line. */
const DOT_MS = 3_000;

/** Runs test files, given relative to the project, and writes the full report to the log. */
export async function runFiles(
  files: readonly string[],
  options: RunOptions,
  log: Log,
): Promise<TestResult[]> {
  const { name, concurrency, only, isBundled, listsTests, measuresCoverage, variables } = options;
  const entries = isBundled ? writeBundles(files, name, concurrency) : [...files];
  const stream = run({
    files: entries,
    cwd: PROJECT,
    concurrency,
    env: { ...process.env, ...variables },
    ...(only === undefined ? {} : { testNamePatterns: only }),
    ...(measuresCoverage ? { coverage: true, coverageIncludeGlobs: COVERAGE_PATTERN } : {}),
  });

  const results = collectResults(stream, entries, name);
  if (listsTests) {
    printEachTest(stream, log);
  } else {
    printDots(stream, log);
  }
  printFailures(stream, log);
  const coverages: EventData.TestCoverage[] = [];
  stream.on('test:coverage', (coverage) => coverages.push(coverage));

  // Reading the report to its end waits for all tests.
  for await (const text of stream.compose(new spec())) log.write(String(text));

  for (const coverage of coverages) await reportCoverage(coverage, log);
  if (measuresCoverage && coverages.length === 0) {
    results.push({ outcome: 'failed', text: `${name}: nothing was measured`, file: '' });
  }
  return results;
}

/** Returns the file that was run. `file` alone names the one that calls test(), which may be a helper. */
function entryOf(event: { readonly entryFile?: string; readonly file?: string | undefined }): string {
  return relative(PROJECT, resolve(PROJECT, event.entryFile ?? event.file ?? ''));
}

function describeRun(event: EventData.TestPass | EventData.TestFail): Pick<TestResult, 'file' | 'seconds'> {
  return { file: entryOf(event), seconds: event.details.duration_ms / 1000 };
}

/** Whether a failure is more than a suite's echo of its failed tests. A failed hook shows only in the suite. */
function isOwnFailure({ details: { type, error } }: EventData.TestFail): boolean {
  return type !== 'suite' || !('failureType' in error) || error.failureType !== 'subtestsFailed';
}

/** Returns an array that fills with results while the tests run. */
function collectResults(stream: TestsStream, entries: readonly string[], stage: string): TestResult[] {
  const results: TestResult[] = [];

  stream.on('test:pass', (event) => {
    const { name, skip, details } = event;
    if (details.type === 'suite') return;

    const add = (outcome: TestResult['outcome'], text: string): unknown =>
      results.push({ outcome, text: `${stage}: ${text}`, ...describeRun(event) });

    // If no test of a file has run, Node reports the file itself as passed.
    if (entries.includes(name)) {
      add('failed', `no test has run in ${name}`);
    } else if (skip === undefined) {
      add('passed', name);
    } else {
      add('skipped', typeof skip === 'string' ? `${name} (${skip})` : name);
    }
  });

  stream.on('test:fail', (event) => {
    if (!isOwnFailure(event)) return;

    // The error comes from another process, so it has lost its class.
    const isSlowLab = Object(event.details.error.cause).name === 'SlowLab';
    results.push({ outcome: 'failed', text: `${stage}: ${event.name}`, ...describeRun(event), isSlowLab });
  });

  // The diagnostics of a test directly follow its result.
  stream.on('test:diagnostic', ({ message }) => {
    const last = results.at(-1);
    if (last === undefined || !message.startsWith(LAB_OPENED_PREFIX)) return;

    const openingSeconds = Number.parseInt(message.slice(LAB_OPENED_PREFIX.length), 10);
    results[results.length - 1] = { ...last, openingSeconds };
  });

  return results;
}

function printDots(stream: TestsStream, log: Log): void {
  let lastDotMs = performance.now();

  // `test:complete` is emitted at once, whereas `test:pass` waits until all earlier files have finished.
  stream.on('test:complete', () => {
    if (performance.now() - lastDotMs < DOT_MS) return;
    lastDotMs = performance.now();
    log.progress('.');
  });
}

function printEachTest(stream: TestsStream, log: Log): void {
  stream.on('test:pass', ({ name, skip, details }) => {
    if (details.type === 'suite') return;
    const seconds = (details.duration_ms / 1000).toFixed(0);
    log.print(skip === undefined ? `✔ ${name} (${seconds} s)` : `- ${name} (skipped)`);
  });
}

/** Prints each failure with its error, its diagnostics, and what the test's process has printed so far. */
function printFailures(stream: TestsStream, log: Log): void {
  const outputs = new Map<string, string>();
  const keepOutput = (event: EventData.TestStdout): void => {
    outputs.set(entryOf(event), (outputs.get(entryOf(event)) ?? '') + event.message);
  };
  stream.on('test:stdout', keepOutput);
  stream.on('test:stderr', keepOutput);

  let hasJustFailed = false;
  stream.on('test:pass', () => {
    hasJustFailed = false;
  });
  stream.on('test:fail', (event) => {
    hasJustFailed = isOwnFailure(event);
    if (!hasJustFailed) return;

    // If a process exits before its tests finish, only its output says why.
    const output = outputs.get(entryOf(event)) ?? '';
    outputs.delete(entryOf(event));

    const { name, file = '', line, details } = event;
    const error = details.error.cause ?? details.error;
    const lines = `${relative(PROJECT, file)}:${line}\n${inspect(error)}\n${output}`.trimEnd();
    log.print(`\n✖ ${name}\n${lines.replaceAll(/^(?=.)/gm, '  ')}`);
  });

  // The diagnostics of a test directly follow its result. A drill uses them to say where its logs are.
  stream.on('test:diagnostic', ({ file, message }) => {
    if (hasJustFailed && file !== undefined) log.print(`  ${message}`);
  });
}

/** The test file that runs the scenarios. */
export const SCENARIOS_FILE = 'test/scenarios/scenarios.test.ts';

/**
 * Writes up to `count` modules that together import all files. Each module runs in one process.
 *
 * The first has all files but the scenarios, so that Node loads and optimizes their code only once. The others
 * share the scenarios, which take most of the time and keep the CPU busy while a test of the first one waits.
 */
function writeBundles(files: readonly string[], name: string, count: number): string[] {
  const folder = join(PROJECT, 'build', 'tests');
  mkdirSync(folder, { recursive: true });

  const parts = files.includes(SCENARIOS_FILE) ? Math.max(1, count - 1) : 0;
  const groups = [
    files.filter((file) => file !== SCENARIOS_FILE),
    ...Array.from({ length: parts }, (_, part) => [`${SCENARIOS_FILE}?part=${part}&parts=${parts}`]),
  ];

  return groups
    .filter((imports) => imports.length > 0)
    .map((imports, index) => {
      const bundle = join(folder, `${name}-${index + 1}.ts`);
      writeFileSync(bundle, imports.map((file) => `import '${join(PROJECT, file)}';\n`).join(''));
      return bundle;
    });
}
