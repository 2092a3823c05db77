// Compares the README with the project that it describes.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { readText } from './project.ts';

const README = readText('README.md');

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

/** Returns the cells of the table of failover times on the benchmarks page, without its heading. */
function benchmarkRows(): readonly (readonly string[])[] {
  const page = readText('docs/explanation/benchmarks.md');
  const [, figures = ''] = /<!-- figures:begin -->([\s\S]*)<!-- figures:end -->/.exec(page) ?? [];
  return [...figures.matchAll(/^\| (.*) \|$/gm)].slice(2).map(([, row = '']) => row.split(' | '));
}

it('the figures in the README are those of the benchmarks', () => {
  const [shared, drbd] = benchmarkRows().filter(([title]) => title?.startsWith('power cut -> guest'));
  const [, ceph, nfs] =
    /^\| power cut -> the guest writes \| (.*) \| (.*) \|$/m.exec(
      readText('docs/explanation/benchmarks.md'),
    ) ?? [];

  assert.deepEqual(README.match(/[\d.]+ \([\d.]+ to [\d.]+\)/g), [
    shared?.[1],
    shared?.[2],
    drbd?.[1],
    ceph,
    nfs,
  ]);
});
