// Tests which files `npm test` runs for its arguments.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { readText } from '../docs/project.ts';
import { filesOf } from './files.ts';
import { SCENARIOS_FILE } from './run-files.ts';
import { listStageFiles, listSubjects, STAGES, selectStages } from './stages.ts';

describe('npm test', () => {
  it('runs the quick stages by default', () => {
    const names = selectStages([]).map(({ name }) => name);
    assert.deepEqual(names, ['unit', 'programs', 'contract', 'lab', 'kill']);
  });

  it('has a stage for every test file', () => {
    const staged = new Set(STAGES.flatMap(listStageFiles));
    const forgotten = filesOf('test/**/*.test.ts').filter((file) => !staged.has(file));
    assert.deepEqual(forgotten, []);
  });

  it('leaves the long scenarios to a stage that .ci/run runs', () => {
    const lengths = STAGES.filter((stage) => listStageFiles(stage).includes(SCENARIOS_FILE)).map(
      ({ name, variables }) => `${name}: ${variables?.SCENARIO_LENGTH ?? 'all'}`,
    );

    assert.deepEqual(lengths, ['unit: short', 'long: long', 'coverage: all']);
    assert.match(readText('.ci/run'), /^timed npm test -- long$/m);
  });

  it('runs the quick unit tests and the scenarios of a subject', () => {
    const quick = filesOf('test/src/repair/**/*.test.ts').filter((file) => !file.includes('.slow.'));
    assert.deepEqual(selectStages(['repair']).flatMap(listStageFiles), [SCENARIOS_FILE, ...quick]);
  });

  it('has tests for every folder of src, and builds nothing for them', () => {
    const stages = selectStages(listSubjects());
    assert.equal(stages.length, filesOf('src/*').length);

    for (const stage of stages) {
      assert.ok(stage.isSourceOnly, stage.name);
      assert.notDeepEqual(listStageFiles(stage), [], stage.name);
    }
  });
});
