// Checks the invariants in 5,000 random scenarios, always the same ones. `npm run campaign` runs others.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { runOnAllCores } from './on-all-cores.ts';

const RUNS = 5_000;
const SEED = 20_260_101;
const THREADS = 2;

it('no invariant is broken in 5,000 random scenarios', { timeout: 1_200_000 }, async () => {
  const { finished, failures } = await runOnAllCores(RUNS, SEED, THREADS, 'hosts', 1);
  assert.equal(failures.join('\n\n'), '');
  assert.equal(finished, RUNS);
});

it('no invariant is broken in 500 random scenarios with instance repairs', {
  timeout: 600_000,
}, async () => {
  const { finished, failures } = await runOnAllCores(500, SEED, THREADS, 'instances', 1);
  assert.equal(failures.join('\n\n'), '');
  assert.equal(finished, 500);
});
