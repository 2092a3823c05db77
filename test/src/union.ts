// Reads the members of a union type from the source code, so that a test can cover each of them.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { filesOf, PROJECT } from '../runner/files.ts';

/** Returns the values of a union type of strings. Reads the source code, because types do not exist at run time. */
export function membersOf(type: string): readonly string[] {
  const texts = filesOf('src/**/*.ts').map((file) => readFileSync(join(PROJECT, file), 'utf8'));
  const [union, ...more] = texts.flatMap((text) => text.split(`type ${type} =`)[1]?.split(';')[0] ?? []);
  assert.ok(union !== undefined, `src does not declare ${type}`);
  assert.equal(more.length, 0, `src declares ${type} more than once`);
  const members = [...union.matchAll(/'([a-z-]+)'/g)].map(([, name = '']) => name);
  assert.notEqual(members.length, 0, `${type} is not a union of strings`);
  return members;
}
