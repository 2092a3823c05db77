import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, test } from 'node:test';
import { MASTER_STARTED, UNCHANGED_FILE } from '../../src/env/paths.ts';
import { offlineNode } from '../../src/ganeti/opcodes.ts';
import { scriptRoot } from '../src/env/scripts.ts';

const { root, script } = scriptRoot();
const BINARY = '/usr/lib/ganeti-ha/ganeti-ha';

/** Returns the exit code of the hook for h3, with the test folder in place of `/`. */
function hook(phase = 'pre'): number | null {
  const text = readFileSync(join(import.meta.dirname, '../../packaging/ganeti-hook'), 'utf8');
  const env = { GANETI_HOOKS_PHASE: phase, GANETI_OP_TARGET: 'h3', GANETI_DATA_DIR: root };
  return spawnSync('/bin/sh', ['-c', text.replaceAll(/ \/(run|usr|var)\//g, ` ${root}/$1/`)], { env }).status;
}

function runJob(node: string, source: string): void {
  const input = offlineNode(node, { autoPromote: false }, { source, text: '', nowMs: 0 });
  script('/queue/job-109', JSON.stringify({ ops: [{ input }] }));
  script('/var/run/ganeti/livelocks/job_000109_1798158000', '');
}

beforeEach(() => {
  script(BINARY, 'exit 65');
  script(MASTER_STARTED, '');
  runJob('h3', 'gnt:client:gnt-node');
});

test('the hook refuses only where Pacemaker runs the master role', () => {
  assert.equal(hook(), 1);
  rmSync(root + MASTER_STARTED);
  assert.equal(hook(), 0);
});

test('a job of ganeti-ha passes without the binary, but only for its own node', () => {
  for (const source of ['ocf:ganeti:ganeti-master', 'gnt-ha', 'gnt-ha:incident']) {
    runJob('h3', source);
    assert.equal(hook(), 0, source);
    runJob('h33', source);
    assert.equal(hook(), 1, source);
  }
});

test('a binary that fails or is missing blocks nobody', () => {
  script(BINARY, 'exit 1');
  assert.equal(hook(), 0);
  rmSync(root + BINARY);
  assert.equal(hook(), 0);
});

test('after a change the next monitor does not reuse the last pass', () => {
  script(UNCHANGED_FILE, '');
  hook('post');
  assert.equal(existsSync(root + UNCHANGED_FILE), false);
});
