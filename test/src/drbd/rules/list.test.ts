// Which copies the list calls good. The mirror has its primary copy on `a`, and its secondary on `b`.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  type CopyList,
  EMPTY_LIST,
  findEntries,
  isCopyGood,
  isMirrorReplaced,
  listEntries,
} from '../../../../src/drbd/rules/list.ts';
import { acceptedOn, aheadOn, listOf, mirrorOf, SINCE_MS, VOLUME } from '../devices.ts';

const listGood = (list: CopyList): string =>
  ['a', 'b', 'c'].filter((node) => isCopyGood(list, VOLUME, node, node === 'a')).join(' ');

const CURRENT = mirrorOf('current');
const LATER = { seconds: CURRENT.seconds + 1 };

const CASES: readonly (readonly [title: string, list: CopyList, good: string])[] = [
  ['no copy without an entry', listOf(), ''],
  ['both copies of a mirror that was in sync', listOf(CURRENT), 'a b'],
  ['only the copy that is free', listOf(mirrorOf('free')), 'a'],
  ['only the copy that is ahead', listOf(CURRENT, aheadOn('b')), 'b'],
  ['a copy that is ahead, although its peer was free', listOf(mirrorOf('free'), aheadOn('b')), 'b'],
  ['a copy that is ahead without a mirror record', listOf(aheadOn('c')), 'c'],
  ['neither copy after a split brain', listOf(CURRENT, aheadOn('a'), aheadOn('b')), ''],
  [
    'the copies of the newest mirror record',
    listOf(CURRENT, { ...mirrorOf('current', 'b', 'c'), ...LATER }),
    'b c',
  ],
  ['no copy if two mirror records are equally old', listOf(CURRENT, mirrorOf('current', 'b', 'c')), ''],
  [
    'no copy if the newest record has an unknown word',
    listOf(CURRENT, { ...mirrorOf('odd', 'b', 'a'), ...LATER }),
    '',
  ],
  ['no copy if one has an unknown word for ahead', listOf(CURRENT, { ...aheadOn('a'), state: 'odd' }), ''],
  ['no copy of another volume', listOf({ ...CURRENT, volume: 'other' }), ''],
  ['no current copy without a majority', { ...listOf(CURRENT), mode: 'ahead-only' }, ''],
  [
    'a copy that is ahead even without a majority',
    { ...listOf(CURRENT, aheadOn('b')), mode: 'ahead-only' },
    'b',
  ],
  ['the primary copy without the handler', EMPTY_LIST, 'a'],
  [
    'no copy without the handler if the secondary is ahead',
    { ...listOf(aheadOn('b')), mode: 'unenforced' },
    '',
  ],
  ['an accepted copy without the handler', { ...listOf(acceptedOn('b')), mode: 'unenforced' }, 'b'],
];

for (const [title, list, good] of CASES) {
  it(`the list calls good ${title}`, () => assert.equal(listGood(list), good));
}

it('an empty list has no entries, and no handler', () =>
  assert.deepEqual([listEntries(EMPTY_LIST, VOLUME), EMPTY_LIST.siteHelper], [[], undefined]));

it('each copy has one entry, with the time at which it got its state', () =>
  assert.deepEqual(listEntries(listOf(mirrorOf('free'), aheadOn('b')), VOLUME), [
    aheadOn('b'),
    { node: 'a', state: 'free', sinceMs: SINCE_MS },
  ]));

it('the secondary copy of a mirror is current', () =>
  assert.equal(findEntries(listOf(mirrorOf('free')), VOLUME, 'b').own?.state, 'current'));

it('a consent ends the entry of the other copy, whatever else is stored', () => {
  assert.deepEqual(listEntries(listOf(CURRENT, acceptedOn('b')), VOLUME), [acceptedOn('b')]);
  assert.equal(findEntries(listOf(CURRENT, acceptedOn('b'), aheadOn('c')), VOLUME, 'a').own, undefined);
});

describe('the mirror on a and b', () => {
  for (const [title, list, isReplaced] of [
    ['is not replaced if nothing is listed', listOf(), false],
    ['is not replaced after a split brain', listOf(aheadOn('a'), aheadOn('b')), false],
    ['is not replaced while one of its copies is good', listOf(mirrorOf('current', 'b', 'c')), false],
    ['is not replaced while one of its copies is ahead', listOf(aheadOn('b'), aheadOn('c')), false],
    ['is replaced if another node is ahead', listOf(CURRENT, aheadOn('c')), true],
    ['is replaced if another node is free', listOf(mirrorOf('free', 'c', 'b')), true],
    ['is replaced if two other nodes are current', listOf(mirrorOf('current', 'c', 'd')), true],
  ] as const) {
    it(title, () => assert.equal(isMirrorReplaced(list, VOLUME, ['a', 'b']), isReplaced));
  }
});
