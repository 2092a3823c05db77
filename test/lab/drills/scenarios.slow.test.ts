// Tests that each drill has a scenario. Otherwise it would fail only at the end of its run on a real cluster.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { describe, it } from 'node:test';
import { filesOf } from '../../runner/files.ts';
import { readScenarioFile } from '../../simulator/scenario/scenario-file.ts';
import { outcomeInScenario, scenarioOf } from './agreement.ts';
import { agree, decisionLines } from './decisions.ts';

const FOLDER = import.meta.dirname;

describe('a scenario of its name', () => {
  for (const file of filesOf('test/lab/drills/*.drill.ts').map((path) => basename(path))) {
    const source = readFileSync(join(FOLDER, file), 'utf8');
    // Only these drills are compared with a scenario.
    if (!source.includes('drillsOn(') || source.includes('hasScenarios: false')) continue;
    const titles = titlesIn(source);
    it(`is there for each drill of ${file}`, () => {
      assert.notEqual(titles.length, 0, 'no drill found');
      for (const title of titles) {
        const { log } = readScenarioFile(scenarioOf(title));
        assert.notEqual(log, '', `${basename(scenarioOf(title))} has no log`);
      }
    });

    it(`tells something that a drill of ${file} can be compared with`, async () => {
      for (const title of titles) {
        const { decided, acted } = await outcomeInScenario(title);
        assert.notDeepEqual([...decided, ...acted], [], title);
      }
    });
  }
});

describe('whoever is master in the lab, instances are on the hosts that mean the same', () => {
  for (const file of ['repair.drill.ts', 'repair-interrupted.drill.ts']) {
    for (const title of titlesIn(readFileSync(join(FOLDER, file), 'utf8'))) {
      it(`in: ${title}`, async () => {
        const { decided } = await outcomeInScenario(title);
        assert.notDeepEqual(
          decisionLines(decided).filter((line) => line.startsWith('repair: ')),
          [],
        );
        for (const master of ['h2', 'h3', 'h4']) {
          const other = (await outcomeInScenario(title, master)).decided;
          assert.ok(agree(other, decided), `master ${master}: ${decisionLines(other).join('; ')}`);
        }
      });
    }
  }
});

function titlesIn(source: string): readonly string[] {
  const calls = source.matchAll(/\bdrill\(\s*(['"`])(.*?)\1,/g);
  return [...calls].map(([, , title = '']) => title);
}
