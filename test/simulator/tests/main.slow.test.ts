// Runs `npm run simulate` as a real process.

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { execa } from 'execa';
import { findScenario } from '../../scenarios/folders.ts';

const SCENARIO = findScenario('a-fenced-node-is-marked-offline-and-stays-offline-when-it-rejoins');

async function simulate(args: readonly string[]) {
  const main = join(import.meta.dirname, '../main.ts');
  const run = await execa(process.execPath, [main, ...args], { reject: false, stripFinalNewline: false });
  return { code: run.exitCode, stdout: run.stdout, stderr: run.stderr };
}

describe('npm run simulate', { concurrency: 2 }, () => {
  it('runs the scenario in a folder and prints its story and log', async () => {
    const run = await simulate([SCENARIO]);
    assert.equal(run.code, 0, run.stderr);
    assert.match(run.stdout, /^Given three nodes/);
    assert.match(run.stdout, /offline-submitted h3\.lab\.test/);
  });

  it('rejects a folder without a scenario, and names the missing file', async () => {
    const run = await simulate([import.meta.dirname]);
    assert.equal(run.code, 64);
    assert.match(run.stderr, /story\.md: this file does not exist; nothing was simulated/);
  });

  for (const [line, message] of [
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
        const run = await simulate([folder]);
        assert.equal(run.code, 64);
        assert.match(
          run.stderr,
          new RegExp(`^${folder}/commands, line 1: ${message}; nothing was simulated\n$`),
        );
      } finally {
        rmSync(folder, { recursive: true });
      }
    });
  }

  it('needs exactly one folder', async () => {
    assert.equal((await simulate([])).code, 64);
    assert.equal((await simulate([SCENARIO, SCENARIO])).code, 64);
  });
});
