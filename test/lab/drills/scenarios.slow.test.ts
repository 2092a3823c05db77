// Tests that each drill has a scenario. Otherwise it would fail only at the end of its run on a real cluster.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { it } from 'node:test';
import { filesOf, PROJECT } from '../../runner/files.ts';
import { areEquivalent, formatDecisions } from './decisions.ts';
import { outcomeInScenario } from './scenario-comparison.ts';

/** Only these drills are compared with a scenario. */
const titles = filesOf('test/lab/drills/*.drill.ts').flatMap((path) => {
  const source = readFileSync(join(PROJECT, path), 'utf8');
  const definitions = source.matchAll(/^const \{ (?:drill: )?(\w+) \} = drillsOn\((.*?)\);/gms);
  return [...definitions].flatMap(([, name = '', options = '']) =>
    options.includes('hasScenarios: false') ? [] : titlesIn(source, name),
  );
});

it('each drill that is compared has a scenario in which something is decided or done', async () => {
  assert.notEqual(titles.length, 0, 'no drill found');
  for (const title of titles) {
    const { decided, acted } = await outcomeInScenario(title);
    assert.notDeepEqual([...decided, ...acted], [], title);
  }
});

it('whoever is master in the lab, instances are on the hosts that mean the same', async () => {
  const title = 'instances of a fenced node are repaired only as their tags allow';
  const { decided } = await outcomeInScenario(title);
  assert.ok(formatDecisions(decided).some((line) => line.startsWith('repair: ')));
  for (const master of ['h2', 'h3', 'h4']) {
    const other = (await outcomeInScenario(title, master)).decided;
    assert.ok(areEquivalent(other, decided), `master ${master}: ${formatDecisions(other).join('; ')}`);
  }
});

function titlesIn(source: string, name: string): readonly string[] {
  const calls = source.matchAll(new RegExp(`^${name}\\(\\s*(['"\`])(.*?)\\1,`, 'gm'));
  return [...calls].map(([, , title = '']) => title);
}
