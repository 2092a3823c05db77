// Tests that each TypeScript file begins with a comment on what it holds.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { it } from 'node:test';
import { filesOf, PROJECT } from '../runner/files.ts';

/** A shebang may come first. A directive for a tool says nothing about the file. */
const FIRST_LINE = /^(?:#!.*\n)?\/\/ (?!biome-ignore|@ts-)\S/;

it('each TypeScript file begins with a comment line on what it holds', () => {
  const folders = ['src', 'agents', 'ocf-metadata', 'packaging', 'test'];
  const files = filesOf(...folders.map((folder) => `${folder}/**/*.ts`));
  assert.deepEqual(
    files.filter((file) => !FIRST_LINE.test(readFileSync(join(PROJECT, file), 'utf8'))),
    [],
  );
});
