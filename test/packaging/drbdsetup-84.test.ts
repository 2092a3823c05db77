// Tests the script in front of DRBD's own drbdsetup-84. The drill `drbd-planned` runs it with the real DRBD.

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { readdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { DRBD_FREE_DIR, DRBD_HELPER_PATH, DRBD_TWO_PRIMARIES_DIR } from '../../src/env/paths.ts';
import { scriptRoot } from '../src/env/scripts.ts';

const SCRIPT = readFileSync(join(import.meta.dirname, '../../agents/drbd/drbdsetup-84'), 'utf8');

const MODPROBE_FILE = '/etc/modprobe.d/zz-ganeti-ha.conf';

const REFUSED = { status: 17, stderr: 'Need access to UpToDate data\n' };

const PROMOTED = { status: 0, stderr: '' };

/** Minor 1 has the next of `states` after each pause, and keeps the last. DRBD refuses the first `refusals` commands. */
function makeNode(states: readonly string[], refusals: number) {
  const { root, script, lines } = scriptRoot();
  script('/wrapper', SCRIPT.replaceAll(/([ =<])\/(lib|etc|proc|run)\//g, `$1${root}/$2/`));
  script(DRBD_HELPER_PATH, '');
  script(MODPROBE_FILE, '');
  for (const [index, state] of states.entries()) {
    script(`/proc/drbd${index || ''}`, ` 1: cs:${state} ro:Secondary\n11: cs:Connected ro:Secondary`);
  }
  script('/bin/sleep', 'echo pause >>calls; cp proc/drbd$(grep -c pause calls) proc/drbd 2>/dev/null');
  script(
    '/lib/drbd/drbdsetup-84',
    `[ $1 != show ] || { [ $2 = 7 ] && echo 'resource nfs {' || echo 'resource "resource1" {'; exit; }
    echo "$*" >>calls; [ $(grep -vc pause calls) -le ${refusals} ] || exit 0
    printf '${REFUSED.stderr}' >&2; exit ${REFUSED.status}`,
  );
  const run = (command: string) => {
    const options = { cwd: root, env: { PATH: `${root}/bin:/usr/bin:/bin` }, encoding: 'utf8' } as const;
    const { status, stderr } = spawnSync(join(root, 'wrapper'), command.split(' '), options);
    return { status, stderr, calls: lines('/calls') };
  };
  return { root, run, script };
}

test('a promotion that DRBD allows does not wait for the peer', () => {
  assert.deepEqual(makeNode(['WFConnection'], 0).run('primary 1'), { ...PROMOTED, calls: ['primary 1'] });
});

for (const state of ['Connected', 'SyncTarget', 'PausedSyncT']) {
  test(`a refused promotion is repeated when the handshake ends in ${state}`, () => {
    assert.deepEqual(makeNode(['WFConnection', 'WFBitMapT', state], 1).run('primary 1'), {
      ...PROMOTED,
      calls: ['primary 1', 'pause', 'pause', 'primary 1'],
    });
  });
}

test('the second refusal is final', () => {
  const calls = ['primary 1', 'primary 1'];
  assert.deepEqual(makeNode(['Connected'], 2).run('primary 1'), { ...REFUSED, calls });
});

test('the refusal stands if the peer does not connect in time', () => {
  const calls = ['primary 1', ...Array(30).fill('pause')];
  assert.deepEqual(makeNode(['WFConnection'], 1).run('primary 1'), { ...REFUSED, calls });
});

test('the wait ends when DRBD stops connecting', () => {
  const calls = ['primary 1', 'pause'];
  assert.deepEqual(makeNode(['WFConnection', 'StandAlone'], 1).run('primary 1'), { ...REFUSED, calls });
});

for (const command of ['secondary 1', 'primary 1 --force', 'primary /dev/drbd1', 'primary 2']) {
  test(`"${command}" is passed on once`, () => {
    assert.deepEqual(makeNode(['Connected'], 1).run(command), { ...REFUSED, calls: [command] });
  });
}

test('nothing is repeated on a node without the handler', () => {
  const { root, run } = makeNode(['Connected'], 1);
  rmSync(root + DRBD_HELPER_PATH);
  assert.deepEqual(run('primary 1'), { ...REFUSED, calls: ['primary 1'] });
});

for (const command of [
  'attach 1 data meta flexible --al-extents=1237',
  'attach 1 data meta flexible --fencing dont-care',
  'disk-options 1 --set-defaults',
  '/dev/drbd1 disk-options --fencing=resource-only',
]) {
  test(`"${command}" gets the fencing policy as its last option`, () => {
    const { calls, stderr } = makeNode([], 0).run(command);
    assert.deepEqual(calls, [`${command} --fencing=resource-and-stonith`]);
    assert.equal(stderr.includes('the fencing policy was not changed'), command.includes('--fencing'));
  });
}

test('a resource is no longer free once it is connected anew', () => {
  const { root, run, script } = makeNode([], 0);
  for (const minor of [1, 7]) script(`${DRBD_FREE_DIR}/resource${minor}`, '');
  run('connect resource1 a b');
  assert.deepEqual(readdirSync(root + DRBD_FREE_DIR), ['resource7']);
});

test('a resource of the site keeps its own policy', () => {
  assert.deepEqual(makeNode([], 0).run('attach 7 data').calls, ['attach 7 data']);
});

test('the policy can be removed while the handler is being disabled', () => {
  const { root, run } = makeNode([], 0);
  rmSync(root + MODPROBE_FILE);
  const command = 'disk-options 1 --fencing=dont-care';
  assert.deepEqual(run(command).calls, [command]);
});

test('a resource is noted for the handler for as long as it allows two primaries', () => {
  const { root, run } = makeNode(['StandAlone'], 0);
  const connect = (options: string): readonly string[] => {
    assert.equal(run(`connect resource1 ${options}`).calls.at(-1), `connect resource1 ${options}`);
    return readdirSync(root + DRBD_TWO_PRIMARIES_DIR);
  };
  assert.deepEqual([connect('a b --allow-two-primaries'), connect('a b')], [['resource1'], []]);
});
