// Tests how the working time of Ganeti's jobs is measured.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type QueuedOpcode, workingSeconds } from './queue.ts';

function opcode(began?: number, ended?: number): QueuedOpcode {
  const timestamp = (seconds?: number) => (seconds === undefined ? null : ([seconds, 0] as const));
  return { status: '', input: {}, exec_timestamp: timestamp(began), end_timestamp: timestamp(ended) };
}

test('opcodes that work at the same time count once, and a pause between opcodes does not count', () => {
  assert.equal(workingSeconds([opcode(8, 9), opcode(1, 5), opcode(2, 3), opcode(4, 6)], 0, 10), 6);
});

test('work outside the measured time does not count, nor does an opcode that still waits', () => {
  assert.equal(workingSeconds([opcode(1, 2), opcode(3, 5), opcode(), opcode(9), opcode(11, 12)], 4, 10), 2);
});
