// Compares the README with the project that it describes.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { commandsOf, snippetText, withoutFencing } from '../lab/snippet.ts';
import { readText } from './project.ts';

const README = readText('README.md');
const FIGURE = /[\d.]+ \([\d.]+ to [\d.]+\)/g;

it('the README has at most 120 lines, and shows the architecture and both commands before its first section', () => {
  assert.ok(README.trimEnd().split('\n').length <= 120);
  const [introduction = ''] = README.split('\n## ');
  assert.ok(introduction.includes('(docs/images/architecture.svg)'));
  assert.ok(introduction.includes('\nnpm run demo\nnpm test\n'));
});

it('the README names only npm scripts that exist, and the right package file', () => {
  const { scripts, version } = JSON.parse(readText('package.json'));
  const named = [...README.matchAll(/npm (?:run )?([a-z]+)/g)].map(([, script = '']) => script);
  assert.deepEqual(
    named.filter((script) => !Object.hasOwn(scripts, script)),
    [],
  );
  assert.ok(README.includes(`./build/ganeti-ha_${version}_amd64.deb`));
});

it('the pcs example in the README is the one that the lab runs', () => {
  const shown = commandsOf(README).filter((line) => line.startsWith('pcs '));
  assert.deepEqual(shown, withoutFencing(commandsOf(snippetText('pcs'))));
});

/** Returns the figures in the row of the benchmarks page that has this title. */
function readBenchmarkRow(title: string): readonly string[] {
  const lines = readText('docs/explanation/benchmarks.md').split('\n');
  return lines.find((line) => line.startsWith(`| ${title} |`))?.match(FIGURE) ?? [];
}

it('the figures in the README are those of the benchmarks', () => {
  const [shared, sharedOnMaster] = readBenchmarkRow('power cut -> guest on shared storage answers');
  const [drbd] = readBenchmarkRow('power cut -> guest on DRBD answers');
  const [ceph, , nfs] = readBenchmarkRow('power cut -> the last guest writes');

  assert.deepEqual(README.match(FIGURE), [shared, sharedOnMaster, drbd, ceph, nfs]);
});

it('the README gives the setting beside its example of a tag, because setup would remove the tag', () => {
  const [, key = ''] = /^gnt-ha setup --set ([\w.-]+)=full\n#.*\ngnt-cluster add-tags /m.exec(README) ?? [];
  const [, tag] = /^gnt-cluster add-tags (ocf:\S+)$/m.exec(README) ?? [];

  assert.ok(readText('docs/how-to/agents.md').includes(`| \`${tag}\` | \`${key}=full\` |`));
});
