import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';

const HELPER = `
import { test } from 'node:test';
export const fails = () => test('fails', () => { throw new Error('as reported'); });
`;

const RUNNER = `
import { runFiles } from '${join(import.meta.dirname, 'run-files.ts')}';
const options = { name: 'drills', concurrency: 1, only: process.env.ONLY };
const { passed, failed, failedFiles } = await runFiles(process.argv.slice(2), options);
console.log(passed, 'passed', failed.join());
console.log(JSON.stringify([...failedFiles]));
`;

test('the files to repeat are those that were run, not the helper that called test()', async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'run-files-'));
  t.after(() => rmSync(dir, { recursive: true }));
  const write = (name: string, text: string): string => {
    writeFileSync(join(dir, name), text);
    return join(dir, name);
  };
  write('helper.ts', HELPER);
  const runner = write('runner.ts', RUNNER);
  const fails = write('fails.ts', `import { fails } from './helper.ts';\nfails();\n`);
  const ends = write('ends.ts', `throw new Error('before its tests');\n`);
  const passes = write('passes.ts', `import { test } from 'node:test';\ntest('passes', () => {});\n`);
  const { NODE_TEST_CONTEXT: _, ...env } = process.env;
  const { stdout } = await promisify(execFile)(process.execPath, [runner, fails, ends, passes], { env });
  assert.deepEqual(JSON.parse(stdout.trim().split('\n').at(-1) ?? ''), [fails, ends]);
  await t.test('a file in which no test has the wanted name fails', async () => {
    const none = await promisify(execFile)(process.execPath, [runner, passes], {
      env: { ...env, ONLY: 'renamed' },
    });
    assert.match(none.stdout, /^0 passed drills: no test has run in /m);
  });
});
