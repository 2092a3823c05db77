// When a new master asks the other candidates to stop their master daemons.

import assert from 'node:assert/strict';
import { describe } from 'node:test';
import type { Env } from '../../../src/env/env.ts';
import { LAST_MASTER_FAILOVER_FILE } from '../../../src/env/paths.ts';
import {
  readOldMasterStopSchedule,
  recordMasterFailoverDone,
  recordMasterFailoverRunning,
} from '../../../src/nodes/old-masters.ts';
import type { Machine } from '../ganeti/machine.ts';
import { onMachine } from '../ganeti/on-machine.ts';

const START_MS = 1_753_000_000_000;

function envAt({ env }: Machine, seconds: number): Env {
  return { ...env, clock: { ...env.clock, now: () => START_MS + seconds * 1_000 } };
}

describe('after a failover', () => {
  onMachine('other masters are stopped in three rounds: at once, after 20 s and after 60 s', (machine) => {
    recordMasterFailoverDone(envAt(machine, 0), 'h1');
    assert.equal(readOldMasterStopSchedule(envAt(machine, 0))?.isDue, true);
    assert.equal(readOldMasterStopSchedule(envAt(machine, 0))?.save(['h3']), true);
    assert.equal(readOldMasterStopSchedule(envAt(machine, 0))?.isDue, false);
    assert.equal(readOldMasterStopSchedule(envAt(machine, 20))?.isDue, true);
    assert.equal(readOldMasterStopSchedule(envAt(machine, 20))?.save([]), true);
    assert.equal(readOldMasterStopSchedule(envAt(machine, 59))?.isDue, false);
    assert.equal(readOldMasterStopSchedule(envAt(machine, 60))?.save([]), false);
    assert.equal(readOldMasterStopSchedule(envAt(machine, 60)), undefined);
  });

  onMachine('the first round is skipped while the failover still runs', (machine) => {
    recordMasterFailoverRunning(envAt(machine, 0), 'h1');
    assert.equal(readOldMasterStopSchedule(envAt(machine, 0))?.isDue, false);
    assert.equal(readOldMasterStopSchedule(envAt(machine, 20))?.isDue, true);
  });

  onMachine('candidates that the last round did not reach are listed until they are reached', (machine) => {
    recordMasterFailoverDone(envAt(machine, 0), 'h1');
    for (let round = 0; round < 3; round++) readOldMasterStopSchedule(envAt(machine, 60))?.save(['h1', 'h3']);
    assert.deepEqual(readOldMasterStopSchedule(envAt(machine, 60))?.unconfirmed, ['h1', 'h3']);
    assert.equal(readOldMasterStopSchedule(envAt(machine, 60))?.takenFrom, 'h1');
    assert.equal(readOldMasterStopSchedule(envAt(machine, 60))?.isDue, false);
    readOldMasterStopSchedule(envAt(machine, 60))?.save(['h1']);
    assert.deepEqual(readOldMasterStopSchedule(envAt(machine, 60))?.unconfirmed, ['h1']);
    readOldMasterStopSchedule(envAt(machine, 60))?.save([]);
    assert.equal(readOldMasterStopSchedule(envAt(machine, 60)), undefined);
  });

  onMachine('a clock that was set back does not delay the next round', (machine) => {
    recordMasterFailoverDone(envAt(machine, 0), 'h1');
    assert.equal(readOldMasterStopSchedule(envAt(machine, -3600))?.isDue, true);
  });
});

describe('without a valid record of a failover', () => {
  onMachine('one round is due if the record is missing, and the old master is unknown', (machine) => {
    assert.equal(readOldMasterStopSchedule(envAt(machine, 0))?.isDue, true);
    assert.equal(readOldMasterStopSchedule(envAt(machine, 0))?.takenFrom, undefined);
    assert.equal(readOldMasterStopSchedule(envAt(machine, 0))?.save([]), false);
    assert.equal(readOldMasterStopSchedule(envAt(machine, 0)), undefined);
  });

  onMachine('all rounds are due if the record is damaged', (machine) => {
    machine.put(LAST_MASTER_FAILOVER_FILE, '');
    assert.equal(readOldMasterStopSchedule(envAt(machine, 0))?.isDue, true);
    machine.put(LAST_MASTER_FAILOVER_FILE, 'garbage');
    assert.equal(readOldMasterStopSchedule(envAt(machine, 0))?.isDue, true);
    assert.equal(readOldMasterStopSchedule(envAt(machine, 0))?.save([]), true);
  });
});
