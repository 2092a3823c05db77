// Runs `npm run simulate` as a real process.

import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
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

  it('stores the log of each scenario that ends as expected, and leaves the others alone', async (t) => {
    const folder = mkdtempSync(join(tmpdir(), 'gha-scenario-'));
    t.after(() => rmSync(folder, { recursive: true }));

    const source = readFileSync(SCENARIO, 'utf8').replace(/^--- log.*/ms, '');
    const wrongSource = source.replace('--- expected\n', '--- expected\ndrained: h2\n');
    const right = join(folder, 'right.txt');
    const wrong = join(folder, 'wrong.txt');
    writeFileSync(right, source);
    writeFileSync(wrong, wrongSource);

    const run = await simulate(['--update', wrong, right]);
    assert.equal(run.code, 1);
    assert.match(run.stderr, /wrong\.txt was not updated: the outcome is not the expected one/);
    assert.equal(readFileSync(wrong, 'utf8'), wrongSource);

    const stored = readFileSync(right, 'utf8');
    assert.ok(stored.startsWith(`${source}--- log\n`));
    assert.match(stored, /offline-submitted h3/);

    assert.equal((await simulate(['--update', right])).code, 0);
    assert.equal(readFileSync(right, 'utf8'), stored);
  });

  it('needs exactly one file', async () => {
    assert.equal((await simulate([])).code, 2);
    assert.equal((await simulate([SCENARIO, SCENARIO])).code, 2);
  });
});
