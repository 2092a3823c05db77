// What the demo prints when it fails: the step, the error, its likely cause, and where the details are.

import { CommandFailed } from '../command.ts';
import { WaitTimeout } from '../wait.ts';

const MAX_LINE_LENGTH = 300;

/** The first pattern that an error matches names its cause. */
const CAUSES: readonly (readonly [RegExp, string])[] = [
  [/ENOSPC|No space left/, 'the disk is full. The demo needs about 3 GB'],
  [/ENOMEM|Cannot allocate memory/, 'there is too little memory. The demo needs about 4 GB'],
  [
    /Failed to fetch|Temporary failure resolving|ENOTFOUND|EAI_AGAIN/,
    'a download has failed. Check the network',
  ],
];

/** Returns at most five lines. */
export function describeFailure(error: unknown, lastStep: string, logFile: string): string {
  const message = error instanceof Error ? error.message : String(error);
  const lines = message.trim().split('\n');
  const isTimeout = error instanceof WaitTimeout || (error instanceof CommandFailed && error.result.timedOut);
  const cause =
    CAUSES.find(([pattern]) => pattern.test(message))?.[1] ??
    (isTimeout
      ? 'the machine is overloaded, or a step hangs. Try again with less load'
      : 'a fault in ganeti-ha or in its lab');
  return [
    `The demo has failed after this step: ${lastStep}`,
    ...[...new Set([lines[0], lines.at(-1)])].map((line = '') => `  ${line.slice(0, MAX_LINE_LENGTH)}`),
    `Likely cause: ${cause}.`,
    `The whole error is in ${logFile}.`,
  ].join('\n');
}
