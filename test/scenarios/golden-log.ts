// Compares the log of a scenario with the reviewed log, or replaces the reviewed log.

import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { formatLog } from '../simulator/scenario/scenario.ts';
import type { LogLine } from '../simulator/world/world.ts';
import { internalErrorIn } from '../simulator/world/world.ts';

/** The result of one run of a scenario. */
export interface ScenarioRun {
  /** The text that is stored as the log of the scenario. */
  readonly text: string;
  /** All log lines, including those from before the scenario begins. */
  readonly lines: readonly LogLine[];
}

/**
 * Compares the log of a scenario with the reviewed log. With `write`, replaces the reviewed log instead. Throws if
 * the logs differ, or if one contains an internal error of the program. Such an error is never correct, even in a
 * reviewed log.
 */
export function settleLog(
  folder: string,
  golden: string | undefined,
  run: ScenarioRun,
  mode: 'compare' | 'write',
): void {
  const newError = internalErrorIn(formatLog(run.lines, 0)) ?? internalErrorIn(run.text);
  if (newError !== undefined) assert.fail(`an internal error; the log was not written:\n${newError}`);
  if (mode === 'write') {
    writeFileSync(join(folder, 'log'), run.text);
    return;
  }
  const keptError = internalErrorIn(golden ?? '');
  if (keptError !== undefined) assert.fail(`the log that is kept holds an internal error:\n${keptError}`);
  assert.equal(run.text, golden, 'the log differs from the one that was reviewed');
}
