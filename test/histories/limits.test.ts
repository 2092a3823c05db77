// Tests that the histories excuse exactly what the manual lists.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { LONGER_OUTAGES } from '../../src/setup/rules/longer-outages.ts';
import { readText } from '../docs/project.ts';
import { CLUSTERS } from './clusters.ts';
import { EXCEPTIONS } from './exceptions.ts';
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

it('the manual, setup and the histories have the same cases in which arming makes an outage longer', () => {
  const sections = readText('docs/explanation/failures.md').split(/^## /m);
  const section = sections.find((text) => text.startsWith('When arming makes an outage longer'));
  const rows = section?.match(/(?<=^\| ).*?(?= \|)/gm)?.slice(2);

  assert.deepEqual(
    rows,
    Object.values(LONGER_OUTAGES).map(({ title }) => title),
  );
  assert.deepEqual(
    rows,
    EXCEPTIONS.map(({ name }) => LONGER_OUTAGES[name].title),
  );
});

it('each example names a cluster on which the histories run', () => {
  for (const { example } of [...LIMITS, ...EXCEPTIONS]) {
    assert.ok(
      CLUSTERS.some(({ name }) => name === example.cluster),
      example.cluster,
    );
  }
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
