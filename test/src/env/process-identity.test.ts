// Tests that a process counts by its owner and its executable, and never by its name.

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, copyFileSync, rmSync, symlinkSync } from 'node:fs';
import { it, type TestContext } from 'node:test';
import { isRootProcess, isRunByRoot } from '../../../src/env/process-identity.ts';
import { createRealEnv } from '../../../src/env/real.ts';
import { isDaemonProcess } from '../../../src/ganeti/daemons.ts';
import { scriptRoot } from './scripts.ts';

const { root } = scriptRoot();

/** The user of the tests stands for root. */
const env = createRealEnv({}, () => {});

/** For this `Env`, the processes of the tests belong to somebody else. */
const otherRoot = { ...env, host: { ...env.host, uid: env.host.uid + 1 } };

/** Starts a copy of `sleep` with this name, through a link if `link` is given, and returns its PID. */
async function start(t: TestContext, name: string, link?: string, mode = 0o755): Promise<number> {
  copyFileSync('/bin/sleep', `${root}/${name}`);
  chmodSync(`${root}/${name}`, mode);
  if (link !== undefined) symlinkSync(name, `${root}/${link}`);

  const child = spawn(`${root}/${link ?? name}`, ['60']);
  t.after(() => child.kill());
  await once(child, 'spawn');
  return child.pid ?? assert.fail();
}

it("root's program counts, also after an upgrade has replaced it, but not another user's", async (t) => {
  await start(t, 'test-daemon-a');
  rmSync(`${root}/test-daemon-a`);
  assert.equal(isRunByRoot(env, 'other', 'test-daemon-a'), true);
  assert.equal(isRunByRoot(otherRoot, 'test-daemon-a'), false);
});

it('another program does not count under that name', async (t) => {
  await start(t, 'impostor', 'test-daemon-b');
  assert.equal(isRunByRoot(env, 'test-daemon-b'), false);
});

it('a setuid program does not count as started by root', async (t) => {
  assert.equal(isRootProcess(env, await start(t, 'setuid', undefined, 0o4700)), false);
});

it("another user's process is no daemon of Ganeti, although it has its name and its old PID", async (t) => {
  const pid = await start(t, 'ganeti-luxid');
  assert.equal(isDaemonProcess(env, pid, 'ganeti-luxid'), true);
  assert.equal(isDaemonProcess(otherRoot, pid, 'ganeti-luxid'), false);
});

it('nothing is known if the processes cannot be listed', () => {
  assert.equal(isRunByRoot({ ...env, files: { ...env.files, list: () => [] } }, 'corosync'), undefined);
});
