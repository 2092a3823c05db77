// Which stages `npm run qualify` runs, in which order, and what its record says.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import type { Qualification } from '../../packaging/release/qualification.ts';
import { qualify } from '../qualify/qualify.ts';
import { listStages, type Stage } from '../qualify/stages.ts';
import { listDrills } from './drill-parts.ts';

const STAGES: readonly Stage[] = [
  { name: 'tests', npm: [] },
  { name: 'short', npm: [], seconds: 1, test: 'a' },
  { name: 'long', npm: [], seconds: 9, test: 'b' },
  { name: 'large', npm: [], test: 'c' },
];

async function runWith({
  previous = undefined as Qualification | undefined,
  programs = 'one',
  stages = STAGES,
  fails = '',
  only = /^/,
}) {
  const running = new Set<string>();
  const starts: string[] = [];
  const saved: Qualification[] = [];
  const run = async ({ name }: Stage) => {
    starts.push([...running.add(name)].join('+'));
    await setImmediate();
    running.delete(name);
    return name !== fails;
  };
  const record = await qualify({
    stages,
    only,
    programs,
    previous,
    run,
    save: (each) => saved.push(structuredClone(each)),
  });
  return { record, starts, saved };
}

it('two drills run side by side, every other stage runs alone, and a failure stops nothing', async () => {
  const { record, starts } = await runWith({ fails: 'tests' });
  assert.deepEqual(starts, ['tests', 'long', 'long+short', 'large']);
  assert.deepEqual(
    Object.values(record.stages).map(({ outcome }) => outcome),
    ['failed', 'passed', 'passed', 'passed'],
  );
});

it('an interrupted run continues from its record', async () => {
  const { saved } = await runWith({});
  assert.deepEqual((await runWith({ previous: saved[1] })).starts, ['short', 'large']);
});

it('a pattern selects the stages to run, and the others stay open in the record', async () => {
  const { record, starts } = await runWith({ only: /^l/ });
  assert.deepEqual(starts, ['long', 'large']);
  assert.equal(record.stages.tests?.outcome, 'waiting');
});

it('a corrected test is repeated alone, and the record counts its failure', async () => {
  const { record: previous } = await runWith({ fails: 'short' });
  const stages = STAGES.map((stage) => (stage.name === 'short' ? { ...stage, test: 'new' } : stage));
  const { record, starts } = await runWith({ previous, stages });
  assert.deepEqual(starts, ['short']);
  assert.deepEqual(record.stages.short, { outcome: 'passed', seconds: 0, test: 'new', earlierFailures: 1 });
});

it('a drill that has passed runs again when its file changes', async () => {
  const { record: previous } = await runWith({});
  const stages = STAGES.map((stage) => (stage.name === 'long' ? { ...stage, test: 'new' } : stage));
  assert.deepEqual((await runWith({ previous, stages })).starts, ['long']);
});

it('other programs void all results, and what failed last time runs first', async () => {
  const { record: previous } = await runWith({ fails: 'large' });
  assert.deepEqual((await runWith({ previous, programs: 'two' })).starts, [
    'large',
    'tests',
    'long',
    'long+short',
  ]);
});

it('the stages have each drill on Debian 13, and the one with nine nodes runs alone', () => {
  const drills = listStages().filter(({ name }) => name.endsWith('on Debian 13'));
  assert.equal(drills.length, listDrills().length);
  assert.deepEqual(
    drills.filter(({ seconds }) => seconds === undefined).map(({ name }) => name),
    ['drill cluster-sizes on Debian 13'],
  );
});
