// Plans repairs for every combination of disk template, node states, admin state, policy, suspension and tags.
// `UPDATE_GOLDEN=1` writes the table again. Read the difference before you commit it.

import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { compact, decisions, PLACED_COLUMNS, TAGGED_COLUMNS, type TableRow } from './decisions.ts';

const GOLDEN = join(import.meta.dirname, 'decision-table.golden');

const HEAD = `Every decision of autorepair, for review; written by decision-table.slow.test.ts.
1. What is wrong, by where an instance is. Places that come to the same in all cases are one situation.
2. What is done, by the tags that stand: first what is the same in all situations, then each of them.
A row stands for every combination of the values in its cells; * is every value of a column.
+ sets a tag, - removes one. DIAGNOSIS is the sentence of the first part.
`;

const { situations, everywhere } = decisions();
const places = situations.flatMap(({ placed }) => placed);
const cases = [...everywhere, ...situations.flatMap(({ tagged }) => tagged)];

describe('the decision table', () => {
  it('is equal to the reviewed table', () => {
    const text = [
      HEAD,
      '\n1. WHAT IS WRONG\n',
      ...situations.map(({ name, placed }) => section(name, PLACED_COLUMNS, placed, places)),
      '\n2. WHAT IS DONE\n',
      section('in every situation', TAGGED_COLUMNS, everywhere, cases),
      ...situations.map(({ name, tagged }) => section(name, TAGGED_COLUMNS, tagged, cases)),
    ].join('\n');
    if (process.env.UPDATE_GOLDEN === '1') {
      writeFileSync(GOLDEN, text);
    } else {
      assert.equal(text, readFileSync(GOLDEN, 'utf8'), 'the table differs from the one that was reviewed');
    }
  });

  it('gives each situation a different name', () => {
    assert.equal(new Set(situations.map(({ name }) => name)).size, situations.length);
  });
});

/** `all`: rows that contain every value of each column. They show when a cell can be printed as `*`. */
function section(
  name: string,
  columns: readonly string[],
  rows: readonly TableRow[],
  allRows: readonly TableRow[],
): string {
  const every = columns.map(
    (_, index) => new Set(allRows.map(({ cells }) => cells[index]).filter((value) => value !== '-')).size,
  );
  const lines = compact(rows).map(({ cells, outcome }) =>
    [
      ...cells.map((values, index) =>
        values.length > 1 && values.length === every[index] ? '*' : values.join(', '),
      ),
      outcome,
    ].join(' | '),
  );
  return [`${name.toUpperCase()}: ${columns.join(' | ')}`, ...lines].map((line) => `${line}\n`).join('');
}
