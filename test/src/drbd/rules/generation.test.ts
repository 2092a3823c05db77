// When DRBD's metadata prove that two inactive copies have the same data.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  canEqualizeInOrder,
  formatGeneration,
  isBitmapEmpty,
  parseGeneration,
} from '../../../../src/drbd/rules/generation.ts';

const SHARED = '0A5C7E19B3D2F846';
const WITH_ROLE_BIT = '0A5C7E19B3D2F847';
const NEWER = 'E1F04B6A92C7D351';
const NONE = '0000000000000000';

const PLAIN = { uuid: SHARED, claimsNewerData: false, isOutdated: false, isSealed: false };

function parse(current: string, bitmap: string, flags: string): ReturnType<typeof parseGeneration> {
  return parseGeneration(`${[current, bitmap, NONE, NONE, ...flags].join(':')}\n`);
}

describe('a copy', () => {
  for (const [title, current, bitmap, flags, expected] of [
    ['has no seal after DRBD has used it', SHARED, NONE, '1100000', {}],
    ['is sealed by the role bit', WITH_ROLE_BIT, NONE, '1100000', { isSealed: true }],
    ['loses its seal when it is marked as outdated', WITH_ROLE_BIT, NONE, '1000000', { isOutdated: true }],
    ['claims newer data with a new UUID', NEWER, WITH_ROLE_BIT, '1100000', { claimsNewerData: true }],
    ['claims newer data if it calls its peer outdated', SHARED, NONE, '1100010', { claimsNewerData: true }],
  ] as const) {
    it(title, () => assert.deepEqual(parse(current, bitmap, flags), { ...PLAIN, ...expected }));
  }

  for (const [title, flags] of [
    ['is inconsistent', '0000000'],
    ['was primary when its node died', '1110000'],
    ['was connected when its node died', '1101000'],
    ['needs a full sync', '1100100'],
    ['has not been synchronized since a crash', '1100001'],
  ] as const) {
    it(`has no generation if it ${title}`, () => assert.equal(parse(WITH_ROLE_BIT, NONE, flags), undefined));
  }

  it('gets the role bit only if it is to be sealed', () => {
    assert.equal(formatGeneration(SHARED, true), `${WITH_ROLE_BIT}:0::::1::::0`);
    assert.equal(formatGeneration(SHARED, false), `${SHARED}:0::::1::::0`);
  });
});

describe('the copies of two nodes', () => {
  const claiming = { ...PLAIN, claimsNewerData: true };

  for (const [title, first, second, expected] of [
    ['are equalized beginning with the one that claims newer data', { b: claiming }, { b: PLAIN }, true],
    ['are not equalized in the other order', { b: PLAIN }, { b: claiming }, false],
    ['differ if one disk has two generations', { b: PLAIN }, { b: { ...PLAIN, uuid: NEWER } }, false],
    ['differ if the first has no generation for a disk', {}, { b: PLAIN }, false],
    ['differ if neither has a generation for a disk', {}, {}, false],
  ] as const) {
    it(title, () =>
      assert.equal(canEqualizeInOrder(['a', 'b'], { a: PLAIN, ...first }, { a: PLAIN, ...second }), expected),
    );
  }
});

describe('a bitmap', () => {
  const ZEROS = `12 times 0x${NONE};`;
  const LAST_WORD_SECTOR = 12 * 64 * 8;

  for (const [title, sectors, words, expected] of [
    ['is empty if it has only zeros', LAST_WORD_SECTOR, ZEROS, true],
    [
      'is empty despite bits beyond the end of the disk',
      LAST_WORD_SECTOR + 16,
      `${ZEROS} 0xFFFFFFFFFFFFFFFC;`,
      true,
    ],
    ['shows a write to the last sector', LAST_WORD_SECTOR + 17, `${ZEROS} 0x0000000000000004;`, false],
    ['shows a write near the start', LAST_WORD_SECTOR, `0x8000000000000000; ${ZEROS}`, false],
    ['proves nothing if it is too short', LAST_WORD_SECTOR + 1, ZEROS, false],
    ['proves nothing if the disk has no size', 0, ZEROS, false],
  ] as const) {
    const dump = `uuid {\n    0x${SHARED};\n}\nla-size-sect ${sectors};\nbm {\n   # at 0kB\n    ${words}\n}\n`;
    it(title, () => assert.equal(isBitmapEmpty(dump), expected));
  }
});
