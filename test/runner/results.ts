// The results of tests: which failures may be repeated, and the summary at the end of a run.

import type { Log } from './log.ts';

/** The result of one test, or of a stage that could not run. */
export interface TestResult {
  readonly outcome: 'passed' | 'failed' | 'skipped';
  /** The stage and the title of the test. A skipped test also has the reason. */
  readonly text: string;
  /** The file that was run, relative to the project. Empty for a whole stage. */
  readonly file: string;
  readonly seconds?: number;
  /** The part of `seconds` that a drill spent starting its lab. */
  readonly openingSeconds?: number;
  /** Whether the test failed with a `SlowLab` error. */
  readonly isSlowLab?: boolean;
}

/** The prefix of the diagnostic in which a drill reports how many seconds its lab took to start. */
export const LAB_OPENED_PREFIX = 'its lab was opened in';

/** The error of a drill that timed out without any sign of damage. No other failure is ever repeated. */
export class SlowLab extends Error {
  override readonly name = 'SlowLab';
}

/** Returns the files with at least one failed test. */
export function listFailedFiles(results: readonly TestResult[]): readonly string[] {
  return [...new Set(results.filter(({ outcome }) => outcome === 'failed').map(({ file }) => file))];
}

/**
 * Returns the files whose only failures are timeouts of the lab. Any other failure is final, because a race
 * that loses a write once may pass the next time.
 */
export function listRepeatableFiles(results: readonly TestResult[]): readonly string[] {
  const final = listFailedFiles(results.filter(({ isSlowLab }) => isSlowLab !== true));
  return listFailedFiles(results).filter((file) => !final.includes(file));
}

/** Prints the failed and skipped tests and the totals, and returns the exit code. In CI, a skip fails. */
export function printSummary(results: readonly TestResult[], { print }: Pick<Log, 'print'>): number {
  const textsOf = (wanted: TestResult['outcome']): readonly string[] =>
    results.filter(({ outcome }) => outcome === wanted).map(({ text }) => text);
  const passed = textsOf('passed').length;
  const failed = textsOf('failed');
  const skipped = textsOf('skipped');

  const isCi = process.env.CI !== undefined && process.env.CI !== 'false';
  const skipLabel = isCi ? 'FAILED: skipped in CI' : 'skipped';
  for (const text of failed) print(`FAILED: ${text}`);
  for (const text of skipped) print(`${skipLabel}: ${text}`);

  const failures = isCi ? failed.length + skipped.length : failed.length;
  const skips = isCi ? 0 : skipped.length;
  print(`${passed} passed, ${failures} failed, ${skips} skipped`);
  if (passed === 0) print('no test passed, which counts as a failure');

  return failures === 0 && passed > 0 ? 0 : 1;
}
