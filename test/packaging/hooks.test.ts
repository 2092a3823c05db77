// Tests the shell scripts that the package installs as Ganeti's hooks.

import assert from 'node:assert/strict';
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import {
  existsSync,
  globSync,
  mkdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { beforeEach, describe, type TestContext, test } from 'node:test';
import {
  DRBD_STATE_FILE,
  GANETI_DATA_DIR,
  GANETI_DIRS_ENSURED_FILE,
  LAST_IDLE_NODE_PASS_FILE,
  MASTER_STARTED_MARKER_FILE,
  MASTER_STARTING_MARKER_FILE,
} from '../../src/env/paths.ts';
import type { ShellAnsweredHookRequest } from '../../src/ganeti/guests-hook.ts';
import { encodeHookRequestAsEnv } from '../../src/ganeti/hooks.ts';
import { offlineNode } from '../../src/ganeti/opcodes.ts';
import { scriptRoot } from '../src/env/scripts.ts';
import { toJobFiles, toRapiReason } from './job-files.ts';

const { root, script, lines } = scriptRoot();
const BINARY = '/usr/lib/ganeti-ha/ganeti-ha';

/** A hook starts itself again under `timeout`, so its copy must be a file. */
const HOOK = '/hook';

/** Returns the exit code of the hook for h3, with the test folder in place of `/`. */
function hook(phase = 'pre', path = 'node-modify'): number | null {
  const text = readFileSync(join(import.meta.dirname, '../../agents/hooks/ganeti-hook'), 'utf8');
  const env = {
    GANETI_HOOKS_PHASE: phase,
    GANETI_HOOKS_PATH: path,
    GANETI_OP_TARGET: 'h3',
    GANETI_OP_CODE: path === 'node-modify' ? 'OP_NODE_SET_PARAMS' : 'OP_NODE_REMOVE',
    GANETI_DATA_DIR: root + GANETI_DATA_DIR,
  };
  script(HOOK, text.replaceAll(/([ =])\/(run|usr|var)\//g, `$1${root}/$2/`));
  return spawnSync(root + HOOK, { env }).status;
}

function runJob(node: string, source: string, id = 109, parameters: object = {}): void {
  const input = {
    ...offlineNode(node, { autoPromote: false }, { source, text: '', nowMs: 0 }),
    ...parameters,
  };
  for (const [path, text] of Object.entries(toJobFiles(id, input))) {
    script(path, '');
    writeFileSync(root + path, text);
  }
}

describe('the hook for changes of nodes', () => {
  beforeEach(() => {
    script(BINARY, 'exit 65');
    script(MASTER_STARTED_MARKER_FILE, '');
    rmSync(`${root}/var`, { recursive: true, force: true });
    runJob('h3', 'gnt:client:gnt-node');
  });

  test('refuses a change only if Pacemaker runs the master role', () => {
    assert.equal(hook(), 1);
    rmSync(root + MASTER_STARTED_MARKER_FILE);
    assert.equal(hook(), 0);
  });

  test('allows a job of ganeti-ha without the binary, but only for its own node', () => {
    for (const source of ['ocf:ganeti:ganeti-master', 'gnt-ha', 'gnt-ha:incident']) {
      runJob('h3', source);
      assert.equal(hook(), 0, source);
      runJob('h33', source);
      assert.equal(hook(), 1, source);
    }
  });

  test('asks the binary about a job that has our source in a parameter', () => {
    runJob('h3', '', 109, { reason: toRapiReason(''), ndparams: { reason: [['gnt-ha']] } });
    assert.equal(hook(), 1);
  });

  test('asks the binary about the job of another program while one of ours has started, too', () => {
    runJob('h3', 'another-tool');
    runJob('h3', 'gnt-ha', 110);
    assert.equal(hook(), 1);
  });

  test('asks the binary about a removal while one of our jobs modifies that node', () => {
    runJob('h3', 'gnt-ha');
    assert.equal(hook('pre', 'node-remove'), 1);
  });

  test('allows a change if the binary fails or is missing', () => {
    script(BINARY, 'exit 1');
    assert.equal(hook(), 0);
    rmSync(root + BINARY);
    assert.equal(hook(), 0);
  });

  test('starts a stopped ConfD after gnt-node add, and after no other change', () => {
    script('/usr/lib/ganeti/daemon-util', `[ "$1" = start ] && echo "$2" >>${root}/started`);
    hook('post');
    hook('pre', 'node-add');
    hook('post', 'node-add');
    assert.equal(readFileSync(`${root}/started`, 'utf8'), 'ganeti-confd\n');
  });

  test('makes the next monitor run a new pass after a change', () => {
    script(LAST_IDLE_NODE_PASS_FILE, '');
    hook('post');
    assert.equal(existsSync(root + LAST_IDLE_NODE_PASS_FILE), false);
  });
});

const COMMANDS = '/etc/ganeti/node-diagnose-commands';

/** Runs a hook of the package with the test folder in place of `/`, without any environment, as noded does. */
function nodedHook(task: 'diagnose' | 'repair'): string {
  const file = join(import.meta.dirname, `../../agents/hooks/maintd-${task}-post.d/ganeti-ha`);
  const text = readFileSync(file, 'utf8').replaceAll(/\/(etc|usr)\//g, `${root}/$1/`);
  script(HOOK, text);
  return execFileSync(root + HOOK, { env: {}, encoding: 'utf8' });
}

describe('the hooks for diagnoses and repairs', () => {
  beforeEach(() => script(BINARY, 'echo "called: $*"'));

  test('a node without diagnose scripts answers without a start of the binary', () => {
    const healthy = '{"reports":[],"problems":[]}\n';
    assert.equal(nodedHook('diagnose'), healthy);
    script(`${COMMANDS}/.hidden`, '');
    assert.equal(nodedHook('diagnose'), healthy);
  });

  test('a node with any diagnose script calls the binary, even for a link to a missing file', () => {
    symlinkSync('/no/such/file', `${root}${COMMANDS}/disks`);
    assert.equal(nodedHook('diagnose'), 'called: ganeti-node-hook diagnose\n');
  });

  test('the hook for repairs always calls the binary', () => {
    assert.equal(nodedHook('repair'), 'called: ganeti-node-hook repair\n');
  });
});

/** Returns what the hook prints for this request. Throws if it fails. */
function runGuestsHook(
  kind: ShellAnsweredHookRequest['kind'] | 'report-guests',
  vars: NodeJS.ProcessEnv = {},
): string {
  const file = join(import.meta.dirname, '../../agents/hooks/maintd-guests-post.d/ganeti-ha');
  const text = readFileSync(file, 'utf8').replaceAll(
    /([ =])\/(?=var\/|usr\/|run\/|proc\/(drbd|net))/g,
    `$1${root}/`,
  );
  script(HOOK, text);
  return execFileSync(root + HOOK, {
    env: { ...encodeHookRequestAsEnv({ kind }), ...vars },
    encoding: 'utf8',
    stdio: 'pipe',
  });
}

describe('the fingerprint of guests and mirrors', () => {
  const PID_FILE = '/var/run/ganeti/kvm-hypervisor/pid/web';
  const CONNECTED = 'cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate';

  /** `written`: DRBD's counters. */
  function putMirror(state: string, written = 0): void {
    script('/proc/drbd', ` 0: ${state} C r-----\n    ns:${written} nr:0 dw:${written} dr:0 al:8 bm:0 oos:0`);
  }

  const takeFingerprint = (): string => runGuestsHook('take-fingerprint');

  beforeEach(() => {
    script(BINARY, 'exit 65');
    script(PID_FILE, '');
    putMirror(CONNECTED);
  });

  test('stays the same while a guest writes, and needs no start of the binary', () => {
    const before = takeFingerprint();
    assert.match(before, /^complete$/m);
    putMirror(CONNECTED, 4096);
    assert.equal(takeFingerprint(), before);
  });

  test('changes with the connection, the disk and the existence of a mirror', () => {
    const states = [
      CONNECTED,
      CONNECTED.replace('Connected', 'WFConnection'),
      CONNECTED.replace('ds:UpToDate', 'ds:Diskless'),
      CONNECTED.replace('/UpToDate', '/Diskless'),
      'cs:Unconfigured',
    ];
    const fingerprints = states.map((state) => {
      putMirror(state);
      return takeFingerprint();
    });
    assert.equal(new Set(fingerprints).size, states.length);
  });

  test('changes when a guest is killed, although its pid file stays and nobody has waited for it', (t) => {
    const guest = spawn('sleep', ['60']);
    t.after(() => guest.kill());
    writeFileSync(root + PID_FILE, `${guest.pid}\n`);
    const before = takeFingerprint();
    guest.kill('SIGKILL');
    while (!readFileSync(`/proc/${guest.pid}/stat`, 'utf8').includes(') Z ')) execFileSync('sleep', ['0.01']);
    assert.notEqual(takeFingerprint(), before);
  });

  test('shows the end of a guest with any name, whatever its neighbour has written into its pid file', async (t) => {
    const guest = spawn('sleep', ['60']);
    t.after(() => guest.kill());
    writeFileSync(root + PID_FILE, `../${'9'.repeat(20_000_000)}`);
    const oddFile = join(root, PID_FILE, '../.a\\c\ncomplete\n');
    writeFileSync(oddFile, `${guest.pid}\n`);
    t.after(() => rmSync(oddFile));

    const before = takeFingerprint();
    assert.match(before, /^\d+ \d+\n 0: cs:.*\ncomplete\n$/);
    guest.kill('SIGKILL');
    await once(guest, 'exit');
    assert.notEqual(takeFingerprint(), before);
  });

  test('is not complete if the mirrors cannot be read', () => {
    rmSync(`${root}/proc/drbd`);
    assert.doesNotMatch(takeFingerprint(), /complete/);
  });
});

describe('the report of the DRBD devices', () => {
  const STATE = ' 0: cs:SyncSource ro:Primary/Secondary ds:UpToDate/Inconsistent C r-----';
  const PROGRESS = "\t[=>..................] sync'ed: 12.5% (896/1024)M";
  const MEMORY = '{"format":2,"ahead":{"web.disk0_data":5}}';
  const report = (): string => runGuestsHook('report-mirrors');

  beforeEach(() => {
    script(BINARY, 'exit 65');
    for (const path of ['/proc/drbd', DRBD_STATE_FILE]) {
      rmSync(root + path, { recursive: true, force: true });
    }
  });

  test('has the states, the progress and what the node remembers, and needs no start of the binary', () => {
    script('/proc/drbd', `version: 8.4.11\n${STATE}\n    ns:4 nr:0 dw:4 dr:0\n${PROGRESS}`);
    script(DRBD_STATE_FILE, '');
    writeFileSync(root + DRBD_STATE_FILE, MEMORY);
    assert.equal(report(), `${STATE}\n${PROGRESS}\n${MEMORY}\ncomplete\n`);
  });

  test('is complete and empty without the module, and without a device', () => {
    assert.equal(report(), 'complete\n');
    script('/proc/drbd', 'version: 8.4.11');
    assert.equal(report(), 'complete\n');
  });

  test('fails if /proc/drbd cannot be read, because no device would mean that the node has booted', () => {
    mkdirSync(`${root}/proc/drbd`, { recursive: true });
    assert.throws(report, { status: 1, stdout: '' });
  });
});

describe('the sockets of ganeti-kvmd', () => {
  const CTRL = '/var/run/ganeti/kvm-hypervisor/ctrl';
  const toLine = (path: string): string => `0000: 00000002 00000000 00010000 0001 01 4711 ${path}\n`;
  const WEB = toLine(`${CTRL}/web.kvmd`);
  const DB = toLine(`${CTRL}/db.kvmd`);

  /** Returns the sockets whose files the hook has made again, and how often it has started `rm`. */
  async function announce(t: TestContext, table: string): Promise<[readonly string[], number]> {
    script(BINARY, '');
    script(`${CTRL}/web.qmp`, '');
    for (const name of ['web', 'db']) {
      const server = createServer().listen(`${root}${CTRL}/${name}.kvmd`);
      t.after(() => server.close());
      await once(server, 'listening');
    }
    script('/proc/net/unix', table);
    for (const program of ['ln', 'rm']) {
      rmSync(`${root}/${program}.log`, { force: true });
      script(`/spies/${program}`, `echo "\${2##*/}" >>${root}/${program}.log; exec /bin/${program} "$@"`);
    }
    runGuestsHook('report-guests', { PATH: `${root}/spies:/usr/bin:/bin` });
    assert.deepEqual(globSync('*', { cwd: root + CTRL }).sort(), ['db.kvmd', 'web.kvmd', 'web.qmp']);
    return [lines('/ln.log'), lines('/rm.log').length];
  }

  test('appear once more only if they have no client', async (t) => {
    assert.deepEqual(await announce(t, WEB + DB + DB), [['web.kvmd'], 1]);
  });

  test("are not taken for those of a guest whose name begins with another's file name", async (t) => {
    const other = toLine(`${CTRL}/web.kvmd.x.kvmd`);
    assert.deepEqual(await announce(t, other + other + WEB + DB + DB), [['web.kvmd'], 1]);
  });

  test('cause no more work if a local user adds sockets with such names', async (t) => {
    const forged = Array.from({ length: 2_000 }, (_, index) => toLine(`@ ${CTRL}/x${index}.kvmd`));
    assert.deepEqual(await announce(t, forged.join('') + WEB + DB + DB), [['web.kvmd'], 1]);
  });

  test('all appear once more if the list is too long to be read', async (t) => {
    const table = toLine('@other').repeat(20_000) + WEB + DB + DB;
    assert.deepEqual(await announce(t, table), [['db.kvmd', 'web.kvmd'], 2]);
  });
});

test('each hook puts itself under a time limit before it does anything else', () => {
  const cwd = join(import.meta.dirname, '../../agents/hooks');
  const hooks = globSync(['*.d/*', '*-hook'], { cwd });
  assert.ok(hooks.length >= 12);

  // daemon-util sources this file, so it cannot replace the shell. It limits its call of the binary instead.
  const sourced = 'daemon-util-hook';
  assert.match(readFileSync(join(cwd, sourced), 'utf8'), /^ *trap 'timeout -s KILL \d+ /m);

  for (const path of hooks.filter((hook) => hook !== sourced)) {
    const first = readFileSync(join(cwd, path), 'utf8').match(/^[^#\n].*/m)?.[0] ?? '';
    assert.match(first, /^(\[ "\$1" = limited \] \|\| )?exec timeout -s KILL \d+ /, path);
  }
});

test('a hook that hangs is killed at its limit, with the programs that it has started', () => {
  script(BINARY, 'sleep 600');
  script('/hurry/timeout', 'shift 3; exec /usr/bin/timeout -s KILL 0.5 "$@"');
  // The call returns only when no process has the output of the hook open any more, as in noded.
  assert.throws(() => runGuestsHook('report-guests', { PATH: `${root}/hurry:/usr/bin:/bin` }), {
    signal: 'SIGKILL',
  });
});

/** Returns a script that runs the commands after the hook, as daemon-util does, with its paths below `root`. */
function afterDaemonUtilHook(commands: string): string {
  const source = readFileSync(join(import.meta.dirname, '../../agents/hooks/daemon-util-hook'), 'utf8');
  return `set -e\n${source}${commands}`.replaceAll(/([ '])\/(run|usr|var)\//g, `$1${root}/$2/`);
}

function backdate(file: string, seconds: number): void {
  const time = Date.now() / 1_000 - seconds;
  utimesSync(root + file, time, time);
}

describe('the stop of wconfd by daemon-util', () => {
  const PID_FILE = '/run/ganeti/ganeti-wconfd.pid';
  const MASTER_FILE = '/var/lib/ganeti/ssconf_master_node';

  /** Stops wconfd as a child of `gnt-cluster COMMAND`, and returns a word for each sleep and each log message. */
  function stopWconfd(command: string, duringSleep = ':'): readonly string[] {
    const standIns = `sleep() { echo slept; ${duringSleep}; }\nlogger() { echo warned; }`;
    const text = `${standIns}\n${afterDaemonUtilHook('')}`;
    const parent = 'bash -c "$2" daemon-util stop ganeti-wconfd; exit $?';

    const stdout = execFileSync('sh', ['-c', parent, 'gnt-cluster', command, text], { encoding: 'utf8' });
    return stdout.split('\n').slice(0, -1);
  }

  beforeEach(() => {
    script(MASTER_FILE, '');
    backdate(MASTER_FILE, 600);
    script(PID_FILE, '');
    backdate(PID_FILE, 60);
  });

  test('waits in a master failover until ssconf is written, and no longer', () => {
    assert.deepEqual(stopWconfd('master-failover', `touch ${root}${MASTER_FILE}`), ['slept']);
    assert.deepEqual(stopWconfd('master-failover'), []);
  });

  test('warns and continues after 100 polls if ssconf is never written', () => {
    assert.deepEqual(stopWconfd('master-failover'), [...Array(100).fill('slept'), 'warned']);
  });

  test('does not wait in another command, or if wconfd has not started', () => {
    assert.deepEqual(stopWconfd('renew-crypto'), []);

    rmSync(root + PID_FILE);
    assert.deepEqual(stopWconfd('master-failover'), []);
  });
});

describe("the additions to Ganeti's daemon-util", () => {
  const ENSURE_DIRS = '/usr/lib/ganeti/ensure-dirs';

  /** Runs a script that, like `daemon-util start-master`, calls ensure-dirs three times. */
  function startMaster(shell = 'bash', name = 'daemon-util'): { status: number | null; runs: number } {
    const rooted = afterDaemonUtilHook(` ${ENSURE_DIRS}\n`.repeat(3));

    const { status, stdout } = spawnSync(shell, ['-c', rooted, name, 'start-master'], { encoding: 'utf8' });
    return { status, runs: stdout.split('\n').length - 1 };
  }

  beforeEach(() => {
    script(ENSURE_DIRS, 'echo ran');
    script(MASTER_STARTING_MARKER_FILE, '');
    backdate(MASTER_STARTING_MARKER_FILE, 600);
    rmSync(root + GANETI_DIRS_ENSURED_FILE, { force: true });
  });

  test('run ensure-dirs once for each start of the master role', () => {
    assert.deepEqual(startMaster(), { status: 0, runs: 1 });
    assert.deepEqual(startMaster(), { status: 0, runs: 0 });

    backdate(GANETI_DIRS_ENSURED_FILE, 2);
    backdate(MASTER_STARTING_MARKER_FILE, 1);
    assert.deepEqual(startMaster(), { status: 0, runs: 1 });
  });

  test('run it again if the marker of a killed start was left behind', () => {
    startMaster();
    backdate(GANETI_DIRS_ENSURED_FILE, 120);
    assert.deepEqual(startMaster(), { status: 0, runs: 1 });
  });

  test('pass its failure on, and do not skip it afterwards', () => {
    script(ENSURE_DIRS, 'echo ran; exit 3');
    assert.deepEqual(startMaster(), { status: 3, runs: 1 });
    assert.deepEqual(startMaster(), { status: 3, runs: 1 });
  });

  test("change nothing for the init script, or for an administrator's start", () => {
    assert.deepEqual(startMaster('sh', 'ganeti'), { status: 0, runs: 3 });

    rmSync(root + MASTER_STARTING_MARKER_FILE);
    assert.deepEqual(startMaster(), { status: 0, runs: 3 });
  });
});
