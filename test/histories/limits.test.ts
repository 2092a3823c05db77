// Tests that the histories excuse exactly what the manual lists.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { readText } from '../docs/project.ts';
import { CLUSTERS } from './clusters.ts';
import { findLimit, LIMITS } from './limits.ts';

const TWO_WRITERS = 'invariant 9: web: two guests have written at the same time';

function isExcused(log: readonly string[], failures: readonly string[]): boolean {
  const cluster = CLUSTERS.find(({ nodes }) => nodes === 3) ?? assert.fail();
  return findLimit({ cluster, history: [], failures, scenario: log.join('\n') }) !== undefined;
}

it('the manual lists the same limits as the histories', () => {
  const sections = readText('docs/explanation/limits.md').split(/^## /m);
  const section = sections.find((text) => text.startsWith('Sequences of outages'));

  assert.deepEqual(
    section?.match(/(?<=^- \*\*).*?(?=\*\*)/gm),
    LIMITS.map(({ title }) => title),
  );
});

it('two writers are excused only if a majority has formed without the lone survivor', () => {
  assert.equal(isExcused(['> expect-votes h2 1', 'corosync: ring 8: h1 h3'], [TWO_WRITERS]), true);
  assert.equal(isExcused(['> expect-votes h2 1', 'corosync: ring 8: h1 h2'], [TWO_WRITERS]), false);
  assert.equal(isExcused(['corosync: ring 8: h1 h3'], [TWO_WRITERS]), false);
});

it('a limit does not hide another failure of the same history', () => {
  const failures = [TWO_WRITERS, 'invariant 0: CRASH'];
  assert.equal(isExcused(['> expect-votes h2 1', 'corosync: ring 8: h1 h3'], failures), false);
});
