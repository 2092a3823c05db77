// Whether a node could take over disks on NFS and Ceph from a dead node.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { describe, it } from 'node:test';
import {
  findTakeoverObstacle,
  type NodeStorage,
  nameUnexaminedStorage,
} from '../../../../src/check/rules/takeover.ts';
import { createRealEnv } from '../../../../src/env/real.ts';
import type { SharedDisk } from '../../../../src/ganeti/shared-disks.ts';
import { type CephPoolReport, probeCephPools, probePaths } from '../../../../src/ganeti/storage-probe.ts';
import { formatRemedy } from '../../../../src/problems/remedy.ts';

const FILE = { kind: 'file', path: '/srv/web/disk0' } as const;

const IMAGE = { kind: 'rbd', pool: 'ssd' } as const;

type Report = Omit<NodeStorage, 'node'>;

function assess(disks: readonly SharedDisk[], source: Report, ...targets: Report[]) {
  return findTakeoverObstacle({
    disks,
    needs: ['/iso/cd'],
    source: { ...source, node: 'dead' },
    targets: targets.map((target, index) => ({ ...target, node: `h${index + 1}` })),
  });
}

function mounted(words: string): Report {
  const [type = '', ...options] = words.split(' ');
  return type === 'silence' ? {} : { mounts: [{ point: '/srv', type, options, paths: [FILE.path] }] };
}

function ceph(
  errors: readonly (readonly [CephPoolReport['errors'][number]['step'], string])[],
  more: Partial<CephPoolReport> = {},
): Report {
  const listed = errors.map(([step, code]) => ({ step, code, message: code }));
  return { pools: [{ pool: 'ssd', user: 'client.admin', fsid: 'a', errors: listed, ...more }] };
}

const NFS3 = 'nfs vers=3 local_lock=none';

describe('the takeover of a file', () => {
  for (const [from, to, risk] of [
    [NFS3, NFS3, 'no-takeover'],
    [NFS3, 'nfs vers=3 local_lock=flock', 'no-takeover'],
    [NFS3, 'nfs4 vers=4.2 nolock', 'no-takeover'],
    [NFS3, 'ext4', 'no-takeover'],
    [NFS3, 'nfs vers=3 nolock', undefined],
    [NFS3, 'nfs vers=3 local_lock=posix', undefined],
    [NFS3, 'nfs vers=3 local_lock=all', undefined],
    ['nfs vers=3 nolock', NFS3, undefined],
    ['nfs vers=4.1', NFS3, undefined],
    ['nfs4 vers=4.2', 'nfs4 vers=4.2', undefined],
    ['nfs4 vers=4.2', 'nfs4 ro vers=4.2', 'no-takeover'],
    ['nfs4 vers=4.2', 'silence', 'unknown'],
    ['silence', NFS3, 'unknown'],
  ] as const) {
    it(`from "${from}" to "${to}" has the risk ${risk ?? 'none'}`, () => {
      assert.equal(assess([FILE], mounted(from), mounted(to))?.risk, risk);
    });
  }

  it('on other network file systems has no obstacle, but its locks are named as unexamined', () => {
    for (const type of ['ceph', 'fuse.glusterfs', 'cifs']) {
      assert.equal(assess([FILE], mounted(type), mounted(type)), undefined);
      assert.equal(nameUnexaminedStorage(FILE, mounted(type)), `the file system ${type}`);
    }

    assert.equal(nameUnexaminedStorage({ kind: 'gluster' }, {}), 'Gluster');
    assert.equal(nameUnexaminedStorage(FILE, mounted('nfs4 vers=4.2')), undefined);
  });

  it('on NFSv3 gets the advice of NFSv4 first, and of nolock with its price', () => {
    const remedy = assess([FILE], mounted(NFS3), mounted(NFS3))?.remedy ?? [];
    assert.match(formatRemedy(remedy), /vers=4.*nolock.*only fencing and the gate/);
  });
});

describe('the takeover of a Ceph image', () => {
  for (const [step, code, expected] of [
    ['connect', 'ENOTSUP', /^no-takeover h2 cannot connect/],
    ['connect', 'EACCES', /^no-takeover h2 cannot connect/],
    ['connect', 'ETIMEDOUT', /^unknown h2 .* monitors/],
    ['connect', 'ModuleNotFoundError', /^unknown h2 cannot test/],
    ['blocklist', 'EACCES', /^no-takeover .* h2 may not blocklist/],
    ['pool', 'EPERM', /^no-takeover .* h2 may not write to the pool ssd/],
    ['pool', 'ESHUTDOWN', /^no-takeover h2 is on Ceph's blocklist/],
    ['pool', 'ENOENT', /^no-takeover h2 cannot use the Ceph pool ssd/],
    ['pool', 'ETIMEDOUT', /^unknown h2 .* pool ssd/],
  ] as const) {
    it(`is at risk if one of two targets gets ${code} in the step "${step}"`, () => {
      const obstacle = assess([IMAGE], ceph([]), ceph([]), ceph([[step, code]]));
      assert.match(`${obstacle?.risk} ${obstacle?.because}`, expected);
    });
  }

  it('does not depend on the key of the dead node', () => {
    assert.equal(assess([IMAGE], ceph([['blocklist', 'EACCES']]), ceph([])), undefined);
  });

  it('is not proven by another pool, or by another Ceph cluster', () => {
    assert.equal(assess([IMAGE], ceph([]), ceph([], { pool: 'rbd' }))?.risk, 'unknown');
    assert.equal(assess([IMAGE], ceph([]), ceph([], { fsid: 'b' }))?.risk, 'no-takeover');
  });

  it('gets a remedy that keeps the capabilities for other pools', () => {
    const command = assess(
      [IMAGE],
      {},
      ceph([
        ['blocklist', 'EACCES'],
        ['pool', 'EPERM'],
      ]),
    )?.remedy[0]?.command;
    const script = `ceph() { if [ $2 = get ]; then echo "$0"; else cat "$4"; fi; }; ${command}`;
    const follow = (keyring: string) => execFileSync('bash', ['-c', script, keyring], { encoding: 'utf8' });

    const mon = 'caps mon = "allow r, profile rbd"\n';
    assert.equal(
      follow('caps mon = "allow r"\ncaps osd = "allow rwx pool=hdd"'),
      `${mon}caps osd = "allow rwx pool=hdd, profile rbd pool=ssd"\n`,
    );
    assert.equal(follow('caps mon = "allow r"'), `${mon}caps osd = "profile rbd pool=ssd"\n`);
  });

  it('gets no command with a name that a shell would interpret', () => {
    const pool = "'$(reboot)'";
    const obstacle = assess([{ ...IMAGE, pool }], {}, ceph([['pool', 'EPERM']], { pool, user: pool }));
    assert.match(obstacle?.remedy[0]?.command ?? '', /get KEY.*pool=POOL/);
  });
});

it('a known fault of one disk outranks the silence of another', () => {
  assert.equal(assess([IMAGE, FILE], mounted(NFS3), mounted(NFS3))?.risk, 'no-takeover');
});

it('a CD image on a hanging mount makes the takeover unknown', () => {
  assert.equal(assess([], {}, { unanswered: ['/iso/cd'] })?.risk, 'unknown');
  assert.equal(assess([], {}, { unanswered: ['/iso/other'] }), undefined);
});

describe('a storage probe that fails', () => {
  const exited = { kind: 'exited', code: 0, stdout: '', stderr: '', durationMs: 0 } as const;
  const ofChild = JSON.stringify([{ failure: 'KeyError: 7', subjects: [FILE.path, IMAGE.pool] }]);

  for (const [outcome, cause] of [
    [{ ...exited, code: 1, stderr: 'Traceback (most recent call last):\nMemoryError\n' }, 'MemoryError'],
    [{ ...exited, stdout: '[{}]' }, 'its output is invalid'],
    [{ ...exited, stdout: ofChild }, 'KeyError: 7'],
    [{ kind: 'not-started', program: 'storage-probe', message: 'ENOENT' }, 'python3 did not start: ENOENT'],
  ] as const) {
    it(`makes the takeover unknown, with the cause "${cause}"`, async () => {
      const env = { ...createRealEnv({}, () => {}), run: async () => outcome };
      const { failures } = await probeCephPools(env, [IMAGE.pool]);
      const report = { ...(await probePaths(env, [FILE.path], 1)), poolFailures: failures };

      for (const disk of [FILE, IMAGE]) {
        const { risk, because } = assess([disk], {}, report) ?? {};
        assert.deepEqual([risk, because], ['unknown', `the storage probe failed on h1: ${cause}`]);
      }
    });
  }
});
