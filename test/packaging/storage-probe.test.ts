// Runs agents/storage-probe on real mounts, in a mount namespace of its own.

import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import type { Mount } from '../../src/ganeti/storage-probe.ts';

const PROBE = join(import.meta.dirname, '../../agents/storage-probe');

const canMount = spawnSync('unshare', ['--mount', 'sh', '-c', ': <>/dev/fuse']).status === 0;

/**
 * Runs the shell code `setup` in a new folder, and then probes paths below it. Returns the answers by path.
 * The probe waits for all of `seconds` only if a path hangs.
 */
function probe(
  setup: string,
  paths: readonly string[],
  seconds = 30,
): ReadonlyMap<string, Mount | undefined> {
  const cwd = mkdtempSync(join(tmpdir(), 'storage-probe-'));
  const request = JSON.stringify({
    paths: paths.map((path) => join(cwd, path)),
    seconds,
    locks: `${cwd}/locks`,
  });
  const script = `tmpfs() { mkdir -p "$1"; mount -t tmpfs -o "size=$2" '' "$1"; touch "$1/disk"; }
    probe() { printf %s "$REQUEST" | "$0"; }
    ${setup}
    probe`;

  try {
    const env = { PATH: process.env.PATH, REQUEST: request };
    const output = execFileSync('unshare', ['--mount', 'sh', '-ec', script, PROBE], {
      cwd,
      env,
      encoding: 'utf8',
      timeout: 60_000,
    });
    const answers: { path: string; mount?: Mount }[] = JSON.parse(output.replaceAll(`${cwd}/`, ''));
    return new Map(answers.map(({ path, mount }) => [path, mount]));
  } finally {
    rmSync(cwd, { recursive: true });
  }
}

describe('the storage probe', { skip: !canMount && 'it needs root and FUSE' }, () => {
  it('names the mount that really holds a file, behind nested, covered and bound mounts and links', () => {
    const expected = {
      'a/nested/disk': 'a/nested size=128k',
      'b/covered/disk': 'b size=256k',
      'with space/disk': 'with space size=128k',
      'a/link': 'b size=256k',
      'a/absent': 'missing',
    };
    const answers = probe(
      `tmpfs a 64k; tmpfs a/nested 128k; tmpfs b/covered 192k; tmpfs b 256k
      mkdir b/covered 'with space'; touch b/covered/disk
      mount --bind a/nested 'with space'; ln -s ../b/disk a/link`,
      Object.keys(expected),
    );

    const summarize = (mount: Mount) =>
      `${mount.point} ${mount.options.find((option) => option.startsWith('size='))}`;
    const found = [...answers].map(([path, mount]) => [path, mount ? summarize(mount) : 'missing']);
    assert.deepEqual(Object.fromEntries(found), expected);
  });

  it('answers for the other mounts while one hangs', () => {
    const setup = `tmpfs good 64k; mkdir dead; ln -s dead link; exec 3<>/dev/fuse
      mount -i -c -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0 dead "$PWD/dead"`;
    assert.deepEqual([...probe(setup, ['dead/disk', 'link/disk', 'good/disk'], 10).keys()], ['good/disk']);
  });

  it('does not access a mount on which an earlier probe is stuck', () => {
    const setup = 'tmpfs a 64k; probe >/dev/null; exec 3<"$(echo locks/*)"; flock 3';
    assert.equal(probe(setup, ['a/disk'], 3).size, 0);
  });
});

describe('a child of the storage probe', () => {
  /** Runs the Python code `patch` in the probe's module, and then the probe. Returns its answers. */
  function runPatched(patch: string, request: object): unknown {
    const locks = mkdtempSync(join(tmpdir(), 'storage-probe-'));
    const program = `import sys; __name__ = "probe"; __file__ = sys.argv[1]; exec(open(__file__).read()); ${patch}; main()`;
    const input = JSON.stringify({ seconds: 20, locks, ...request });

    try {
      return JSON.parse(execFileSync('python3', ['-Bc', program, PROBE, locks], { input, encoding: 'utf8' }));
    } finally {
      rmSync(locks, { recursive: true });
    }
  }

  for (const [fault, failure] of [
    ['1 / 0', 'ZeroDivisionError: division by zero'],
    ['os.kill(os.getpid(), 9)', 'a child process died without an answer'],
  ]) {
    it(`that crashes is reported with "${failure}"`, () => {
      const answers = runPatched(`os.fstatvfs = lambda _: ${fault}`, { paths: ['/'] });
      assert.deepEqual(answers, [{ failure, subjects: ['/'] }]);
    });
  }

  it('that hangs is not reported as crashed', () => {
    assert.deepEqual(
      runPatched('os.fstatvfs = lambda _: time.sleep(60)', { paths: ['/'], seconds: 0.3 }),
      [],
    );
  });

  it('that is stuck on a disk keeps later ones from opening disks there, but not from probing paths', () => {
    const disks = { web: [PROBE] };
    const stuck = `take_lock(sys.argv[2], next(list_tasks(${JSON.stringify({ disks })}))[0])`;

    assert.deepEqual(runPatched('pass', { disks }), [{ instance: 'web' }]);
    assert.deepEqual(runPatched(stuck, { disks, seconds: 1 }), []);
    assert.deepEqual(runPatched(stuck, { paths: [`${PROBE}-absent`] }), [{ path: `${PROBE}-absent` }]);
  });
});
