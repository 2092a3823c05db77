// Checks the invariants in random scenarios, always the same ones. `npm run campaign` runs others.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { Subject } from './campaign.ts';
import { runOnAllCores } from './on-all-cores.ts';

const SEED = 20_260_101;
const THREADS = 2;

/** A group that takes longer than this is assumed to hang. The limit leaves room for a busy machine. */
const HANG_MS = 60 * 60_000;

/** A scenario with instances costs as much as several without. Two subjects of one block each run side by side. */
const GROUPS: readonly (readonly { readonly subject: Subject; readonly runs: number }[])[] = [
  [{ subject: 'hosts', runs: 4_000 }],
  [{ subject: 'instances', runs: 500 }],
  [
    { subject: 'uneven', runs: 100 },
    { subject: 'hostile', runs: 100 },
  ],
  [
    { subject: 'life', runs: 100 },
    { subject: 'life-and-faults', runs: 100 },
  ],
];

for (const group of GROUPS) {
  const title = group.map(({ subject, runs }) => `${runs} of ${subject}`).join(', ');
  it(`no invariant is broken in random scenarios: ${title}`, { timeout: HANG_MS }, async () => {
    const outcomes = await Promise.all(
      group.map(({ subject, runs }) => runOnAllCores(runs, SEED, THREADS / group.length, subject, 1)),
    );
    assert.equal(outcomes.flatMap(({ failures }) => failures).join('\n\n'), '');
    assert.deepEqual(
      outcomes.map(({ finished }) => finished),
      group.map(({ runs }) => runs),
    );
  });
}
