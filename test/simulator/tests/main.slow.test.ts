// Runs `npm run simulate` as a real process.

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { execa } from 'execa';
import { findScenario } from '../../scenarios/files.ts';

const SCENARIO = findScenario('a-fenced-node-is-marked-offline-and-stays-offline-when-it-rejoins');

async function simulate(args: readonly string[]) {
  const main = join(import.meta.dirname, '../main.ts');
  const run = await execa(process.execPath, [main, ...args], { reject: false, stripFinalNewline: false });
  return { code: run.exitCode, stdout: run.stdout, stderr: run.stderr };
}

describe('npm run simulate', { concurrency: 2 }, () => {
  it('runs the scenario in a file and prints its story and log', async () => {
    const run = await simulate([SCENARIO]);
    assert.equal(run.code, 0, run.stderr);
    assert.match(run.stdout, /^Given three nodes/);
    assert.match(run.stdout, /offline-submitted h3\.lab\.test/);
  });

  it('rejects a file without a scenario, and names its sections', async () => {
    const run = await simulate([import.meta.filename]);
    assert.equal(run.code, 2);
    assert.match(run.stderr, /it must have .*"--- expected"; nothing was simulated/);
  });

  for (const [line, message] of [
    ['1s nonsense', '"nonsense" is not known'],
    ['1s power-off h9', '.*h9.*; usage: power-off HOST…'],
    ['soon power-off h1', '"soon" is not a time .*'],
  ] as const) {
    it(`names the file and the line of the invalid command "${line}"`, async () => {
      const folder = mkdtempSync(join(tmpdir(), 'gha-scenario-'));
      try {
        const file = join(folder, 'one.txt');
        writeFileSync(
          file,
          `Given one host.\n--- cluster\n{"hosts": 1}\n--- commands\n${line}\n--- expected\n`,
        );
        const run = await simulate([file]);
        assert.equal(run.code, 2);
        assert.match(run.stderr, new RegExp(`^${file}, line 5: ${message}; nothing was simulated\n$`));
      } finally {
        rmSync(folder, { recursive: true });
      }
    });
  }

  it('needs exactly one file', async () => {
    assert.equal((await simulate([])).code, 2);
    assert.equal((await simulate([SCENARIO, SCENARIO])).code, 2);
  });
});
