// Tests the two things on which the results of histories rest: skipping idle time, and saving a run as a scenario.

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it } from 'node:test';
import { assertOutcome, runWatched } from '../scenarios/run.ts';
import { readScenarioFile } from '../simulator/scenario/scenario-file.ts';
import { CLUSTERS } from './clusters.ts';
import { parseHistory, playMove } from './history.ts';
import { Run } from './run.ts';
import { describeState } from './state.ts';

/** Each of them waits for something: a mirror's rebuild, a fence device, quorum, the offline limit, or the watcher. */
const HISTORIES = [
  ['2-armed', 'power-off h1, power-off h2, boot h1, carry-on h1, boot h2'],
  ['2-observing', 'cut h1, heal h1, power-off h2, boot h2'],
  ['3-armed', 'power-off h2, boot h2, power-off h1'],
  ['3-armed', 'unplug h3, cut h1, heal h1, boot h3'],
  ['3-armed', 'shutdown all, boot h2 12s, boot h3'],
  // With a dead master, the candidate whose monitor runs first would take over, and skipping changes that order.
  ['3-observing', 'power-off h3, carry-on h1, boot h3'],
  // The offline limit and its cooldown take 20 minutes together, and skipping delays the end of each.
  ['5-armed', 'power-off h1 12s, power-off h2 40s, boot h1 40s, power-off h3 30m'],
] as const;

function start(name: string, isExact: boolean): Promise<Run> {
  return Run.start(CLUSTERS.find((cluster) => cluster.name === name) ?? assert.fail(name), isExact);
}

for (const [cluster, history] of HISTORIES) {
  it(`skipping idle time changes no state of ${cluster} during: ${history}`, async () => {
    const exact = await start(cluster, true);
    const skipping = await start(cluster, false);

    for (const move of parseHistory(history)) {
      await playMove(exact, move);
      await playMove(skipping, move);
      assert.deepEqual(describeState(skipping), describeState(exact));
    }
    assert.deepEqual(skipping.listFailures(true), exact.listFailures(true));
  });
}

it('a saved history is a scenario in which the same jobs run at the same times', async (test) => {
  const folder = mkdtempSync(join(tmpdir(), 'history-'));
  test.after(() => rmSync(folder, { recursive: true }));
  const run = await start('3-armed', false);
  for (const move of parseHistory('power-off h2, boot h2 40s, readmit h2 40s')) await playMove(run, move);

  writeFileSync(join(folder, 'saved.txt'), run.toScenario('Given a history.'));
  const { scenario, expected, log } = readScenarioFile(join(folder, 'saved.txt'));
  const replayed = await runWatched(scenario);

  const jobs = /^.* job \d+ submitted: \w+/gm;
  assertOutcome(replayed, expected);
  assert.deepEqual(replayed.text.match(jobs), log.match(jobs) ?? assert.fail('no job has run'));
});
