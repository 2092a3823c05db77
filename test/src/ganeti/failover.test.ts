import assert from 'node:assert/strict';
import { chmodSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { runCommand } from '../../../src/env/process.ts';
import { type FailoverRun, masterFailover } from '../../../src/ganeti/master-start.ts';

const folder = mkdtempSync(join(tmpdir(), 'failover-'));
after(() => rmSync(folder, { recursive: true }));

let count = 0;
/** Runs the master failover with this shell script instead of gnt-cluster. */
async function failoverWith(script: string, noVoting = false, timeoutMs = 5000): Promise<FailoverRun> {
  const root = join(folder, `${count++}`);
  mkdirSync(join(root, 'usr/sbin'), { recursive: true });
  writeFileSync(join(root, 'usr/sbin/gnt-cluster'), `#!/bin/sh\n${script}\n`);
  chmodSync(join(root, 'usr/sbin/gnt-cluster'), 0o755);
  return await masterFailover({ run: (command) => runCommand(root, command) }, { noVoting, timeoutMs });
}

test('a failover runs master-failover without options by default', async () => {
  const run = await failoverWith('echo "$#: $*"');
  assert.ok(run.kind === 'exited');
  assert.deepEqual([run.code, run.output], [0, '"1: master-failover"']);
});

test('a failover without a vote uses --yes-do-it, because there is no terminal to confirm it', async () => {
  const run = await failoverWith('echo "$*"', true);
  assert.ok(run.kind === 'exited');
  assert.equal(run.output, '"master-failover --no-voting --yes-do-it"');
});

test('a failed failover returns its exit code and its output on one line', async () => {
  const run = await failoverWith(
    'echo "Failure: prerequisites" >&2; printf "not\\ta \\"candidate\\"\\n"; exit 1',
  );
  assert.ok(run.kind === 'exited');
  assert.equal(run.code, 1);
  assert.equal(JSON.parse(run.output), 'not a "candidate" | Failure: prerequisites');
});

test('only the end of a long output is kept', async () => {
  const run = await failoverWith(
    'i=0; while [ $i -lt 300 ]; do echo "line $i"; i=$((i+1)); done; echo last words',
  );
  assert.ok(run.kind === 'exited' && run.output.endsWith('last words"') && run.output.length < 1100);
});

test('a failover that hangs is stopped and reported as a timeout', async () => {
  const run = await failoverWith('echo begun; sleep 60', false, 300);
  assert.ok(run.kind === 'timed-out');
  assert.equal(run.output, '"begun"');
  assert.ok(run.durationMs < 3000);
});

test('nothing is started when gnt-cluster is not installed', async () => {
  const run = await masterFailover(
    { run: async ({ program }) => ({ kind: 'not-found', program }) },
    { noVoting: false, timeoutMs: 1 },
  );
  assert.deepEqual(run, { kind: 'not-started', message: 'gnt-cluster is not installed' });
});
