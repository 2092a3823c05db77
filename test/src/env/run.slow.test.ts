// Tests how programs are run and killed, with real processes.

import assert from 'node:assert/strict';
import { execFile, spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import type { Command, CommandOutcome } from '../../../src/env/env.ts';
import { runCommand } from '../../../src/env/process.ts';
import { NEVER_MS, promptly } from './results.ts';
import { livesIn, scriptRoot } from './scripts.ts';

const { root, script, lines } = scriptRoot();

function run(program: string, more: Partial<Command> = {}): Promise<CommandOutcome> {
  return runCommand(root, { program, args: [], timeoutMs: 20_000, ...more });
}

async function outputOf(program: string, more: Partial<Command> = {}): Promise<string> {
  const outcome = await run(program, more);
  return outcome.kind === 'exited' ? outcome.stdout : assert.fail(outcome.kind);
}

const skip = spawnSync('python3', ['--version']).status !== 0 && 'this test needs python3';

/** Returns the test processes that still run. Each of them has written its id to /pids. */
function survivors(): readonly number[] {
  return lines('/pids')
    .map(Number)
    .filter((pid) => livesIn(pid, root));
}

/** A killed process still exists for a moment, on a busy machine for longer. So this waits up to 5 s. */
async function survivorsInTheEnd(): Promise<readonly number[]> {
  for (let round = 0; round < 100 && survivors().length > 0; round++) {
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
  return survivors();
}

test('the output and the exit code of a program are returned', async () => {
  script('/usr/sbin/speaks', 'echo out; echo err >&2; exit 3');
  const outcome = await run('speaks');
  assert.ok(outcome.kind === 'exited');
  assert.deepEqual([outcome.code, outcome.stdout, outcome.stderr], [3, 'out\n', 'err\n']);
  assert.ok(outcome.durationMs > 0);
});

test('arguments are passed unchanged, without a shell', async () => {
  script('/usr/sbin/tells-args', 'for arg; do printf "<%s>" "$arg"; done');
  const args = ['a b', '$HOME', '`id`', '', "'", '"', '*', ';reboot', 'ü\n2'];
  assert.equal(await outputOf('tells-args', { args }), args.map((arg) => `<${arg}>`).join(''));
});

test('standard input is closed, so a program that asks a question does not wait', async () => {
  script('/usr/sbin/asks', 'readlink /proc/$$/fd/0; read answer; echo "[$answer]"');
  assert.equal(await outputOf('asks'), '/dev/null\n[]\n');
});

test('a text for standard input is passed completely', async () => {
  script('/usr/sbin/reads', 'cat');
  assert.equal(await outputOf('reads', { input: 'one\ntwo\n' }), 'one\ntwo\n');
});

test('a program that does not read its input causes no error', async () => {
  script('/usr/sbin/ignores-input', 'exit 0');
  const outcome = await run('ignores-input', { input: 'x'.repeat(1_000_000) });
  assert.equal(outcome.kind === 'exited' && outcome.code, 0);
});

test('a program gets only the environment variables that it needs', async () => {
  script('/usr/sbin/tells-environment', 'exec env');
  process.env.GHA_SECRET = 'x';
  process.env.LANG = 'de_DE.UTF-8';
  const output = await outputOf('tells-environment', { env: { TZ: 'UTC' } });
  delete process.env.GHA_SECRET;
  const ofTheShell = ['PWD', '_', 'SHLVL', 'OLDPWD'];
  const names = output.match(/^[^=\n]+/gm)?.filter((name) => !ofTheShell.includes(name));
  assert.deepEqual(names?.sort(), ['GANETI_HA_ROOT', 'HOME', 'LC_ALL', 'PATH', 'TZ']);
  assert.match(output, /^LC_ALL=C$/m);
  assert.match(output, new RegExp(`^PATH=${root}/usr/sbin:`, 'm'));
  assert.match(output, /^PWD=\/$/m);
});

test('after its timeout, a program and its descendants are killed, even if they ignore SIGTERM', async () => {
  const stubborn = 'trap "" TERM HUP INT; echo $$ >>$GANETI_HA_ROOT/pids';
  script('/usr/sbin/grandchild', `${stubborn}; sleep 1000; sleep 1000`);
  script('/usr/sbin/child', `${stubborn}; grandchild & grandchild & wait; sleep 1000`);
  script('/usr/sbin/stubborn', `${stubborn}; echo begun; child & child & wait; sleep 1000`);
  const outcome = await promptly(run('stubborn', { timeoutMs: 1500 }));
  assert.equal(outcome.kind, 'timed-out');
  assert.equal(outcome.kind === 'timed-out' && outcome.stdout, 'begun\n');
  assert.equal(lines('/pids').length, 7);
  assert.deepEqual(await survivorsInTheEnd(), []);
});

test('after the timeout, processes of another thread are killed, too', { skip }, async () => {
  script(
    '/usr/sbin/threads',
    `exec python3 -c '
import os, subprocess, threading, time
def work():
    child = subprocess.Popen(["sleep", "1000"])
    open(os.environ["GANETI_HA_ROOT"] + "/pids", "a").write(f"{child.pid}\\n")
    time.sleep(1000)
threading.Thread(target=work).start()
'`,
  );
  const before = lines('/pids').length;
  assert.equal((await run('threads', { timeoutMs: 2500 })).kind, 'timed-out');
  assert.equal(lines('/pids').length, before + 1);
  assert.deepEqual(await survivorsInTheEnd(), []);
});

// A debugger that does not react has the same effect as a broken disk: the killed process does not end.
test('a killed program that does not end delays neither its result nor the caller', { skip }, async () => {
  script(
    '/usr/sbin/debugged',
    `exec python3 -c '
import ctypes, os, time
libc = ctypes.CDLL(None, use_errno=True)
libc.ptrace.argtypes = [ctypes.c_long, ctypes.c_long, ctypes.c_void_p, ctypes.c_void_p]
ANY_DEBUGGER, SEIZE, STOP_AT_EXIT = 0x59616d61, 0x4206, 0x40
program = os.getpid()
libc.prctl(ANY_DEBUGGER, ctypes.c_ulong(-1))
if os.fork() == 0:
    os.setsid()
    if os.fork() == 0:
        seized = libc.ptrace(SEIZE, program, None, STOP_AT_EXIT) == 0
        open(os.environ["GANETI_HA_ROOT"] + "/pids", "a").write(f"{os.getpid()}\\n")
        open(os.environ["GANETI_HA_ROOT"] + "/seized", "w").write(str(seized))
        time.sleep(1000)
    os._exit(0)
time.sleep(1000)
'`,
  );
  const module = join(import.meta.dirname, '../../../src/env/process.ts');
  const command = { program: 'debugged', args: [], timeoutMs: 3_000 };
  const code = `import { runCommand } from ${JSON.stringify(module)};
    console.log((await runCommand(${JSON.stringify(root)}, ${JSON.stringify(command)})).kind);`;
  const caller = ['--input-type=module', '--eval', code];
  const { stdout } = await promisify(execFile)(process.execPath, caller, { timeout: 20_000 });
  assert.deepEqual([stdout, lines('/seized')], ['timed-out\n', ['True']]);
  for (const pid of survivors()) process.kill(pid, 'SIGKILL');
});

test('a started daemon that keeps the output open does not delay the result of its program', async () => {
  script('/usr/sbin/daemon', 'echo $$ >>$GANETI_HA_ROOT/pids; exec sleep 1000');
  script('/usr/sbin/starts-daemon', 'echo starting; setsid daemon & exit 4');
  const outcome = await promptly(run('starts-daemon', { timeoutMs: NEVER_MS }));
  assert.ok(outcome.kind === 'exited', outcome.kind);
  assert.deepEqual([outcome.code, outcome.stdout], [4, 'starting\n']);
  assert.equal(survivors().length, 1, 'a daemon lives on');
  for (const pid of survivors()) process.kill(pid, 'SIGKILL');
});

test('a program that was killed by a signal is returned as killed, with the signal', async () => {
  script('/usr/sbin/kills-itself', 'kill -SEGV $$');
  const outcome = await run('kills-itself');
  assert.equal(outcome.kind === 'killed' && outcome.signal, 'SIGSEGV');
});

test('a program is found only by its plain name and only in the trusted folders', async () => {
  script('/opt/evil/program', 'echo evil');
  script('/usr/sbin/nested/program', 'echo evil');
  process.env.PATH = `${root}/opt/evil:${process.env.PATH}`;
  assert.deepEqual(await run('program'), { kind: 'not-found', program: 'program' });
  const paths = ['../opt/evil/program', 'nested/program', `${root}/opt/evil/program`, '', '.', '..'];
  for (const path of paths) assert.equal((await run(path)).kind, 'not-found', JSON.stringify(path));
});

test('a program is looked up only in the directory of its command, if there is one', async () => {
  script('/usr/sbin/disks', 'echo wrong');
  script('/opt/scripts/disks', 'echo right');
  assert.equal(await outputOf('disks', { directory: '/opt/scripts' }), 'right\n');
  for (const program of ['speaks', '../scripts/disks', '']) {
    assert.equal((await run(program, { directory: '/opt/scripts' })).kind, 'not-found', program);
  }
});

test('the trusted folders are searched in order, /usr/lib/ganeti last', async () => {
  script('/usr/lib/ganeti/twice', 'echo last');
  script('/usr/bin/twice', 'echo first');
  script('/usr/lib/ganeti/once', 'echo here');
  assert.deepEqual([await outputOf('twice'), await outputOf('once')], ['first\n', 'here\n']);
});

test('with a test root, no program of the real machine is run', async () => {
  assert.deepEqual(await run('true'), { kind: 'not-found', program: 'true' });
});

test('a program that cannot be executed returns an error message and throws nothing', async () => {
  script('/usr/sbin/bad-interpreter', '');
  writeFileSync(`${root}/usr/sbin/bad-interpreter`, '#!/no/such/interpreter\n');
  const outcome = await run('bad-interpreter');
  assert.ok(outcome.kind === 'not-started', outcome.kind);
  assert.notEqual(outcome.message, '');
});

test('a program with endless output is killed', async () => {
  script('/usr/sbin/chatters', 'echo $$ >>$GANETI_HA_ROOT/pids; exec cat /dev/zero');
  const outcome = await run('chatters');
  assert.equal(outcome.kind, 'killed');
  assert.deepEqual(await survivorsInTheEnd(), []);
});
