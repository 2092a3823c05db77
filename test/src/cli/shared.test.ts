// Tests the JSON that the commands print.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { formatJson } from '../../../src/cli/shared.ts';
import { replaceControlCharacters } from '../../../src/env/format.ts';

it('JSON keeps the exact name of an instance, although control characters are replaced in all output', () => {
  const status = { instance: 'größe\u0001\u007f\u009b\u202e' };
  assert.deepEqual(JSON.parse(replaceControlCharacters(formatJson(status))), status);
});
