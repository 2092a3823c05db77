// Tests that a renamed file cannot drop out of the mutation runs unnoticed.

import assert from 'node:assert/strict';
import { globSync } from 'node:fs';
import { it } from 'node:test';
import { PROJECT } from '../runner/files.ts';
import { CALLERS } from './callers.ts';
import { SAFETY_RULES, TESTS } from './rules.ts';

/** Expands `a/{b,c}.ts` to `a/b.ts` and `a/c.ts`. */
function expandBraces(pattern: string): readonly string[] {
  const [group, names] = /\{(.*)\}/.exec(pattern) ?? [];
  if (group === undefined || names === undefined) return [pattern];

  return names.split(',').map((name) => pattern.replace(group, name));
}

it('each name in the patterns of the mutation runs matches a file', () => {
  const ofCallers = Object.entries(CALLERS).flatMap(([folder, { sources, tests }]) => [
    `src/${folder}/${sources}.ts`,
    `test/src/${folder}/${tests}.test.ts`,
  ]);
  const patterns = [...SAFETY_RULES, ...TESTS, ...ofCallers].flatMap(expandBraces);

  assert.deepEqual(
    patterns.filter((pattern) => globSync(pattern, { cwd: PROJECT }).length === 0),
    [],
  );
});
