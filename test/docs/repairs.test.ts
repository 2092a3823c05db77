// Tests that the pages on repairs agree with the code.

import assert from 'node:assert/strict';
import { describe, it, test } from 'node:test';
import { REPAIR_TYPES } from '../../src/repair/facts.ts';
import { AUTOREPAIR_PREFIX, parseRepairTag } from '../../src/repair/tags.ts';
import { DANGERS } from '../contract/harep-cases-danger.ts';
import { OTHERS } from '../contract/harep-cases-other.ts';
import { SAME } from '../contract/harep-cases-same.ts';
import { readText } from './project.ts';

const PAGE = readText('docs/how-to/repair-policy.md');

describe('docs/how-to/repair-policy.md', () => {
  it('shows commands with tags that the code understands', () => {
    const commands = [...PAGE.matchAll(/^gnt-(\w+) add-tags (.*autorepair.*)$/gm)];
    assert.equal(commands.length, 4);
    for (const [, , rest = ''] of commands) {
      const tag = rest.slice(rest.indexOf(AUTOREPAIR_PREFIX)).replace(/\$\(date[^)]*\)/, '1763740800');
      const read = parseRepairTag(tag);
      assert.ok(read !== undefined && read.kind !== 'unclear' && read.kind !== 'unreadable-suspend', tag);
    }
  });
});

test('docs/how-to/repair-policy.md lists every permission in the order of risk', () => {
  const table = PAGE.split('| Policy | Allows | Cost |')[1]?.split('\n\n')[0] ?? '';
  assert.deepEqual(
    [...table.matchAll(/^\| `([a-z-]+)` \|/gm)].map(([, type]) => type),
    [...REPAIR_TYPES],
  );
});

const CASES = [...SAME, ...DANGERS, ...OTHERS];

test('each difference from harep has a row in the documentation, and each row has a test case', () => {
  const section = readText('test/contract/harep-differences.md');
  const rows = [...section.matchAll(/^\| ([A-Z].*?) \| \S.* \|$/gm)].map(([, difference]) => difference);
  const shown = new Set(CASES.flatMap(({ differs }) => differs ?? []));
  assert.deepEqual([...rows].sort(), [...shown].sort());
});

test('a test case names a difference exactly if gnt-ha must behave differently from harep', () => {
  const wrong = CASES.filter(({ ours, differs }) => (ours === 'same') !== (differs === undefined));
  assert.deepEqual(wrong, []);
});

test('a test case with a difference expects different results from gnt-ha and harep', () => {
  const sameCases = CASES.filter(({ ours, harep }) => {
    if (ours === 'same') return false;
    const keys = Object.keys(ours) as (keyof typeof ours)[];
    return keys.every((key) => JSON.stringify(ours[key]) === JSON.stringify(harep[key]));
  });
  assert.deepEqual(sameCases, []);
});
