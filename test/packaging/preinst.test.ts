// The package does not replace version 0.2.0 on an armed node.

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { DRBD_HELPER_PATH, NODE_RESOURCE_STARTED_FILE } from '../../src/env/paths.ts';
import { CIB_FILE } from '../../src/pacemaker/cib.ts';
import { scriptRoot } from '../src/env/scripts.ts';

const STARTED = { [NODE_RESOURCE_STARTED_FILE]: '' };

const OBSERVING = { ...STARTED, '/var/lib/ganeti/ssconf_cluster_tags': 'other\nocf:observe-only\n' };

function runPreinst(files: Readonly<Record<string, string>>, ...args: readonly string[]) {
  const { root } = scriptRoot();
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(root + path), { recursive: true });
    writeFileSync(root + path, text);
  }

  const script = join(import.meta.dirname, '../../packaging/deb/preinst');
  return spawnSync('sh', [script, ...args], { env: { ...process.env, DPKG_ROOT: root }, encoding: 'utf8' });
}

for (const [title, files, code] of [
  ['an armed node', STARTED, 1],
  ['a node with the DRBD handler, even without Pacemaker', { [DRBD_HELPER_PATH]: '' }, 1],
  ['an observing node that still has the DRBD handler', { ...OBSERVING, [DRBD_HELPER_PATH]: '' }, 1],
  ['an observing node', OBSERVING, 0],
  [
    'a node that has missed the tag',
    { ...STARTED, [CIB_FILE]: '<nvpair name="stonith-enabled" value="false"/>' },
    0,
  ],
  ['a node without agents', {}, 0],
] as const) {
  test(`version 0.2.0 is ${code === 0 ? 'replaced' : 'kept'} on ${title}`, () =>
    assert.equal(runPreinst(files, 'upgrade', '0.2.0').status, code));
}

test('the refusal prints the three steps', () =>
  assert.match(
    runPreinst(STARTED, 'upgrade', '0.2.0').stderr,
    /--mode observe\n.*each node.*\n.*--mode armed\n/,
  ));

test('a first installation and a later upgrade pass on an armed node', () => {
  for (const args of [['install'], ['upgrade', '0.9.0'], ['upgrade', '0.10.0'], ['upgrade', '1.0.0']]) {
    assert.equal(runPreinst(STARTED, ...args).status, 0, args.join(' '));
  }
});
