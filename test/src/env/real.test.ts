// Tests the real `Env`, with files in a temporary folder.

import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import {
  createRealEnv,
  createRealFiles,
  resolveTestRoot,
  UntrustedTestRootError,
} from '../../../src/env/real.ts';

const root = fs.mkdtempSync(join(tmpdir(), 'gha-files-'));
after(() => fs.rmSync(root, { recursive: true, force: true }));
const files = createRealFiles(root);

test('a file is read completely, with its modification time', () => {
  fs.mkdirSync(`${root}/etc`);
  fs.writeFileSync(`${root}/etc/text`, 'ü\n');
  fs.utimesSync(`${root}/etc/text`, 1000, 2000);
  assert.deepEqual(files.read('/etc/text'), { kind: 'ok', value: 'ü\n', mtimeMs: 2_000_000 });
  assert.deepEqual(files.readBase64('/etc/text'), { kind: 'ok', value: 'w7wK', mtimeMs: 2_000_000 });
});

test('a file that does not exist is missing, and one that cannot be read is unreadable', () => {
  assert.deepEqual(files.read('/etc/none'), { kind: 'missing' });
  assert.deepEqual(files.read('/etc/text/below'), { kind: 'missing' });
  const directory = files.read('/etc');
  assert.ok(directory.kind === 'unreadable');
  assert.match(directory.message, /EISDIR/);
  fs.symlinkSync('loop', `${root}/etc/loop`);
  assert.equal(files.read('/etc/loop').kind, 'unreadable');
  assert.equal(files.stat('/etc/loop').kind, 'unreadable');
  assert.equal(files.stat('/etc/none').kind, 'missing');
});

test('the test of a disk leaves no file, and a missing folder says nothing against the disk', () => {
  fs.mkdirSync(`${root}/empty`);
  for (const folder of ['/empty', '/none']) assert.equal(files.checkWritable(folder).kind, 'done');
  assert.deepEqual(files.list('/empty'), []);
});

test('a FIFO and a device are unreadable, and reading them does not block', () => {
  execFileSync('mkfifo', [`${root}/etc/fifo`]);
  fs.symlinkSync('/dev/zero', `${root}/etc/zero`);
  for (const file of ['/etc/fifo', '/etc/zero']) assert.equal(files.read(file).kind, 'unreadable');
});

test('a file larger than the limit is unreadable, even if its reported size is 0', () => {
  fs.writeFileSync(`${root}/etc/ten`, '0123456789');
  assert.equal(files.read('/etc/ten', 10).kind, 'ok');
  const long = files.read('/etc/ten', 9);
  assert.ok(long.kind === 'unreadable' && /larger than 9 bytes/.test(long.message));
  // A sparse file uses no disk space, but reading it would use all memory.
  fs.truncateSync(`${root}/etc/ten`, 2 ** 40);
  assert.equal(files.read('/etc/ten').kind, 'unreadable');
  fs.symlinkSync('/proc/self/maps', `${root}/etc/maps`);
  assert.equal(files.read('/etc/maps', 5_000).kind, 'unreadable');
  assert.equal(files.read('/etc/maps').kind, 'ok');
});

test('stat follows a symbolic link, lstat does not', () => {
  fs.symlinkSync('text', `${root}/etc/link`);
  assert.equal(files.stat('/etc/link').kind, 'file');
  assert.equal(files.lstat('/etc/link').kind, 'other');
});

test('a listing is sorted, and empty if the folder is missing', () => {
  for (const name of ['b', 'a', 'c']) files.write(`/list/${name}`, '');
  assert.deepEqual(files.list('/list'), ['a', 'b', 'c']);
  assert.deepEqual(files.list('/no/list'), []);
});

test('a write creates missing folders, replaces the file atomically and leaves no temporary file', () => {
  assert.equal(files.write('/var/lib/deep/file', 'old', 0o600).kind, 'done');
  const before = fs.statSync(`${root}/var/lib/deep/file`);
  assert.equal(before.mode & 0o777, 0o600);
  assert.equal(files.write('/var/lib/deep/file', 'new').kind, 'done');
  assert.notEqual(fs.statSync(`${root}/var/lib/deep/file`).ino, before.ino);
  assert.deepEqual(fs.readdirSync(`${root}/var/lib/deep`), ['file']);
  assert.equal(fs.readFileSync(`${root}/var/lib/deep/file`, 'utf8'), 'new');
});

test('only the owner can read a new file, whatever the umask is, unless the caller gives a mode', (t) => {
  const umask = process.umask(0);
  t.after(() => process.umask(umask));
  files.write('/modes/written', '');
  files.create('/modes/created', '');
  files.append('/modes/appended', '');
  files.write('/modes/public', '', 0o644);
  const modes = ['written', 'created', 'appended', 'public', '.'].map(
    (name) => fs.statSync(`${root}/modes/${name}`).mode & 0o777,
  );
  assert.deepEqual(modes, [0o600, 0o600, 0o600, 0o644, 0o755]);
});

test('a failed write changes nothing, returns the reason and leaves no temporary file', () => {
  fs.mkdirSync(`${root}/full/target`, { recursive: true });
  fs.writeFileSync(`${root}/full/target/in-the-way`, '');
  const result = files.write('/full/target', 'text');
  assert.ok(result.kind === 'failed');
  assert.match(result.message, /EISDIR|ENOTEMPTY|EEXIST/);
  assert.deepEqual(fs.readdirSync(`${root}/full`), ['target']);
  assert.equal(files.write('/etc/text/below/file', 'x').kind, 'failed');
});

for (const how of ['write', 'create'] as const) {
  test(`${how} does not follow a symbolic link at the name of its temporary file`, () => {
    fs.writeFileSync(`${root}/precious`, 'kept');
    fs.symlinkSync(`${root}/precious`, `${root}/${how}.${process.pid}.new`);
    assert.equal(files[how](`/${how}`, 'new').kind, 'done');
    assert.equal(fs.readFileSync(`${root}/precious`, 'utf8'), 'kept');
  });
}

test('create does not replace an existing file', () => {
  assert.deepEqual(files.create('/locks/one', 'me'), { kind: 'done' });
  assert.deepEqual(files.create('/locks/one', 'you'), { kind: 'exists' });
  assert.equal(fs.readFileSync(`${root}/locks/one`, 'utf8'), 'me');
  assert.equal(files.create('/etc/text/below', '').kind, 'failed');
});

test('append adds to the end and creates missing folders', () => {
  files.append('/log/lines', 'one\n');
  files.append('/log/lines', 'two\n');
  assert.equal(fs.readFileSync(`${root}/log/lines`, 'utf8'), 'one\ntwo\n');
});

test('removing a missing file succeeds, removing a folder fails', () => {
  assert.deepEqual(files.remove('/no/such/file'), { kind: 'done' });
  assert.deepEqual(files.remove('/etc/text/below'), { kind: 'done' });
  assert.equal(files.remove('/log').kind, 'failed');
  assert.deepEqual(files.remove('/log/lines'), { kind: 'done' });
  assert.equal(fs.existsSync(`${root}/log/lines`), false);
});

test('rename moves a file, and fails with a message if it is missing', () => {
  files.write('/moved/from', 'x');
  assert.equal(files.rename('/moved/from', '/moved/to').kind, 'done');
  assert.equal(fs.readFileSync(`${root}/moved/to`, 'utf8'), 'x');
  const secondRename = files.rename('/moved/from', '/moved/to');
  assert.ok(secondRename.kind === 'failed' && /ENOENT/.test(secondRename.message));
});

const { host, clock } = createRealEnv({}, () => {});

test('a signal is sent only to one existing process, never to a group or to all processes', async () => {
  const child = spawn('sleep', ['1000']);
  const { pid = 0 } = child;
  const start = host.processStart(pid);
  assert.match(start ?? '', /^\d+$/);
  for (const wrong of [0, -1, -pid, 1, 1.5, Number.NaN]) assert.equal(host.signal(wrong, 'SIGTERM'), false);
  assert.equal(host.processStart(pid), start);
  assert.equal(host.signal(pid, 'SIGTERM'), true);
  await new Promise((resolve) => child.on('close', resolve));
  assert.equal(host.processStart(pid), undefined);
  assert.equal(host.signal(pid, 'SIGKILL'), false);
});

test('uuids differ, the loopback address is an own address, and the clock advances', async () => {
  assert.notEqual(host.uuid(), host.uuid());
  assert.ok(host.addresses().includes('127.0.0.1'));
  const before = clock.now();
  await clock.sleep(20);
  assert.ok(clock.now() - before >= 15);
});

const uid = process.geteuid?.() ?? -1;

function folderWith(mode: number): string {
  const folder = fs.mkdtempSync(`${root}/root-`);
  fs.chmodSync(folder, mode);
  return folder;
}

test('the real root is used if the variable is missing or empty', () => {
  assert.equal(resolveTestRoot(undefined, uid), '');
  assert.equal(resolveTestRoot('', uid), '');
});

test('a folder that only its owner can write is accepted as test root', () => {
  for (const folder of [0o755, 0o700].map(folderWith)) {
    for (const path of [folder, `${folder}//`]) assert.equal(resolveTestRoot(path, uid), folder);
  }
});

for (const mode of [0o775, 0o757, 0o777, 0o1777]) {
  test(`a folder with mode ${mode.toString(8)} is refused with its path and a remedy`, () => {
    const path = folderWith(mode);
    const details = { message: new RegExp(`=${path} is refused.*Unset the variable`) };
    assert.throws(() => resolveTestRoot(path, uid), details);
    assert.throws(() => createRealEnv({ GANETI_HA_ROOT: path }, () => {}), UntrustedTestRootError);
  });
}

test('another user’s folder, a link, a file, a relative and a missing path are refused', () => {
  const folder = folderWith(0o755);
  assert.throws(() => resolveTestRoot(folder, uid + 1), UntrustedTestRootError);
  fs.symlinkSync(folder, `${folder}/link`);
  fs.writeFileSync(`${folder}/file`, '');
  for (const path of [`${folder}/link`, `${folder}/file`, `${folder}/none`, 'relative', '.']) {
    assert.throws(() => resolveTestRoot(path, uid), UntrustedTestRootError, path);
  }
});
