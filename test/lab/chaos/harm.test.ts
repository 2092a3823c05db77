// Tests what `npm run chaos -- --no-faults` counts as harm.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { Verdict } from '../guests/verdict.ts';
import { type Leave, listHarm } from './harm.ts';

/** shop is away from second 110 on. Before that, its boot is `first`. */
function awayFor(seconds: number, bootAfterwards: string): Verdict {
  const run = { host: 'h1', firstRecord: 0, lastRecord: 0 };
  const runs = [
    { ...run, boot: 'first', fromSeconds: 100, untilSeconds: 110 },
    { ...run, boot: bootAfterwards, fromSeconds: 110 + seconds, untilSeconds: 300 },
  ];
  const absences = [{ fromSeconds: 110, seconds, hasEnded: true }];
  const shop = { acknowledged: 1, lost: 0, twoWritersSeconds: 0, absences, runs };
  return { fromSeconds: 100, guests: new Map([['shop', shop]]) };
}

const STOP: Leave = { guest: 'shop', kind: 'stopped', fromSeconds: 108, untilSeconds: 141 };
const GAP: Leave = { ...STOP, kind: 'unreachable' };

it('a stop that was asked for, a gap of the network and the pause of a migration are no harm', () => {
  assert.deepEqual(listHarm(awayFor(30, 'second'), [], [STOP]), []);
  assert.deepEqual(listHarm(awayFor(30, 'first'), [], [GAP]), []);
  assert.deepEqual(listHarm(awayFor(3, 'first'), [], []), []);
});

it('a leave covers only its own guest and its own time', () => {
  assert.deepEqual(listHarm(awayFor(30, 'first'), [], [{ ...GAP, guest: 'wiki' }]), [
    'shop was away for 30 s at 10 s',
  ]);
  assert.deepEqual(listHarm(awayFor(50, 'second'), [], [STOP]), [
    'shop was away for 50 s at 10 s',
    'shop was restarted at 60 s',
  ]);
});

it('a gap of the network does not hide a restart', () => {
  assert.deepEqual(listHarm(awayFor(30, 'second'), [], [GAP]), ['shop was restarted at 40 s']);
});

it('each loss of power since the beginning is harm', () => {
  const events = [90, 120].map((t) => ({ t, host: 'h2', by: 'lab' as const, event: 'power-off', value: '' }));
  assert.deepEqual(listHarm(awayFor(3, 'first'), events, []), ['h2 lost its power at 20 s']);
});
