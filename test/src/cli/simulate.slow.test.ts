import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { runAgent } from '../../agents/agent-run.ts';

const SCENARIO = join(
  import.meta.dirname,
  '../../scenarios/a-fenced-node-is-marked-offline-and-stays-offline-when-it-rejoins',
);

function gntHa(args: readonly string[]) {
  return runAgent('gnt-ha', ['simulate', ...args], {});
}

describe('gnt-ha simulate', { concurrency: 2 }, () => {
  it('runs the scenario in a folder and prints its story and log', async () => {
    const run = await gntHa([SCENARIO]);
    assert.equal(run.code, 0, run.stderr);
    assert.match(run.stdout, /^Given three nodes/);
    assert.match(run.stdout, /offline-submitted h3\.lab\.test/);
  });

  it('rejects a folder without a scenario, and names the missing file', async () => {
    const run = await gntHa([import.meta.dirname]);
    assert.equal(run.code, 64);
    assert.match(run.stderr, /story\.md: this file does not exist; nothing was simulated/);
  });

  for (const [line, what] of [
    ['1s nonsense', '"nonsense" is not known'],
    ['1s power-off h9', '.*h9.*; usage: power-off HOST…'],
    ['soon power-off h1', '"soon" is not a time .*'],
  ] as const) {
    it(`names the file and the line of the invalid command "${line}"`, async () => {
      const folder = mkdtempSync(join(tmpdir(), 'gha-scenario-'));
      try {
        writeFileSync(join(folder, 'story.md'), 'Given one host.\n');
        writeFileSync(join(folder, 'cluster.json'), '{"hosts": 1}');
        writeFileSync(join(folder, 'commands'), `${line}\n`);
        const run = await gntHa([folder]);
        assert.equal(run.code, 64);
        assert.match(
          run.stderr,
          new RegExp(`^${folder}/commands, line 1: ${what}; nothing was simulated\n$`),
        );
      } finally {
        rmSync(folder, { recursive: true });
      }
    });
  }

  it('needs either a folder or the nodes that fail, not both', async () => {
    assert.equal((await gntHa([])).code, 64);
    assert.equal((await gntHa([SCENARIO, '--fail', 'h2'])).code, 64);
  });
});
