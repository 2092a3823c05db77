// Runs `npm test -- SUBJECT` as a real process.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { it } from 'node:test';
import { execa } from 'execa';
import { filesOf, PROJECT } from './files.ts';

function runTests(name: string) {
  // node:test refuses to run files in a process that has inherited NODE_TEST_CONTEXT.
  const env = { NODE_TEST_CONTEXT: undefined };
  return execa(process.execPath, ['test/runner/tests.ts', name], { cwd: PROJECT, env, reject: false });
}

it('npm test runs the scenarios of one subject and no others, without a build', async () => {
  const { exitCode, stdout } = await runTests('placement');
  assert.equal(exitCode, 0, stdout);
  assert.doesNotMatch(stdout, /build and package/);

  const log = readFileSync(join(PROJECT, 'build/test-placement.log'), 'utf8');
  assert.equal(log.match(/✔ placement: /g)?.length, filesOf('test/scenarios/placement/*.txt').length);
  assert.doesNotMatch(log, /✔ master: /);
});

it('npm test rejects an unknown name, and lists the stages and subjects', async () => {
  const { exitCode, stderr } = await runTests('nonsense');
  assert.equal(exitCode, 2);
  assert.match(stderr, /nonsense\nstages: unit.*\nsubjects: .*drbd/);
});
