// Runs test files, shows their progress and failures, and returns their results.

import { mkdirSync, writeFileSync } from 'node:fs';
import { join, relative, resolve } from 'node:path';
import { type EventData, run, type TestsStream } from 'node:test';
import { spec } from 'node:test/reporters';
import { inspect } from 'node:util';
import { COVERED, reportCoverage } from './coverage.ts';
import { PROJECT } from './files.ts';
import type { Log } from './log.ts';
import { OPENED, type Result } from './results.ts';

export interface RunOptions {
  /** Printed before the name of each failed or skipped test. */
  readonly name: string;
  /** Number of test files that run at the same time. */
  readonly concurrency: number;
  /** Runs only tests whose names match this pattern. */
  readonly only?: string;
  /** Runs many files in one process. Starting a process for each file takes longer than most of the tests. */
  readonly isBundled?: boolean;
  /** Prints a line for each test, not only dots. */
  readonly listsTests?: boolean;
  readonly measuresCoverage?: boolean;
  /** Added to the environment of the test processes. */
  readonly variables?: Readonly<Record<string, string>>;
}

/** At most one dot is printed in this time, so that thousands of tests fit on a line. */
const DOT_MS = 3_000;

/** Runs these files. Paths are relative to the project. The log gets the whole report. */
export async function runFiles(files: readonly string[], options: RunOptions, log: Log): Promise<Result[]> {
  const { name, concurrency, only, isBundled, listsTests, measuresCoverage, variables } = options;
  const entries = isBundled ? writeBundles(files, name, concurrency) : [...files];
  const stream = run({
    files: entries,
    cwd: PROJECT,
    concurrency,
    env: { ...process.env, ...variables },
    ...(only === undefined ? {} : { testNamePatterns: only }),
    ...(measuresCoverage ? { coverage: true, coverageIncludeGlobs: COVERED } : {}),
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

function describeRun(event: EventData.TestPass | EventData.TestFail): Pick<Result, 'file' | 'seconds'> {
  return { file: entryOf(event), seconds: event.details.duration_ms / 1000 };
}

/** A failed test also makes its suite fail. But if a hook has failed, only the suite shows it. */
function isOwnFailure({ details: { type, error } }: EventData.TestFail): boolean {
  return type !== 'suite' || !('failureType' in error) || error.failureType !== 'subtestsFailed';
}

/** The list grows while the tests run. */
function collectResults(stream: TestsStream, entries: readonly string[], stage: string): Result[] {
  const results: Result[] = [];
  stream.on('test:pass', (event) => {
    const { name, skip, details } = event;
    if (details.type === 'suite') return;
    const add = (outcome: Result['outcome'], text: string): unknown =>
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
  // The notes of a test follow its result.
  stream.on('test:diagnostic', ({ message }) => {
    const last = message.startsWith(OPENED) ? results.pop() : undefined;
    if (last) results.push({ ...last, openingSeconds: Number.parseInt(message.slice(OPENED.length), 10) });
  });
  return results;
}

function printDots(stream: TestsStream, log: Log): void {
  let lastDotMs = performance.now();
  // This event comes at once. `test:pass` waits until the files before have ended.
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

/** Prints each failure with its error, the test's own notes, and what its process has printed so far. */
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
    const { name, file = '', line, details } = event;
    const error = details.error.cause ?? details.error;
    // If a file ends before its tests, only its output says why.
    const output = outputs.get(entryOf(event)) ?? '';
    outputs.delete(entryOf(event));
    const lines = `${relative(PROJECT, file)}:${line}\n${inspect(error)}\n${output}`.trimEnd();
    log.print(`\n✖ ${name}\n${lines.replaceAll(/^(?=.)/gm, '  ')}`);
  });
  // The notes of a test follow its result. Those of a drill say where its evidence is.
  stream.on('test:diagnostic', ({ file, message }) => {
    if (hasJustFailed && file !== undefined) log.print(`  ${message}`);
  });
}

/** It takes as long as all other files together. So each bundle runs a part of it. */
const SHARED_FILE = 'test/scenarios/scenarios.test.ts';

/** Writes `count` modules that together import all files. Each module runs in one process. */
function writeBundles(files: readonly string[], name: string, count: number): string[] {
  const folder = join(PROJECT, 'build', 'tests');
  mkdirSync(folder, { recursive: true });
  return Array.from({ length: count }, (_, index) => {
    const own = files.flatMap((file, position) => {
      if (file === SHARED_FILE) return [`${file}?part=${index}&parts=${count}`];
      return position % count === index ? [file] : [];
    });
    const bundle = join(folder, `${name}-${index + 1}.ts`);
    writeFileSync(bundle, own.map((file) => `import '${join(PROJECT, file)}';\n`).join(''));
    return bundle;
  });
}
