// The results of tests: how a repeat changes them, and the summary at the end of a run.

import type { Log } from './log.ts';

export interface Result {
  readonly outcome: 'passed' | 'failed' | 'skipped';
  /** The stage and the title of the test. A skipped test also has the reason. */
  readonly text: string;
  /** The file that was run, relative to the project. Empty for a whole stage. */
  readonly file: string;
  readonly seconds?: number;
  /** The part of `seconds` in which a drill has opened its lab. */
  readonly openingSeconds?: number;
  /** It failed with a `SlowLab`. */
  readonly isSlowLab?: boolean;
}

/** A drill's note begins so if it has opened a lab. The seconds follow. */
export const OPENED = 'its lab was opened in';

/** The lab ran out of time, and its history shows no damage. Only this failure is ever repeated. */
export class SlowLab extends Error {
  override readonly name = 'SlowLab';
}

export function failedFiles(results: readonly Result[]): readonly string[] {
  return [...new Set(results.filter(({ outcome }) => outcome === 'failed').map(({ file }) => file))];
}

/** A broken invariant is final, because a race that loses a write once may pass the next time. */
export function repeatableFiles(results: readonly Result[]): readonly string[] {
  const final = failedFiles(results.filter(({ isSlowLab }) => isSlowLab !== true));
  return failedFiles(results).filter((file) => !final.includes(file));
}

/** For a file that has run again, only the second try counts: also for tests that the first passed or skipped. */
export function afterRepeat(first: readonly Result[], second: readonly Result[]): readonly Result[] {
  const repeated = new Set(second.map(({ file }) => file));
  return [...first.filter(({ file }) => !repeated.has(file)), ...second];
}

/** Names the failures again, because other output may follow them. Returns the exit code. */
export function conclude(results: readonly Result[], { print }: Pick<Log, 'print'>): number {
  const textsOf = (wanted: Result['outcome']): readonly string[] =>
    results.filter(({ outcome }) => outcome === wanted).map(({ text }) => text);
  const passed = textsOf('passed').length;
  const failed = textsOf('failed');
  const skipped = textsOf('skipped');
  const isStrict = process.env.CI !== undefined && process.env.CI !== 'false';
  for (const text of failed) print(`FAILED: ${text}`);
  for (const text of skipped) print(`${isStrict ? 'FAILED: skipped in CI' : 'skipped'}: ${text}`);
  const failures = failed.length + (isStrict ? skipped.length : 0);
  print(`${passed} passed, ${failures} failed, ${isStrict ? 0 : skipped.length} skipped`);
  if (passed === 0) print('no test passed, which counts as a failure');
  return failures === 0 && passed > 0 ? 0 : 1;
}
