// Tests what the demo prints when it fails.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { CommandFailed } from '../command.ts';
import { describeFailure } from './failure.ts';

function describeCommand(timedOut: boolean, lastLine: string): readonly string[] {
  const result = {
    code: 1,
    stdout: 'progress\n'.repeat(80),
    stderr: lastLine,
    timedOut,
    durationMs: 135_000,
  };
  const error = new CommandFailed(['gnt-instance', 'batch-create'], result);
  return describeFailure(error, 'the guests boot', 'demo.log').split('\n');
}

it('a failure of the demo takes five lines: the step, the error, the likely cause and the log', () => {
  assert.deepEqual(describeCommand(true, 'Waiting for job 7'), [
    'The demo has failed after this step: the guests boot',
    '  gnt-instance batch-create: did not end within 135000 ms',
    '  Waiting for job 7',
    'Likely cause: the machine is overloaded, or a step hangs. Try again with less load.',
    'The whole error is in demo.log.',
  ]);
});

it('a full disk is named as the cause', () => {
  assert.match(describeCommand(false, 'write: No space left on device')[3] ?? '', /the disk is full/);
});
