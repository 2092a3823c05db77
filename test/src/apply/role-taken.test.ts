import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  readStopRounds,
  type StopRounds,
  saveFailoverDone,
  saveFailoverRunning,
} from '../../../src/apply/old-masters.ts';
import { MASTER_TAKEN } from '../../../src/env/paths.ts';
import { makeMachine } from '../ganeti/machine.ts';

const SECOND = 1_000;

interface Host {
  pass(ms: number): void;
  taken(): void;
  taking(): void;
  left(): StopRounds | undefined;
  put(text: string): void;
}

function onHost(title: string, body: (host: Host) => void): void {
  it(title, () => {
    const machine = makeMachine();
    let nowMs = 1_753_000_000_000;
    const env = { ...machine.env, clock: { ...machine.env.clock, now: () => nowMs } };
    try {
      body({
        pass: (ms) => {
          nowMs += ms;
        },
        taken: () => saveFailoverDone(env, 'h1'),
        taking: () => saveFailoverRunning(env, 'h1'),
        left: () => readStopRounds(env),
        put: (text) => machine.put(MASTER_TAKEN, text),
      });
    } finally {
      machine.close();
    }
  });
}

describe('after a failover', () => {
  onHost(
    'other masters are stopped in three rounds: at once, after 20 s and after 60 s',
    ({ pass, taken, left }) => {
      taken();
      assert.equal(left()?.due, true);
      assert.equal(left()?.save(['h3']), true);
      assert.equal(left()?.due, false);
      pass(20 * SECOND);
      assert.equal(left()?.due, true);
      assert.equal(left()?.save([]), true);
      pass(39 * SECOND);
      assert.equal(left()?.due, false);
      pass(SECOND);
      assert.equal(left()?.save([]), false);
      assert.equal(left(), undefined);
    },
  );

  onHost('the first round is skipped while the failover still runs', ({ pass, taking, left }) => {
    taking();
    assert.equal(left()?.due, false);
    pass(20 * SECOND);
    assert.equal(left()?.due, true);
  });

  onHost(
    'candidates that the last round did not reach are listed until they are reached',
    ({ taken, pass, left }) => {
      taken();
      pass(60 * SECOND);
      for (let round = 0; round < 3; round++) left()?.save(['h1', 'h3']);
      assert.deepEqual(left()?.unconfirmed, ['h1', 'h3']);
      assert.equal(left()?.takenFrom, 'h1');
      assert.equal(left()?.due, false);
      left()?.save(['h1']);
      assert.deepEqual(left()?.unconfirmed, ['h1']);
      left()?.save([]);
      assert.equal(left(), undefined);
    },
  );

  onHost('a clock that was set back does not delay the next round', ({ taken, pass, left }) => {
    taken();
    pass(-3_600 * SECOND);
    assert.equal(left()?.due, true);
  });
});

describe('without a valid record of a failover', () => {
  onHost('one round is due if the record is missing, and the old master is unknown', ({ left }) => {
    assert.equal(left()?.due, true);
    assert.equal(left()?.takenFrom, undefined);
    assert.equal(left()?.save([]), false);
    assert.equal(left(), undefined);
  });

  onHost('all rounds are due if the record is damaged', ({ left, put }) => {
    put('');
    assert.equal(left()?.due, true);
    put('garbage');
    assert.equal(left()?.due, true);
    assert.equal(left()?.save([]), true);
  });
});
