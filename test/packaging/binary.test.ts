// Tests that the built binary runs alone, for any user and in any environment.

import assert from 'node:assert/strict';
import { type SpawnSyncOptions, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import {
  chmodSync,
  copyFileSync,
  existsSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, before, describe, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { buildRoot, ROOT } from '../../packaging/binary/build.ts';
import { BINARY, PROGRAMS } from '../../packaging/binary/programs.ts';

const isRoot = process.getuid?.() === 0;
const METADATA = join(import.meta.dirname, '../../ocf-metadata/ganeti-node.xml');

describe('the standalone binary', () => {
  let folder = '';
  let agent = '';

  // Copied to a folder that every user can read, like the folder of an installed binary.
  before(async () => {
    await buildRoot();
    folder = mkdtempSync(join(tmpdir(), 'binary-test-'));
    chmodSync(folder, 0o755);
    agent = join(folder, 'ganeti-node');
    copyFileSync(join(ROOT, BINARY), agent);
  });
  after(() => rmSync(folder, { recursive: true, force: true }));

  function metadataWith(env: Record<string, string>, options: SpawnSyncOptions = {}): string {
    const ended = spawnSync(agent, ['meta-data'], { ...options, env, encoding: 'utf8', cwd: '/' });
    assert.deepEqual([ended.status, ended.signal, ended.stderr], [0, null, '']);
    return ended.stdout;
  }

  it('prints exactly the checked-in metadata, in an empty environment', () => {
    assert.equal(metadataWith({}), readFileSync(METADATA, 'utf8'));
  });

  for (const name of ['ganeti-node', 'ganeti-master', 'ganeti-master-promotable']) {
    it(`prints the metadata of ${name} as the user nobody`, { skip: isRoot ? false : 'needs root' }, () => {
      const asNobody = { argv0: name, uid: 65534, gid: 65534 };
      assert.equal(metadataWith({}, asNobody), readFileSync(join(METADATA, `../${name}.xml`), 'utf8'));
    });
  }

  it('needs no files except its shared libraries', {
    skip: isRoot ? false : 'chroot needs root',
  }, () => {
    const jail = join(folder, 'jail');
    const libraries = spawnSync('ldd', [agent], { encoding: 'utf8' }).stdout.matchAll(/(\/\S+) \(0x/g);
    for (const [, library = ''] of libraries) {
      mkdirSync(join(jail, dirname(library)), { recursive: true });
      copyFileSync(library, join(jail, library));
    }
    copyFileSync(agent, join(jail, 'ganeti-node'));
    const ended = spawnSync('chroot', [jail, '/ganeti-node', 'meta-data'], { encoding: 'utf8' });
    assert.equal(ended.stdout, readFileSync(METADATA, 'utf8'));
  });

  it('ignores NODE_OPTIONS, unlike Node itself', () => {
    const marker = join(folder, 'loaded');
    const hook = join(folder, 'hook.cjs');
    writeFileSync(hook, `require('node:fs').writeFileSync(${JSON.stringify(marker)}, '')`);
    const env = { NODE_OPTIONS: `--require ${hook}` };
    spawnSync(process.execPath, ['-e', '0'], { env });
    assert.ok(existsSync(marker), 'the hook does not work at all');
    rmSync(marker);
    metadataWith(env);
    assert.ok(!existsSync(marker));
  });

  it('ignores OPENSSL_CONF, unlike Node itself', () => {
    const config = join(folder, 'openssl.cnf');
    writeFileSync(
      config,
      'nodejs_conf = n\n[n]\nproviders = p\n[p]\nx = x\n[x]\nmodule = /nowhere/x.so\nactivate = 1\n',
    );
    const env = { OPENSSL_CONF: config };
    assert.notEqual(
      spawnSync(process.execPath, ['-e', '0'], { env }).status,
      0,
      'the provider is not missed',
    );
    metadataWith(env);
  });

  it('neither opens a debugger nor ends at SIGUSR1', async () => {
    // This program waits for its input, and its event loop runs meanwhile.
    const child = spawn(agent, [], { argv0: 'fence_ganeti', env: {} });
    const said = Promise.all([text(child.stdout), text(child.stderr)]);
    const ended = once(child, 'exit');
    // Node blocks the signal before it starts its threads. Until then the signal would end any program.
    while (readdirSync(`/proc/${child.pid}/task`).length < 2) await sleep(10);
    child.kill('SIGUSR1');
    await sleep(1_000);
    child.stdin.end('action=metadata\n');
    const [output, errors] = await said;
    assert.deepEqual([await ended, errors], [[0, null], '']);
    assert.match(output, /<resource-agent/);
  });

  it('does not pass options such as --eval to Node', () => {
    const ended = spawnSync(agent, ['--eval', 'process.exit(42)'], { env: {}, encoding: 'utf8' });
    assert.equal(ended.status, 3);
  });

  it('is the target of a relative link for every program', () => {
    for (const program of PROGRAMS) {
      const path = join(ROOT, program);
      assert.ok(lstatSync(path).isSymbolicLink(), program);
      assert.equal(join(dirname(path), readlinkSync(path)), join(ROOT, BINARY));
    }
  });

  it('selects the agent by the name of the link or by the first argument', () => {
    const direct = spawnSync(join(ROOT, BINARY), ['ganeti-node', 'meta-data'], { env: {}, encoding: 'utf8' });
    assert.match(direct.stdout, /<resource-agent name="ganeti-node">/);
    const linked = join(ROOT, 'usr/lib/ocf/resource.d/ganeti/ganeti-master');
    const called = spawnSync(linked, ['meta-data'], { env: {}, encoding: 'utf8' });
    assert.match(called.stdout, /<resource-agent name="ganeti-master">/);
  });

  it('contains no path of the build machine', () => {
    const project = join(import.meta.dirname, '../..');
    assert.equal(readFileSync(join(ROOT, BINARY)).indexOf(`${project}/`), -1);
  });
});
