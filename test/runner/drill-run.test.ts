// Tests which drill files run again after an interruption or a failure, with a journal on disk.

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { type DrillConditions, openJournal } from './drill-journal.ts';
import { hasPassed, runDrills } from './drill-run.ts';
import type { TestResult } from './results.ts';

type DrillEnding = 'passes' | 'fails' | 'times out' | 'is interrupted';

const DRILLS = [
  { name: 'long', seconds: 2 },
  { name: 'short', seconds: 1 },
];

function resultOf(file: string, ending: DrillEnding = 'passes'): TestResult {
  if (ending === 'is interrupted') {
    throw new Error('interrupted');
  }

  const outcome = ending === 'passes' ? 'passed' : 'failed';
  return { outcome, file, text: file, isSlowLab: ending === 'times out' };
}

/** Creates a package and two drill files. The files of a `run` end as listed, and any further ones pass. */
function createProject(t: TestContext) {
  const folder = mkdtempSync(join(tmpdir(), 'drill-run-'));
  t.after(() => rmSync(folder, { recursive: true }));

  const pathOf = (name: string) => join(folder, name);
  for (const name of ['deb', 'long', 'short']) {
    writeFileSync(pathOf(name), name);
  }

  const run = async (endings: DrillEnding[], changes: Partial<DrillConditions> = {}, continues = true) => {
    const started: string[] = [];
    const lines: string[] = [];
    const finished = await runDrills(DRILLS, {
      journal: openJournal(folder, { deb: pathOf('deb'), platform: 'trixie', only: undefined, ...changes }),
      labs: [0],
      continues,
      repeatsTimeouts: true,
      pathOf,
      runFile: async (name) => {
        started.push(name);
        return [resultOf(name, endings.shift())];
      },
      print: (line) => lines.push(line),
    });
    return { started, passed: finished.map(hasPassed), output: lines.join('\n') };
  };

  return { run, edit: (name: string) => writeFileSync(pathOf(name), 'edited') };
}

test('an interrupted run continues with the unfinished file, and reports all files', async (t) => {
  const { run } = createProject(t);
  await assert.rejects(run(['passes', 'is interrupted']));

  const { started, passed } = await run([]);
  assert.deepEqual({ started, passed }, { started: ['short'], passed: [true, true] });
});

test('continuing a run does not give a failed drill a second chance', async (t) => {
  const { run } = createProject(t);
  await run(['fails']);

  const { started, passed } = await run([]);
  assert.deepEqual({ started, passed }, { started: [], passed: [false, true] });
});

test('results do not count for another Debian release, selection, drill text or package', async (t) => {
  const { run, edit } = createProject(t);
  await run([]);

  assert.deepEqual((await run([], { platform: 'bookworm' })).started, ['long', 'short']);
  assert.deepEqual((await run([], { only: 'master' })).started, ['long', 'short']);

  edit('short');
  assert.deepEqual((await run([])).started, ['short']);

  edit('deb');
  assert.deepEqual((await run([])).started, ['long', 'short']);
});

test('a new run starts every file, and names one that has failed with the same package before', async (t) => {
  const { run } = createProject(t);
  await run(['fails']);

  const { started, output } = await run([], {}, false);
  assert.deepEqual(started, ['long', 'short']);
  assert.match(output, /^UNSTABLE: long [^\n]*$/);
});

test('a file that has timed out is repeated, and then counts once', async (t) => {
  const { started, passed, output } = await createProject(t).run(['times out']);

  assert.deepEqual({ started, passed }, { started: ['long', 'short', 'long'], passed: [true, true] });
  assert.match(output, /UNSTABLE: long/);
});

test('a file that times out twice has failed, also when the run is continued', async (t) => {
  const { run } = createProject(t);
  await run(['times out', 'passes', 'times out']);

  const { started, passed } = await run([]);
  assert.deepEqual({ started, passed }, { started: [], passed: [false, true] });
});
