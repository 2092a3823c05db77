import assert from 'node:assert/strict';
import { globSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { it } from 'node:test';
import { SUITE_BUDGET } from './bench/scenarios.ts';

const FOLDER = join(import.meta.dirname, 'scenarios');

it(`there are at least ${SUITE_BUDGET.scenarios} scenarios, not counting twice what runs the same`, () => {
  const folders = readdirSync(FOLDER, { withFileTypes: true }).filter((entry) => entry.isDirectory());
  const runs = folders.map(({ name }) =>
    ['cluster.json', 'commands'].map((file) => readFileSync(join(FOLDER, name, file), 'utf8')).join(''),
  );
  const distinct = new Set(runs).size;
  assert.ok(distinct >= SUITE_BUDGET.scenarios, `${distinct} of ${folders.length} are distinct`);
});

/** So many comments name a scenario. Lower it only if a safety mechanism is removed on purpose. */
const SAFETY_MECHANISMS = 38;

it('the scenarios that the comments of safety mechanisms name exist', () => {
  const named = globSync(join(import.meta.dirname, '../src/*/*.ts')).flatMap((file) =>
    [...readFileSync(file, 'utf8').matchAll(/Scenario: `(.*?)`/g)].map(([, name = '']) => name),
  );
  const existing = readdirSync(FOLDER);
  assert.deepEqual(
    named.filter((name) => !existing.includes(name)),
    [],
  );
  assert.ok(named.length >= SAFETY_MECHANISMS, `only ${named.length} comments name a scenario`);
});
