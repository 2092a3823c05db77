import assert from 'node:assert/strict';
import { test } from 'node:test';
import { UNCHANGED_FILE } from '../../../src/env/paths.ts';
import {
  forgetUnchanged,
  readChangeMarks,
  rememberUnchanged,
  unresolvedProblems,
} from '../../../src/observe/changes.ts';
import type { Reason } from '../../../src/ocf/result.ts';
import { type Machine, makeMachine } from '../ganeti/machine.ts';

const RING = '/var/lib/corosync/ringid_1';
const CIB = '/var/lib/pacemaker/cib/cib.xml';
const STANDING: readonly Reason[] = [{ code: 'GNH205', text: 'Fencing is off.' }];

/** A test on a machine whose last pass found the problems `STANDING` and had nothing to do. */
function onQuietMachine(title: string, body: (machine: Machine) => void): void {
  test(title, () => {
    const machine = makeMachine();
    try {
      machine.put(RING, Buffer.alloc(8, 1));
      machine.put(CIB, '<cib/>');
      rememberUnchanged(machine.env, readChangeMarks(machine.env), STANDING);
      body(machine);
    } finally {
      machine.close();
    }
  });
}

function standing(machine: Machine, laterMs = 0): readonly Reason[] | undefined {
  const clock = { ...machine.env.clock, now: () => Date.now() + laterMs };
  return unresolvedProblems({ ...machine.env, clock });
}

onQuietMachine('the result of the last pass is valid for a minute if nothing changes', (machine) => {
  assert.deepEqual(standing(machine), STANDING);
  assert.deepEqual(standing(machine, 55_000), STANDING);
  assert.equal(standing(machine, 60_000), undefined);
});

onQuietMachine('the result expires if the clock was set back', (machine) => {
  assert.equal(standing(machine, -10_000), undefined);
});

onQuietMachine('the result expires if the membership changes', (machine) => {
  machine.put(RING, Buffer.alloc(8, 2));
  assert.equal(standing(machine), undefined);
});

onQuietMachine('the result expires if the configuration of Pacemaker changes', (machine) => {
  machine.put(CIB, '<cib admin_epoch="1"/>');
  assert.equal(standing(machine), undefined);
});

onQuietMachine('the result expires if the configuration of Pacemaker cannot be read', (machine) => {
  machine.env.files.remove(CIB);
  assert.equal(standing(machine), undefined);
});

onQuietMachine('the result is not used after forgetUnchanged', (machine) => {
  forgetUnchanged(machine.env);
  assert.equal(standing(machine), undefined);
});

for (const text of [
  '',
  'garbage',
  'null',
  '{}',
  `{"ring":1,"cib":"x","until":${Date.now() + 30_000},"problems":[]}`,
  '{"ring":"x"',
]) {
  onQuietMachine(`a saved result of ${JSON.stringify(text)} is ignored`, (machine) => {
    machine.put(UNCHANGED_FILE, text);
    assert.equal(standing(machine), undefined);
  });
}

onQuietMachine('the result is not used if the membership changed during the pass', (machine) => {
  const changeMarks = readChangeMarks(machine.env);
  machine.put(RING, Buffer.alloc(8, 3));
  rememberUnchanged(machine.env, changeMarks, []);
  assert.equal(standing(machine), undefined);
});

test('nothing is saved without a ring id and a configuration of Pacemaker', () => {
  const machine = makeMachine();
  assert.equal(readChangeMarks(machine.env), undefined);
  rememberUnchanged(machine.env, undefined, []);
  assert.equal(machine.read(UNCHANGED_FILE), undefined);
  machine.close();
});
