// Tests that the protocol pages for maintainers name only files, functions and tests that exist.

import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { filesOf } from '../runner/files.ts';
import { PROJECT, readText } from './project.ts';

const SOURCE_WORDS = new Set(filesOf('src/**/*.ts').flatMap((file) => readText(file).match(/\w+/g) ?? []));

for (const page of filesOf('docs/internals/*.md')) {
  describe(page, () => {
    const text = readText(page);
    const paths = text.match(/(?<=`)(?:src|test|agents)\/[\w/.-]+(?=`)/g) ?? [];

    it('names only files that exist', () => {
      assert.notEqual(paths.length, 0);
      assert.deepEqual(
        paths.filter((path) => !existsSync(join(PROJECT, path))),
        [],
      );
    });

    it('names only functions that exist', () => {
      const names = text.match(/(?<=`)[a-z]+[A-Z]\w*(?=`)/g) ?? [];

      assert.notEqual(names.length, 0);
      assert.deepEqual(
        names.filter((name) => !SOURCE_WORDS.has(name)),
        [],
      );
    });

    it('quotes only titles that its test files have', () => {
      const tests = paths
        .filter((path) => path.endsWith('.ts'))
        .map(readText)
        .join('\n');
      // The last column of a table names the tests.
      const titles = text.match(/(?<= ")[^"|\n]+(?="[^|\n]*\|$)/gm) ?? [];

      assert.deepEqual(
        titles.filter((title) => !tests.includes(title)),
        [],
      );
    });
  });
}
