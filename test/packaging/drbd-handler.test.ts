// Tests the shell scripts that DRBD calls from the kernel, with real processes. A script stands in for the binary.

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { enableFencePeerHandler } from '../../src/drbd/usermode-helper.ts';
import { DRBD_FENCE_PEER_CALLS_DIR, DRBD_HELPER_PATH } from '../../src/env/paths.ts';
import { createRealEnv } from '../../src/env/real.ts';
import { scriptRoot } from '../src/env/scripts.ts';

const BINARY = '/usr/lib/ganeti-ha/ganeti-ha';
const HANDLER = '/usr/share/ganeti-ha/drbd-handler';

/** DRBD lets a device go on only after this exit code. */
const PEER_IS_OUTDATED = 4;

/** Returns a node with the package and the helper that setup writes. The site's own helper ends with 9. */
async function makeNode() {
  const { root, script, lines } = scriptRoot();
  const install = (path: string, text: string): void =>
    script(path, text.replaceAll(/([ =])\/(run|usr|proc)\//g, `$1${root}/$2/`));
  install(HANDLER, readFileSync(join(import.meta.dirname, '../../agents/drbd/drbd-handler'), 'utf8'));
  script('/site', 'exit 9');
  script('/bin/logger', 'cat >/dev/null');
  script(DRBD_HELPER_PATH, '');
  script('/etc/modprobe.d/own.conf', '');
  assert.deepEqual(
    await enableFencePeerHandler(
      createRealEnv({ GANETI_HA_ROOT: root }, () => {}),
      `${root}/site`,
      [],
    ),
    { kind: 'done' },
  );
  install(DRBD_HELPER_PATH, readFileSync(root + DRBD_HELPER_PATH, 'utf8'));
  const calls = root + DRBD_FENCE_PEER_CALLS_DIR;
  return {
    root,
    script,
    lines,
    calls,
    /** Not the default: a helper in the background could write while the folder is being removed. */
    recordEvents: (): void => script('/site', `echo "$*" >>${root}/events; exit 9`),
    /** The binary notes its start, runs `before`, and then gives all calls this answer. */
    answerWith: (answer: 'allow' | 'refuse', before = ''): void =>
      script(
        BINARY,
        `echo "$*" >>${root}/starts\n${before}\nfor call in ${calls}/*.call; do mv "$call" "\${call%call}${answer}"; done`,
      ),
    /** Returns the exit code. The kernel gives its helper only a PATH, and no output. */
    run: async (event: string, resource = 'resource0'): Promise<unknown> => {
      const env = { PATH: `${root}/bin:/usr/bin:/bin` };
      return (
        await once(spawn(root + DRBD_HELPER_PATH, [event, resource], { env, stdio: 'ignore' }), 'exit')
      )[0];
    },
  };
}

/** The test's own timeout ends the wait. */
async function until(isReached: () => boolean, signal: AbortSignal): Promise<void> {
  while (!isReached()) await sleep(20, undefined, { signal });
}

/** A shell line that waits for a file. It ends with the test's folder. */
const waitFor = (root: string, file: string): string =>
  `while [ -d ${root} ] && [ ! -e ${root}${file} ]; do sleep 0.05; done`;

describe("DRBD's handler", { timeout: 240_000 }, () => {
  test('keeps its lock files from other users, who could otherwise hold them', async () => {
    const { run, answerWith, calls } = await makeNode();
    answerWith('allow');
    await run('fence-peer');
    assert.equal(statSync(calls).mode & 0o777, 0o700);
  });

  test('lets a device go on only if the binary allows it, and leaves no file of the call', async () => {
    const { run, answerWith, calls } = await makeNode();
    answerWith('allow');
    assert.equal(await run('fence-peer'), PEER_IS_OUTDATED);
    answerWith('refuse');
    assert.equal(await run('fence-peer'), 1);
    assert.deepEqual(readdirSync(calls), ['lock']);
  });

  test('starts one process for 40 devices that call while it runs', async ({ signal }) => {
    const { root, run, answerWith, script, lines, calls } = await makeNode();
    answerWith('allow', waitFor(root, '/go'));
    const ends = Promise.all(Array.from({ length: 40 }, (_, minor) => run('fence-peer', `resource${minor}`)));
    await until(
      () => existsSync(calls) && readdirSync(calls).filter((name) => name.endsWith('.call')).length === 40,
      signal,
    );
    script('/go', '');
    assert.deepEqual(new Set(await ends), new Set([PEER_IS_OUTDATED]));
    assert.deepEqual(lines('/starts'), ['ganeti-drbd answer']);
  });

  test('takes a crash of the binary for no answer, and starts it again', async () => {
    const { root, run, answerWith, lines } = await makeNode();
    answerWith('refuse', `[ "$(wc -l <${root}/starts)" -ge 3 ] || exit 4`);
    assert.deepEqual([await run('fence-peer'), lines('/starts').length], [1, 3]);
  });

  test('lets a device go on if the binary is gone', async () => {
    assert.equal(await (await makeNode()).run('fence-peer'), PEER_IS_OUTDATED);
  });

  test('lets no device go on if it cannot file the call', async () => {
    const { run, answerWith, script } = await makeNode();
    answerWith('allow');
    script(DRBD_FENCE_PEER_CALLS_DIR, '');
    assert.equal(await run('fence-peer'), 1);
  });

  test("leaves other events, and resources that Ganeti has not made, to the site's helper", async () => {
    const { run, answerWith, lines, recordEvents } = await makeNode();
    recordEvents();
    answerWith('allow');
    assert.deepEqual([await run('split-brain', 'minor-0'), await run('fence-peer', 'nfs')], [9, 9]);
    assert.deepEqual([lines('/events'), lines('/starts')], [['split-brain minor-0', 'fence-peer nfs'], []]);
  });

  test("tells the site's helper of a lost peer, but does not wait for it", async ({ signal }) => {
    const { root, run, answerWith, script, lines } = await makeNode();
    answerWith('allow');
    script('/site', `${waitFor(root, '/go')}; echo "$*" >>${root}/events`);
    assert.equal(await run('fence-peer'), PEER_IS_OUTDATED);
    script('/go', '');
    await until(() => lines('/events').join() === 'fence-peer resource0', signal);
  });

  test('has a promoted mirror listed as soon as the device has connected', async ({ signal }) => {
    const { root, run, script, lines, answerWith } = await makeNode();
    answerWith('allow');
    script('/proc/drbd', ' 0: cs:WFConnection ro:Secondary/Unknown ds:UpToDate/DUnknown C r-----');
    assert.equal(await run('fence-peer'), PEER_IS_OUTDATED);
    script(BINARY, `echo cleaned >>${root}/starts`);
    script('/proc/drbd', ' 0: cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate C r-----');
    await until(() => lines('/starts').at(-1) === 'cleaned', signal);
  });

  test('has the mirror listed after a resync, but does not let DRBD wait for that', async ({ signal }) => {
    const { root, run, script, lines, recordEvents } = await makeNode();
    recordEvents();
    script(BINARY, `${waitFor(root, '/go')}; echo "$*" >>${root}/starts`);
    assert.deepEqual([await run('unfence-peer'), lines('/events')], [9, ['unfence-peer resource0']]);
    script('/go', '');
    await until(() => lines('/starts').join() === 'ganeti-drbd sync', signal);
  });
});

test("without the package, the helper lets each device go on, and the site's helper gets each event", async () => {
  const { root, run, lines, recordEvents } = await makeNode();
  recordEvents();
  rmSync(root + HANDLER);
  assert.deepEqual([await run('fence-peer'), await run('split-brain')], [PEER_IS_OUTDATED, 9]);
  assert.deepEqual(lines('/events'), ['fence-peer resource0', 'split-brain resource0']);
});
