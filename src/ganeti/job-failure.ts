// Reads why a job has failed.

import { exceptionIn, resultOfFailure } from './jobs.ts';
import type { TableRow } from './luxi-table.ts';

/** `row`: that of a failed job. `text`: the exception of the first opcode that failed. */
export function failureOf(row: Pick<TableRow<'opstatus' | 'opresult'>, 'list'>): {
  readonly text: string;
  readonly noResources: boolean;
  /** The job never ran, because a job that it depends on failed (lib/jqueue, run, 3.0.2). */
  readonly dependency: boolean;
  /** luxid has found its process gone (JQScheduler.hs, checkForDeath). */
  readonly hasDied: boolean;
} {
  const result = resultOfFailure(row.list('opstatus'), row.list('opresult'));
  const exception = exceptionIn(result);
  const text = exception?.text ?? String(result ?? 'no reason given');
  return {
    text,
    noResources: exception?.args[1] === 'insufficient_resources',
    dependency: /Dependency job \d+ finished with status/.test(text),
    hasDied: text.startsWith('detected death of job'),
  };
}
