// Tests that the calls which can harm are reached only through src/permissions, whose functions ask the table.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { readText } from '../docs/project.ts';
import { filesOf } from '../runner/files.ts';

const CODE = new Map(
  filesOf('src/**/*.ts').map((file) => [file, readText(file).replace(/^\s*(\*|\/\/|\/\*).*$/gm, '')]),
);

it('only src/permissions imports the calls that change something, apart from those without a row', () => {
  const importers = [...CODE].filter(
    ([file, code]) => !/\/(changes|permissions)\//.test(file) && code.includes('/changes/'),
  );
  assert.deepEqual(importers.map(([file]) => file).toSorted(), [
    'src/check/observe.ts',
    'src/cli/fence.ts',
    'src/cli/pause.ts',
    'src/daemon/cleanup-task.ts',
    'src/fencing/restart.ts',
    'src/instances/migrations.ts',
    'src/instances/node-hook.ts',
    'src/maintenance/cleanup.ts',
    'src/maintenance/recover.ts',
    'src/maintenance/sick-master.ts',
    'src/master/planned-move.ts',
    'src/master/queue-drain.ts',
    'src/nodes/missing.ts',
    'src/repair/blocking-jobs.ts',
  ]);
});

it('only these files test the mode themselves, to describe it or to choose what counts as proof', () => {
  const found = [...CODE].flatMap(([file, code]) => (/\bisObserveOnly\(/.test(code) ? [file] : []));
  const allowed = `check/rules/drbd check/rules/fencing cli/setup cluster/changes cluster/rules/pass-settings
    cluster/rules/protection cluster/rules/successors instances/observe maintenance/online
    nodes/rules/problems setup/rules/mode`.split(/\s+/);
  assert.deepEqual(
    found.filter((file) => !file.startsWith('src/permissions/')).toSorted(),
    allowed.map((name) => `src/${name}.ts`),
  );
});

it('only assessSituation makes a situation, so no caller can invent one without conditions', () => {
  const found = [...CODE].flatMap(([file, code]) => (/\bconditions: \[/.test(code) ? [file] : []));
  assert.deepEqual(found, ['src/permissions/rules/situation.ts']);
});
