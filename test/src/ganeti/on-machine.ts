// Gives a test, or a group of tests, a `Machine` that is closed afterwards.

import { after, test } from 'node:test';
import { type Machine, makeMachine } from './machine.ts';

/** Defines a test with its own Machine, which is closed at the end. */
export function onMachine(title: string, body: (machine: Machine) => void | Promise<void>): void {
  test(title, async () => {
    const machine = makeMachine();
    try {
      await body(machine);
    } finally {
      machine.close();
    }
  });
}

/** Returns a Machine that is closed at the end of the current test, suite or file. */
export function scopedMachine(): Machine {
  const machine = makeMachine();
  after(() => machine.close());
  return machine;
}
