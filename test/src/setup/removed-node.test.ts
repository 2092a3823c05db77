// Tests which secrets the hook deletes after Ganeti has removed a node. The files and the shell are real.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it, type TestContext } from 'node:test';
import type { Command, CommandOutcome, Env } from '../../../src/env/env.ts';
import {
  BMC_PASSWORD_FILE,
  CIB_SECRETS_DIR,
  FENCE_OPTIONS_FILE,
  LAST_APPLIED_SETUP_FILE,
  SECOND_FENCE_OPTIONS_FILE,
  SETTINGS_DIR,
  SETUP_LOG_FILE,
} from '../../../src/env/paths.ts';
import { createRealFiles } from '../../../src/env/real.ts';
import { ssconfPath } from '../../../src/ganeti/ssconf.ts';
import { COROSYNC_CONF_FILE, WRITTEN_BY_SETUP_HEADER } from '../../../src/pacemaker/corosync-conf.ts';
import { runNodeChangeHook } from '../../../src/setup/hook.ts';
import { REMOTE_KEY_FILE } from '../../../src/setup/rules/remote.ts';

const SSCONF = {
  master_node: 'h1.lab.test',
  node_list: 'h1.lab.test\nh2.lab.test\nh3.lab.test',
  master_candidates: 'h1.lab.test',
  offline_nodes: '',
  cluster_tags: '',
  master_ip: '192.0.2.100',
  node_primary_ips: '',
  node_secondary_ips: '',
};

const REMOVAL_OF_H3 = {
  GANETI_HOOKS_PATH: 'node-remove',
  GANETI_HOOKS_PHASE: 'post',
  GANETI_OBJECT_TYPE: 'NODE',
  GANETI_OP_TARGET: 'h3.lab.test',
};

const MEMBER_FILES = { [COROSYNC_CONF_FILE]: WRITTEN_BY_SETUP_HEADER, [BMC_PASSWORD_FILE]: 'secret' };

/** The shell finds no other program, so it cannot stop a service of the machine that runs the test. */
const PROGRAMS = ['sh', 'date', 'rm', 'setsid'];

/**
 * Runs the hook on a node with these files, where every program but the shell hangs until its time limit.
 * Returns the node's files, and for each such program whether the BMC password existed when it began.
 */
async function runHookWhilePacemakerHangs(t: TestContext, nodename: string, texts: Record<string, string>) {
  const root = mkdtempSync(join(tmpdir(), 'ganeti-ha-removed-'));
  t.after(() => rmSync(root, { recursive: true }));
  for (const program of PROGRAMS) symlinkSync(`/usr/bin/${program}`, join(root, program));
  mkdirSync(join(root, SETTINGS_DIR), { recursive: true });

  const files = createRealFiles(root);
  for (const [key, text] of Object.entries(SSCONF)) files.write(ssconfPath(key), text);
  for (const [path, text] of Object.entries({ ...texts, [SETUP_LOG_FILE]: '' })) files.write(path, text);

  let elapsedMs = 0;
  const passwordAtQuestions: string[] = [];
  const run = async ({ program, args, timeoutMs }: Command): Promise<CommandOutcome> => {
    if (program !== 'sh') {
      passwordAtQuestions.push(files.read(BMC_PASSWORD_FILE).kind);
      elapsedMs += timeoutMs;
      return { kind: 'timed-out', stdout: '', stderr: '', durationMs: timeoutMs };
    }

    // setsid waits here, so that the command has ended when the hook returns.
    const words = args.map((word) =>
      word.replaceAll(/\/(etc|var)\//g, `${root}$&`).replace('setsid -f', 'setsid -w'),
    );
    const stdout = execFileSync(program, words, { encoding: 'utf8', env: { PATH: root } });
    return { kind: 'exited', code: 0, stdout, stderr: '', durationMs: 1 };
  };

  const clock = { now: () => elapsedMs, monotonic: () => elapsedMs };
  const env = { files, run, clock, vars: REMOVAL_OF_H3, host: { nodename } };
  await runNodeChangeHook(env as unknown as Env, '1');
  return { files, passwordAtQuestions };
}

it('a removed member deletes the BMC password although Pacemaker hangs', async (t) => {
  const { files } = await runHookWhilePacemakerHangs(t, 'h3.lab.test', MEMBER_FILES);
  assert.equal(files.read(BMC_PASSWORD_FILE).kind, 'missing');
});

it('a removed member deletes the BMC password before it waits for Pacemaker', async (t) => {
  const { passwordAtQuestions } = await runHookWhilePacemakerHangs(t, 'h3.lab.test', MEMBER_FILES);
  assert.equal(passwordAtQuestions[0], 'missing');
});

for (const [optionsFile, device] of [
  [FENCE_OPTIONS_FILE, 'fence-h1'],
  [SECOND_FENCE_OPTIONS_FILE, 'fence2-h1-1'],
] as const) {
  it(`a removed member that cannot leave Pacemaker deletes the secret options of ${device}`, async (t) => {
    const folder = `${CIB_SECRETS_DIR}/${device}`;
    const { files } = await runHookWhilePacemakerHangs(t, 'h3.lab.test', {
      ...MEMBER_FILES,
      [optionsFile]: 'token=secret',
      [`${folder}/token`]: 'secret',
      [`${folder}/token.sign`]: 'hash',
    });
    assert.deepEqual(files.list(folder), []);
  });
}

it('a removed member without an options-file keeps what an administrator has stored with cibsecret', async (t) => {
  const secret = `${CIB_SECRETS_DIR}/fence-h1/token`;
  const { files } = await runHookWhilePacemakerHangs(t, 'h3.lab.test', {
    ...MEMBER_FILES,
    [secret]: 'secret',
  });
  assert.equal(files.read(secret).kind, 'ok');
});

it("a removed member deletes the backups of setup's record, which have the hashes of the passwords", async (t) => {
  const backup = `${LAST_APPLIED_SETUP_FILE}.kept-1`;
  const { files } = await runHookWhilePacemakerHangs(t, 'h3.lab.test', { ...MEMBER_FILES, [backup]: 'hash' });
  assert.equal(files.read(backup).kind, 'missing');
});

it('a removed remote node deletes its key although Pacemaker hangs', async (t) => {
  const { files } = await runHookWhilePacemakerHangs(t, 'h3.lab.test', { [REMOTE_KEY_FILE]: 'secret' });
  assert.equal(files.read(REMOTE_KEY_FILE).kind, 'missing');
});

it('a member that stays keeps the BMC password', async (t) => {
  const { files } = await runHookWhilePacemakerHangs(t, 'h2.lab.test', MEMBER_FILES);
  assert.equal(files.read(BMC_PASSWORD_FILE).kind, 'ok');
});
