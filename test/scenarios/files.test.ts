// Tests how the scenarios are grouped and named, how many there are, and that comments name real ones.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { describe, it } from 'node:test';
import { SUITE_BUDGET } from '../bench/scenarios.ts';
import { filesOf, PROJECT } from '../runner/files.ts';
import { findScenario, listScenarios } from './files.ts';

/** So many comments name a scenario. Lower it only if a safety mechanism is removed on purpose. */
const SAFETY_MECHANISMS = 39;

describe('the scenarios', () => {
  const scenarios = listScenarios();
  const names = scenarios.map(({ name }) => name);

  it('are grouped in folders that are named as those of src', () => {
    const folders = filesOf('src/*').map((folder) => basename(folder));
    const subjects = new Set(scenarios.map(({ subject }) => subject));
    assert.deepEqual(
      [...subjects].filter((subject) => !folders.includes(subject)),
      [],
    );
  });

  it('have names that are unique over all subjects', () => {
    assert.deepEqual(
      names.filter((name, index) => names.indexOf(name) !== index),
      [],
    );
  });

  it('are found by name, and an unknown name is an error', () => {
    const { name, path } = scenarios.at(-1) ?? assert.fail('there is no scenario');
    assert.equal(findScenario(name), path);
    assert.throws(() => findScenario('nothing-happens'), /there is no scenario/);
  });

  it(`are at least ${SUITE_BUDGET.scenarios}, not counting twice what runs the same`, () => {
    const runs = scenarios.map(
      ({ path }) => /^--- cluster$.*^--- expected$/ms.exec(readFileSync(path, 'utf8'))?.[0],
    );
    const distinct = new Set(runs).size;
    assert.ok(distinct >= SUITE_BUDGET.scenarios, `${distinct} of ${scenarios.length} are distinct`);
  });

  it('that the comments of safety mechanisms name exist', () => {
    const named = filesOf('src/**/*.ts').flatMap((file) => {
      const comments = readFileSync(join(PROJECT, file), 'utf8').matchAll(/Scenario:[\s*/]*`?([\w-]*)/g);
      return [...comments].map(([, name = '']) => name);
    });
    assert.deepEqual(
      named.filter((name) => !names.includes(name)),
      [],
    );
    assert.ok(named.length >= SAFETY_MECHANISMS, `only ${named.length} comments name a scenario`);
  });
});
