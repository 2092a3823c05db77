// Tests that a pattern which finds no file is an error.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { filesOf } from './files.ts';

test('a pattern that finds no file is an error, even beside one that finds some', () => {
  assert.deepEqual(filesOf('package.json', 'packag?.json'), ['package.json']);
  assert.throws(() => filesOf('package.json', 'src/gone/*.ts'), /matches src\/gone\/\*\.ts/);
});
