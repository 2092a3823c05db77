// Tests that a log with an internal error is never accepted, and never written.

import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { parseCluster, parseCommands } from '../simulator/scenario/cluster.ts';
import { runScenario, type Scenario } from '../simulator/scenario/scenario.ts';
import { type ScenarioRun, settleLog } from './golden-log.ts';

const FOLDER = mkdtempSync(join(tmpdir(), 'gha-log-'));
const LOG = join(FOLDER, 'log');
after(() => rmSync(FOLDER, { recursive: true }));

const QUIET: ScenarioRun = { text: '    1.0  h1    info: all is well\n', lines: [] };

async function runWith(gntHa: NonNullable<Scenario['gntHa']>): Promise<ScenarioRun> {
  const cluster = parseCluster('{"hosts":2}', 'cluster.json');
  const commands = parseCommands('1s gnt-ha h1 status\n5s end\n', 'commands');
  const { text, simCluster } = await runScenario({ cluster, commands, gntHa });
  return { text, lines: simCluster.world.lines };
}

/** Runs a scenario in which `gnt-ha` fails and prints this line. */
function runPrinting(line: string): Promise<ScenarioRun> {
  return runWith(async () => ({ code: 1, output: `${line}\n` }));
}

const SCENARIOS: Readonly<Record<string, () => Promise<ScenarioRun>>> = {
  'a process that ended by an error nobody caught': () =>
    runWith(async () => {
      throw new RangeError('nobody caught it');
    }),
  GNH011: () => runPrinting('ocf-exit-reason:GNH011 internal error in monitor: RangeError'),
  'a simulated GNH011': () => runPrinting('SIMULATED GNH011 internal error in monitor'),
  'GNH011 before the scenario began': async () => ({
    ...QUIET,
    lines: [{ ms: 1_000, host: 'h1', text: 'error: GNH011 internal error in start: TypeError' }],
  }),
};

describe('the log of a scenario', () => {
  for (const [title, scenario] of Object.entries(SCENARIOS)) {
    it(`is not written anew with ${title}: the old one stays`, async () => {
      writeFileSync(LOG, 'as it was reviewed\n');
      const run = await scenario();
      assert.throws(() => settleLog(FOLDER, 'as it was reviewed\n', run, 'write'), /an internal error/);
      assert.equal(readFileSync(LOG, 'utf8'), 'as it was reviewed\n');
    });

    it(`with ${title} fails although the kept one is the same`, async () => {
      const run = await scenario();
      assert.throws(() => settleLog(FOLDER, run.text, run, 'compare'), /an internal error/);
    });
  }

  for (const line of ['error: GNH011 internal error in stop: TypeError', 'CRASH TypeError: of null']) {
    it(`that is kept fails where it holds ${line.split(' ').find((word) => /[A-Z]{5}|\d/.test(word))}, and says so`, () => {
      const kept = `    1.0  h1    ${line}\n`;
      assert.throws(
        () => settleLog(FOLDER, kept, QUIET, 'compare'),
        /the log that is kept holds an internal error:\n1\.0 {2}h1/,
      );
    });
  }

  it('is written anew where all went well, and the same passes', () => {
    settleLog(FOLDER, 'an older one\n', QUIET, 'write');
    assert.equal(readFileSync(LOG, 'utf8'), QUIET.text);
    settleLog(FOLDER, readFileSync(LOG, 'utf8'), QUIET, 'compare');
  });

  it('that differs fails', () => {
    assert.throws(
      () => settleLog(FOLDER, 'another\n', QUIET, 'compare'),
      /differs from the one that was reviewed/,
    );
  });
});
