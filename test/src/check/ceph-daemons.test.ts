// Tests how a node finds its Ceph daemons, what it asks Ceph about them, and how it reads the answers.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  askCephOkToStop,
  type CephHost,
  describeCephProcesses,
  reportCephDaemons,
} from '../../../src/check/ceph-daemons.ts';
import type { CommandOutcome, Env } from '../../../src/env/env.ts';
import { makeDisk } from '../../simulator/world/disk.ts';
import { scopedMachine } from '../ganeti/on-machine.ts';

const { env } = scopedMachine();

const INVENTORY = {
  mon: { h1: ['a'], h2: ['b'] },
  osd: { h1: [0, 3], 'h2.lab.test': [1], h10: [2] },
  mds: { h1: ['fs.h1.xkqzve'] },
  mgr: { h1: ['h1'] },
};

function exit(code: number, stderr = '', stdout = ''): CommandOutcome {
  return { kind: 'exited', code, stdout, stderr, durationMs: 0 };
}

/** Asks about h1. `outcomes` replaces the success of a command, by its first argument. */
async function ask(
  outcomes: Readonly<Record<string, CommandOutcome>>,
  others: string[] = [],
  running: CephHost['running'] = ['osd', 'osd', 'mon', 'mds'],
) {
  const commands: string[] = [];
  const run: Env['run'] = async ({ args }) => {
    commands.push(args.join(' '));
    return outcomes[args[0] ?? ''] ?? exit(0, '', `\n${JSON.stringify(INVENTORY)}`);
  };

  const answer = await askCephOkToStop(
    { ...env, run },
    { kind: 'ask-ok-to-stop', host: { name: 'H1.lab.test', running }, others },
  );
  return { ...answer, questions: commands.slice(1) };
}

/** Returns the report of a host whose processes have the PIDs 10, 11 and so on, and are all named ceph-osd. */
function report(...processes: readonly (readonly [executable: string, uid: number])[]): CephHost {
  const files = makeDisk(() => 0);
  files.put('/etc/passwd', 'nobody:x:65534:65534::/:/bin/false\nceph:x:998:998::/:/bin/false\n');
  for (const [index, [executable, uid]] of processes.entries()) {
    files.put(`/proc/1${index}/comm`, 'ceph-osd\n');
    files.link(`/proc/1${index}/exe`, executable);
    files.put(`/proc/1${index}/status`, `Uid:\t${uid}\t${uid}\nNSpid:\t1${index}\t2\n`);
  }
  return reportCephDaemons({ ...env, files, host: { ...env.host, uid: 0 } });
}

test('only OSDs, monitors and metadata servers count as Ceph daemons', () => {
  const names = ['ceph-osd', 'ceph-crash', 'ceph-osd', 'ceph-mgr', 'ceph-mon', 'conmon', 'ceph-mds'];
  const { running } = report(...names.map((name) => [`/usr/bin/${name}`, 0] as const));
  assert.deepEqual(running, ['osd', 'osd', 'mon', 'mds']);
});

test('a daemon counts as the user ceph of a container, of a package or of this host, also after an upgrade', () => {
  const host = report(
    ['/usr/bin/ceph-osd', 167],
    ['/usr/bin/ceph-mon (deleted)', 64_045],
    ['/opt/ceph-mds', 998],
  );
  assert.equal(describeCephProcesses(host), 'ceph-osd (PID 10), ceph-mon (PID 11), ceph-mds (PID 12)');
});

test("neither another user's process nor another program counts, whatever its name", () => {
  const host = report(['/tmp/ceph-osd', 65_534], ['/usr/bin/ceph-osd', 100_167], ['/usr/bin/sudo', 0]);
  assert.deepEqual(host.running, []);
});

test('the daemons of one type on all hosts that go down are in one question', async () => {
  assert.deepEqual(await ask({}, ['h2']), {
    kind: 'yes',
    text: 'osd.0, osd.3, osd.1, mon.a, mon.b, mds.fs.h1.xkqzve',
    questions: ['osd ok-to-stop 0 3 1', 'mon ok-to-stop a b', 'mds ok-to-stop fs.h1.xkqzve'],
  });
});

const FAILURES: readonly (readonly [string, CommandOutcome, string])[] = [
  ['an objection', exit(16, 'Error EBUSY: unsafe to stop osd(s) at this time'), 'no'],
  ['a request to try again', exit(11, 'Error EAGAIN: 8 pgs have unknown state'), 'unknown'],
  ['a timeout', { kind: 'timed-out', stdout: '', stderr: '', durationMs: 0 }, 'unknown'],
  ['a weak key', exit(13, 'Error EACCES: access denied'), 'cannot-ask'],
  ['a missing configuration', exit(1, 'Error initializing cluster client'), 'cannot-ask'],
  ['a missing program', { kind: 'not-found', program: 'ceph' }, 'cannot-ask'],
];

for (const [name, outcome, expected] of FAILURES) {
  test(`${name} in any one command means "${expected}"`, async () => {
    for (const command of ['node', 'osd', 'mon', 'mds']) {
      const { kind } = await ask({ [command]: outcome });
      assert.equal(kind, expected, command);
    }
  });
}

test("the reason leaves out Ceph's log lines", async () => {
  const { text } = await ask({ node: exit(13, '-1 auth: no keyring\n[errno 13] RADOS permission denied\n') });
  assert.equal(text, 'ceph node ls: [errno 13] RADOS permission denied');
});

test('a running daemon that Ceph does not list prevents an approval', async () => {
  const { kind } = await ask({}, ['h2'], ['osd', 'osd', 'osd']);
  assert.equal(kind, 'cannot-ask');
});

test('an ID that looks like an option is not passed to ceph', async () => {
  const { kind, questions } = await ask({ node: exit(0, '', '{"mds":{"h1":["--help"]}}') }, [], ['mds']);
  assert.deepEqual([kind, questions], ['cannot-ask', []]);
});
