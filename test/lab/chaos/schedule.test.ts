// Tests the random rounds of `npm run chaos`.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import {
  ACTIVITIES,
  BMC_FAULTS,
  CHORE_DECK,
  CHORES,
  HOST_FAULTS,
  listChores,
  listRounds,
  type Round,
  SMALL_FAULTS,
} from './schedule.ts';

function firstRounds(seed: number): readonly Round[] {
  const rounds = listRounds(seed);
  return Array.from({ length: 500 }, () => rounds.next().value);
}

it('a seed repeats its rounds, and another seed gives others', () => {
  assert.deepEqual(firstRounds(1), firstRounds(1));
  assert.notDeepEqual(firstRounds(1), firstRounds(2));
});

it('each kind of fault comes during each activity', () => {
  const seen = new Set(
    firstRounds(1).flatMap(({ activity, faults }) => faults.map(({ kind }) => `${kind} during ${activity}`)),
  );
  assert.equal(seen.size, (HOST_FAULTS.length + SMALL_FAULTS.length + BMC_FAULTS.length) * ACTIVITIES.length);
});

it('the first chores have each kind, in an order that the seed decides', () => {
  const firstKinds = (seed: number): readonly string[] => {
    const chores = listChores(seed);
    return CHORE_DECK.map(() => chores.next().value.kind);
  };
  assert.deepEqual(new Set(firstKinds(1)), new Set(CHORES));
  assert.deepEqual(firstKinds(1), firstKinds(1));
  assert.notDeepEqual(firstKinds(1), firstKinds(2));
});

it('each round has a fault, and takes at most one host away', () => {
  for (const { faults } of firstRounds(1)) {
    assert.ok(faults.length > 0);
    assert.ok(faults.filter(({ kind }) => HOST_FAULTS.some((hostFault) => hostFault === kind)).length <= 1);
  }
});
