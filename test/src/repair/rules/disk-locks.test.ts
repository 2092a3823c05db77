// Whose lock has made a start fail.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { type DiskLockFacts, identifyDiskLock } from '../../../../src/repair/rules/disk-locks.ts';
import { clusterOf, NOW, P, withNode } from '../small-cluster.ts';

const NODE = 'h3.lab.test';
const FILE = 'Failed to get "write" lock';
const RBD = 'rbd map failed (exited with exit code 13): rbd: map failed: (13) Permission denied';
const FROM = `ocf:repair:from:1:${NODE}`;
const PENDING = `${P}pending:failover:a:${NOW}:1`;
const RETURNED = { nodes: clusterOf([]).nodes };
const FACTS: DiskLockFacts = {
  nodes: withNode(clusterOf([]), NODE, { state: 'dead' }).nodes,
  instance: { tags: [FROM, PENDING] },
  attempts: [{ status: 'failed' }],
  isUnused: true,
};

describe('a lock on a disk', () => {
  it('belongs to the dead node on which the guest last ran', () => {
    assert.deepEqual(identifyDiskLock(FILE, FACTS), { kind: 'file', node: NODE });
    assert.deepEqual(identifyDiskLock(RBD, FACTS), { kind: 'rbd', node: NODE, isNodeDead: true });
  });

  it('does not belong to a target that has died before the guest ran there', () => {
    const instance = { tags: [FROM, 'ocf:repair:from:2:h4.lab.test', PENDING] };
    const attempts = [{ status: 'failed', node: 'h4.lab.test' }] as const;
    assert.deepEqual(identifyDiskLock(FILE, { ...FACTS, instance, attempts }), { kind: 'file', node: NODE });
  });

  const doubts: Record<string, Partial<DiskLockFacts>> = {
    'a living node may use the disk': { isUnused: false },
    'the node is up again': RETURNED,
    'the guest has run since': { attempts: [{ status: 'success' }, { status: 'failed' }] },
    'the guest has only crashed': { instance: { tags: [FROM, `${P}pending:fix-storage:a:${NOW}:1`] } },
    'the guest has left no dead node': { instance: { tags: [PENDING] } },
  };
  for (const [doubt, facts] of Object.entries(doubts)) {
    it(`has an unknown holder if ${doubt}`, () => {
      assert.deepEqual(identifyDiskLock(FILE, { ...FACTS, ...facts }), { kind: 'unknown' });
    });
  }

  it('outlasts the reboot of its node on Ceph', () => {
    assert.deepEqual(identifyDiskLock(RBD, { ...FACTS, ...RETURNED }), {
      kind: 'rbd',
      node: NODE,
      isNodeDead: false,
    });
  });

  it('does not explain a refusal of Ceph unless a node has died', () => {
    assert.equal(identifyDiskLock(RBD, { ...FACTS, instance: { tags: [PENDING] } }), undefined);
  });
});
