// Tests that a name has one meaning in src/, so that a search for the name finds one thing.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { it } from 'node:test';
import { filesOf, PROJECT } from '../runner/files.ts';

/** Returns each name that more than one file declares, with these files. The first group of `pattern` is the name. */
function listRepeatedNames(pattern: RegExp, isExempt: (name: string, file: string) => boolean): string[] {
  const declarations = filesOf('src/**/*.ts').flatMap((file) => {
    const matches = readFileSync(join(PROJECT, file), 'utf8').matchAll(pattern);
    const names = new Set([...matches].map(([, name = '']) => name));
    return [...names].filter((name) => !isExempt(name, file)).map((name) => ({ name, file }));
  });
  assert.notEqual(declarations.length, 0);
  return [...Map.groupBy(declarations, ({ name }) => name)]
    .filter(([, same]) => same.length > 1)
    .map(([name, same]) => `${name}: ${same.map(({ file }) => file).join(', ')}`);
}

it('no two types have the same name, whether they are exported or not', () => {
  // In the file of a command, `Options` always means the options of that command.
  const isExempt = (name: string, file: string): boolean => name === 'Options' && file.startsWith('src/cli/');
  assert.deepEqual(listRepeatedNames(/^(?:export )?(?:type|interface|class) (\w+)/gm, isExempt), []);
});

it('no two exported functions or constants have the same name', () => {
  // Each agent implements these actions under the names that the OCF standard gives them.
  const isExempt = (name: string, file: string): boolean =>
    ['start', 'stop', 'monitor'].includes(name) && file.startsWith('src/ocf-actions/');
  assert.deepEqual(listRepeatedNames(/^export (?:async )?(?:function\*?|const) (\w+)/gm, isExempt), []);
});
