import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, it } from 'node:test';
import type { Files } from '../../../src/env/env.ts';
import { realEnv } from '../../../src/env/real.ts';
import { endStartingDaemons } from '../../../src/ganeti/master-daemons.ts';
import { RUN } from './machine.ts';

interface FakeProcess {
  readonly comm: string;
  readonly cmdline?: string;
  readonly state?: string;
  readonly uid?: number;
  readonly groups?: string;
  /** The process id on this host, then the ids in its containers (`NSpid` in /proc/PID/status). */
  readonly ids?: string;
}

/** The group of the folder with the pid files: gnt-daemons. */
const DAEMONS_GID = 117;
/** The user of the agents. This is root, but in a test it is the user who runs the test. */
const ROOT = process.getuid?.() ?? 0;

describe('daemons that are still starting', () => {
  let root: string;
  let signals: (readonly [pid: number, signal: string])[];
  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), 'gha-starting-'));
    signals = [];
  });
  afterEach(() => rmSync(root, { recursive: true, force: true }));

  function put(path: string, text: string): void {
    mkdirSync(join(root, path, '..'), { recursive: true });
    writeFileSync(join(root, path), text);
  }

  function running(pid: number, fake: FakeProcess): void {
    const { comm, cmdline = '', state = 'S', uid = ROOT, groups = '', ids = `${pid}` } = fake;
    put(`/proc/${pid}/comm`, `${comm}\n`);
    put(`/proc/${pid}/cmdline`, cmdline);
    put(`/proc/${pid}/stat`, `${pid} (${comm}) ${state} 1`);
    put(`/proc/${pid}/status`, `Uid:\t${uid}\t${uid}\nGroups:\t${groups} \nNSpid:\t${ids}\n`);
  }

  /** Runs endStartingDaemons. The processes in `ignoring` ignore SIGTERM. */
  function end(budgetMs = 5_000, ignoring: readonly number[] = []): ReturnType<typeof endStartingDaemons> {
    const env = realEnv({ GANETI_HA_ROOT: root }, () => {});
    const signal = (pid: number, how: 'SIGTERM' | 'SIGKILL'): boolean => {
      signals.push([pid, how]);
      if (how === 'SIGKILL' || !ignoring.includes(pid))
        rmSync(join(root, `/proc/${pid}`), { recursive: true });
      return true;
    };
    const files: Files = {
      ...env.files,
      stat: (path) =>
        path === RUN
          ? { kind: 'directory', size: 0, mtimeMs: 0, uid: 0, gid: DAEMONS_GID, mode: 0o775 }
          : env.files.stat(path),
    };
    return endStartingDaemons({ ...env, files, host: { ...env.host, signal } }, RUN, budgetMs);
  }

  it('are stopped, but daemons with a pid file keep running', async () => {
    running(41, { comm: 'ganeti-wconfd' });
    put(`${RUN}/ganeti-wconfd.pid`, '41\n');
    running(42, { comm: 'ganeti-luxid' });
    const ended = await end();
    assert.deepEqual(signals, [[42, 'SIGTERM']]);
    assert.deepEqual(ended, { kind: 'done', how: 'stopped ganeti-luxid, which was still starting' });
  });

  it('are stopped only if they belong to root or to a user of Ganeti', async () => {
    const groups = `106 ${DAEMONS_GID} 118`;
    running(42, { comm: 'ganeti-luxid', uid: 1000, groups: '1000' });
    running(43, { comm: 'ganeti-wconfd', uid: 33 });
    running(44, { comm: 'ganeti', cmdline: '/bin/sh\0./ganeti\0start\0x\0', uid: 105, groups });
    running(45, { comm: 'ganeti-luxid', uid: 105, groups });
    assert.deepEqual(await end(), { kind: 'done', how: 'stopped ganeti-luxid, which was still starting' });
    assert.deepEqual(signals, [[45, 'SIGTERM']]);
  });

  it('are killed when they ignore SIGTERM', async () => {
    running(42, { comm: 'ganeti-luxid' });
    assert.equal((await end(5_000, [42])).kind, 'done');
    assert.deepEqual(signals, [
      [42, 'SIGTERM'],
      [42, 'SIGKILL'],
    ]);
  });

  for (const { what, ...process } of [
    { what: 'a process in a container, which may have its own Ganeti', ids: '42\t7' },
    { what: 'a zombie', state: 'Z' },
  ]) {
    it(`do not include ${what}`, async () => {
      running(42, { comm: 'ganeti-luxid', ...process });
      assert.deepEqual(await end(), { kind: 'done', how: '' });
      assert.deepEqual(signals, []);
    });
  }

  it('do not include noded or an init script that stops Ganeti', async () => {
    running(42, { comm: 'ganeti-noded' });
    running(43, { comm: 'ganeti', cmdline: '/bin/sh\0/etc/init.d/ganeti\0stop\0' });
    assert.deepEqual(await end(), { kind: 'done', how: '' });
    assert.deepEqual(signals, []);
  });

  it('are waited for while the init script runs, and a timeout is reported', async () => {
    running(43, { comm: 'S20ganeti', cmdline: '/bin/sh\0/etc/rc2.d/S20ganeti\0start\0' });
    const ended = await end(300);
    assert.equal(ended.kind, 'failed');
    assert.match(ended.kind === 'failed' ? ended.message : '', /after 300 ms: \/etc\/init\.d\/ganeti$/);
    assert.deepEqual(signals, []);
  });
});
