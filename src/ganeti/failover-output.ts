// Finds the cause of a failed master failover in the output of `gnt-cluster`.

import { parseJson } from './json.ts';

/** Matches the lines that Ganeti prints before the message of an exception (lib/cli.py, FormatError). */
const ERROR_HEAD = /^Failure: |^error type: .*error details:$/;

/**
 * Extracts the reason from the `output` of a failed `masterFailover`. The root cause comes first, because
 * Pacemaker truncates an exit reason.
 */
export function extractFailureCause(output: string): string {
  const text = parseJson(output);
  const lines = (typeof text === 'string' ? text : output).split(' | ');

  // The message follows the last error heading, and may span several lines.
  const head = lines.findLastIndex((line) => ERROR_HEAD.test(line) && line.endsWith(':'));
  const quoted = (head < 0 ? lines.slice(-1) : lines.slice(head + 1)).join(' ');

  // Remove Ganeti's advice to use `--no-voting`, because following it could create a second master.
  const message = quoted.replace(/[.;] [^.;]*\buse\b[^.;]*--no-voting.*/i, '');

  // If the message is about a program that failed, that program's own error is the root cause.
  const [, step, error] = /^(.*?), command .* had exitcode \S+ and error (.+)$/.exec(message) ?? [];
  if (error === undefined) return message.replace(/[.;]+$/, '') || 'No reason given';

  const cause = error.replace(/^.*(?:Error|error)[^:]*: /, '').replace(/[.;]+$/, '');
  return `${cause}. ${step}`;
}
