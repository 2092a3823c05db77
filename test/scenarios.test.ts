// Runs every scenario of test/scenarios on virtual time. Its log must be equal to the reviewed log.
// `UPDATE_GOLDEN=1` replaces the reviewed logs. Read the differences before you commit them.

import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { realFiles } from '../src/env/real.ts';
import { settleLog } from './golden-log.ts';
import { readScenarioFolder, runScenario } from './simulator/scenario/scenario.ts';

const FOLDER = join(import.meta.dirname, 'scenarios');
const HOW = process.env.UPDATE_GOLDEN === '1' ? 'write' : 'compare';
const scenarios = readdirSync(FOLDER, { withFileTypes: true })
  .filter((entry) => entry.isDirectory())
  .map(({ name }) => name)
  .sort();

describe('scenarios', () => {
  for (const name of scenarios) {
    it(name.replaceAll('-', ' '), async () => {
      const { scenario, golden } = readScenarioFolder(realFiles(''), join(FOLDER, name));
      const { text, simCluster } = await runScenario(scenario);
      settleLog(join(FOLDER, name), golden, { text, lines: simCluster.world.lines }, HOW);
    });
  }
});
