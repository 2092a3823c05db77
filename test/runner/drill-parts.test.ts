// Tests the division of the drills into parts, and that the workflows run every part.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parse } from 'yaml';
import { readText } from '../docs/project.ts';
import { divideIntoParts, estimateSeconds, listDrills } from './drill-parts.ts';

const drillsOf = (...minutes: readonly number[]) =>
  minutes.map((length, index) => ({ name: `drill-${index}`, seconds: length * 60 }));

test('one lab runs the short files while the other runs a long one', () => {
  assert.equal(estimateSeconds(drillsOf(5, 30, 10, 10)), 30 * 60);
  assert.equal(estimateSeconds(drillsOf(20, 20, 20)), 40 * 60);
});

test('short files fill the room that the long ones leave in a part', () => {
  const parts = divideIntoParts(drillsOf(30, 5, 30, 30));
  const minutes = parts.map((part) => part.map(({ seconds }) => seconds / 60));

  assert.deepEqual(minutes, [[30, 30, 5], [30]]);
});

test('a file that is too long for a part must be split', () => {
  assert.throws(() => divideIntoParts(drillsOf(46)), /drill-0 takes 2760 s .* Split the file/);
});

test('every drill file is in exactly one part, and no part is planned for more than 45 minutes', () => {
  const drills = listDrills();
  const parts = divideIntoParts(drills);

  assert.equal(parts.flat().length, drills.length);
  assert.deepEqual(new Set(parts.flat()), new Set(drills));
  assert.ok(parts.every((part) => estimateSeconds(part) <= 45 * 60));
});

test('the matrix of the workflow drills.yml lists every part', () => {
  const { strategy } = parse(readText('.github/workflows/drills.yml')).jobs.part;
  const numbers = divideIntoParts(listDrills()).map((_, index) => index + 1);

  assert.deepEqual(strategy.matrix.part, numbers);
});
