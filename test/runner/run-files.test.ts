// Tests what the runner prints, logs and returns, with real test files.

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { after, describe, it } from 'node:test';
import { promisify } from 'node:util';
import { PROJECT } from './files.ts';

const FOLDER = mkdtempSync(join(tmpdir(), 'run-files-'));
const LOG = join(FOLDER, 'log');

/** Returns the path relative to the project, as the stages and the drills give it. */
function write(name: string, text: string): string {
  writeFileSync(join(FOLDER, name), text);
  return relative(PROJECT, join(FOLDER, name));
}

write(
  'helper.ts',
  `import { test } from 'node:test';
  export const fails = () => test('fails', (t) => { t.diagnostic('evidence in x'); throw new Error('as reported'); });`,
);
const FAILS = write('fails.ts', `import { fails } from './helper.ts';\nfails();\n`);
const ENDS = write('ends.ts', `throw new Error('before its tests');\n`);
const IS_SLOW = write(
  'is-slow.ts',
  `import { test } from 'node:test';
  import { SlowLab } from '${join(import.meta.dirname, 'results.ts')}';
  test('is slow', () => { throw new SlowLab('waited in vain'); });`,
);
const ALSO_FAILS = write('also-fails.ts', `import './is-slow.ts';\nimport './fails.ts';\n`);
const PASSES = write(
  'passes.ts',
  `import { test } from 'node:test';
  test('all is well', (t) => { t.diagnostic('a note'); console.log('chatter'); });`,
);
const RUNNER = write(
  'runner.ts',
  `import { openLog } from '${join(import.meta.dirname, 'log.ts')}';
  import { printSummary, listFailedFiles, listRepeatableFiles } from '${join(import.meta.dirname, 'results.ts')}';
  import { runFiles } from '${join(import.meta.dirname, 'run-files.ts')}';
  const [options, ...files] = process.argv.slice(2);
  const log = openLog('${LOG}');
  const results = await runFiles(files, { name: 'drills', concurrency: 1, ...JSON.parse(options) }, log);
  printSummary(results, log);
  console.log('repeatable:', listRepeatableFiles(results).join());
  console.log(JSON.stringify(listFailedFiles(results)));`,
);

/** Returns what is printed. The last line has the files with a failure. */
async function runInChild(files: readonly string[], options: object = {}): Promise<string> {
  const { NODE_TEST_CONTEXT: _, ...env } = process.env;
  const args = [RUNNER, JSON.stringify(options), ...files];
  return (await promisify(execFile)(process.execPath, args, { env, cwd: PROJECT })).stdout;
}

describe('the runner', () => {
  after(() => rmSync(FOLDER, { recursive: true }));

  it('lets a file be repeated only if a slow lab was its only failure', async () => {
    const lines = (await runInChild([FAILS, IS_SLOW, ALSO_FAILS, ENDS, PASSES])).split('\n');
    assert.ok(lines.includes(`repeatable: ${IS_SLOW}`), lines.join('\n'));
  });

  it('prints failures in full, and names the files that were run, not the helper that called test()', async () => {
    const printed = await runInChild([FAILS, ENDS, PASSES]);
    assert.deepEqual(JSON.parse(printed.trim().split('\n').at(-1) ?? ''), [FAILS, ENDS]);
    assert.match(printed, /✖ fails\n.*helper\.ts:2\n {2}Error: as reported\n.* at .*evidence in x/s);
    assert.match(printed, /Error: before its tests/);
    assert.match(printed, /^1 passed, 2 failed, 0 skipped$/m);
    assert.doesNotMatch(printed, /all is well|a note|chatter/);
    const logged = readFileSync(LOG, 'utf8');
    for (const text of ['all is well', 'a note', 'chatter']) assert.ok(logged.includes(text), text);
  });

  it('prints a line for each drill', async () => {
    assert.match(await runInChild([PASSES], { listsTests: true }), /^✔ all is well \(\d+ s\)\n1 passed/);
  });

  it('fails a file in which no test has the wanted name', async () => {
    const printed = await runInChild([PASSES], { only: 'renamed' });
    assert.match(printed, /^FAILED: drills: no test has run in .*\n0 passed/m);
  });
});
