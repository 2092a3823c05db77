// Finds the cause of a failed master failover in the output of `gnt-cluster`.

import { parseJson } from './json.ts';

/** Ganeti prints one of these before the message of an exception (lib/cli.py, FormatError). */
const ERROR_HEAD = /^Failure: |^error type: .*error details:$/;

/**
 * Returns the reason in the `output` of a failed `masterFailover`, with the cause first: Pacemaker keeps only the start.
 * A message may go on over several lines. If a program failed in it, the cause is the error of that program.
 */
export function findCause(output: string): string {
  const text = parseJson(output);
  const lines = (typeof text === 'string' ? text : output).split(' | ');
  const head = lines.findLastIndex((line) => ERROR_HEAD.test(line) && line.endsWith(':'));
  const quoted = (head < 0 ? lines.slice(-1) : lines.slice(head + 1)).join(' ');
  // Following Ganeti's advice to skip the vote could create a second master.
  const message = quoted.replace(/[.;] [^.;]*\buse\b[^.;]*--no-voting.*/i, '');
  const [, step, error] = /^(.*?), command .* had exitcode \S+ and error (.+)$/.exec(message) ?? [];
  const cause = error?.replace(/^.*(?:Error|error)[^:]*: /, '').replace(/[.;]+$/, '');
  return (cause === undefined ? message.replace(/[.;]+$/, '') : `${cause}. ${step}`) || 'No reason given';
}
