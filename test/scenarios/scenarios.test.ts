// Runs every scenario on virtual time. Its log must be equal to the reviewed log.
// `UPDATE_GOLDEN=1` replaces the reviewed logs. Read the differences before you commit them.

import { describe, it } from 'node:test';
import { realFiles } from '../../src/env/real.ts';
import { readScenarioFolder, runScenario } from '../simulator/scenario/scenario.ts';
import { listScenarios } from './folders.ts';
import { settleLog } from './golden-log.ts';

const MODE = process.env.UPDATE_GOLDEN === '1' ? 'write' : 'compare';

// `npm test` spreads the scenarios over its processes: see `writeBundles`.
const query = new URL(import.meta.url).searchParams;
const [part, parts] = [Number(query.get('part') ?? 0), Number(query.get('parts') ?? 1)];
const scenarios = listScenarios().filter((_, position) => position % parts === part);

for (const [subject, folders] of Map.groupBy(scenarios, ({ subject }) => subject)) {
  describe(`scenarios of ${subject}`, () => {
    for (const { name, path } of folders) {
      it(name.replaceAll('-', ' '), async () => {
        const { scenario, golden } = readScenarioFolder(realFiles(''), path);
        const { text, simCluster } = await runScenario(scenario);
        settleLog(path, golden, { text, lines: simCluster.world.lines }, MODE);
      });
    }
  });
}
