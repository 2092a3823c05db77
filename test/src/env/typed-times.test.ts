// The durations and times that an administrator types.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseDuration, parseTimestamp } from '../../../src/env/typed-times.ts';

for (const [text, seconds] of [
  ['30s', 30],
  ['30sec', 30],
  ['90m', 5_400],
  ['60 min', 3_600],
  ['60\u00a0Minutes', 3_600],
  ['2h', 7_200],
  [' 2 h ', 7_200],
  ['1h30m', 5_400],
  ['1 hour 30 mins', 5_400],
  ['1d', 86_400],
  ['500ms', 0.5],
] as const) {
  test(`"${text}" lasts ${seconds} s`, () => assert.equal(parseDuration(text), seconds * 1_000));
}

for (const text of ['', '0h', '2', 'h', '30m1h', '1h1h', '1h30', '-1h', '1.5h', '1,5h', '2h!', '1 month']) {
  test(`"${text}" is not a valid duration`, () => assert.equal(parseDuration(text), undefined));
}

for (const text of [
  '2030-01-31T12:00Z',
  '2030-01-31T12:00:00.000Z',
  '2030-01-31 12:00:00 UTC',
  '2030-01-31 13:00:00+01:00',
  '2030-01-31T07:00-0500',
]) {
  test(`"${text}" is noon in UTC`, () => assert.equal(parseTimestamp(text), Date.UTC(2030, 0, 31, 12)));
}

for (const text of [
  '2030-01-31T12:00',
  '12:00',
  '1800',
  'tomorrow',
  '2030-13-31T12:00Z',
  '2030-02-30T12:00Z',
  '2030-01-31',
]) {
  test(`"${text}" is not a valid timestamp`, () => assert.equal(parseTimestamp(text), undefined));
}
