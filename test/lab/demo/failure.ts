// What the demo prints when it fails: the step, the error, its likely cause, and where the details are.

import { CommandFailed } from '../command.ts';
import { WaitTimeout } from '../wait.ts';

const MAX_LINE_LENGTH = 300;

/** The likely cause for each error pattern. The first match wins. */
const CAUSES: readonly (readonly [RegExp, string])[] = [
  [/ENOSPC|No space left/, 'the disk is full. The demo needs about 3 GB'],
  [/ENOMEM|Cannot allocate memory/, 'there is too little memory. The demo needs about 4 GB'],
  [
    /Failed to fetch|Temporary failure resolving|ENOTFOUND|EAI_AGAIN/,
    'a download has failed. Check the network',
  ],
];

/** Describes a failure of the demo in at most five lines. */
export function describeFailure(error: unknown, lastStep: string, logFile: string): string {
  const message = error instanceof Error ? error.message : String(error);
  const lines = message.trim().split('\n');
  const firstAndLast = [...new Set([lines[0], lines.at(-1)])];

  return [
    `The demo has failed after this step: ${lastStep}`,
    ...firstAndLast.map((line = '') => `  ${line.slice(0, MAX_LINE_LENGTH)}`),
    `Likely cause: ${guessCause(error, message)}.`,
    `The whole error is in ${logFile}.`,
  ].join('\n');
}

function guessCause(error: unknown, message: string): string {
  for (const [pattern, cause] of CAUSES) {
    if (pattern.test(message)) return cause;
  }

  const isTimeout = error instanceof WaitTimeout || (error instanceof CommandFailed && error.result.timedOut);
  return isTimeout
    ? 'the machine is overloaded, or a step hangs. Try again with less load'
    : 'a fault in ganeti-ha or in its lab';
}
