// The causes of failed starts. The texts are those of Ganeti 3.1, Ceph and QEMU.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  findDiskActivationCause,
  findLockKind,
  findQemuCause,
  quoteLog,
} from '../../../src/ganeti/start-errors.ts';

const MAP_FAILED = 'rbd map failed (exited with exit code 13): rbd: sysfs write failed';
const DENIED = 'rbd: map failed: (13) Permission denied';

describe('the cause of a failed start', () => {
  it('is the warning about the activation, not those about an offline node or the cleanup', () => {
    const cause = findDiskActivationCause([
      ` - WARNING: Could not prepare block device disk/0 on node h2 (is_primary=True, pass=2): ${MAP_FAILED}\n${DENIED}\n`,
      ' - WARNING: Could not prepare block device disk/1 on node h3 (is_primary=False, pass=1): Node is marked offline',
      ' - WARNING: Could not shutdown block device disk/0 on node h2: Error while executing backend function',
      "      Hint: If the message above refers to a secondary node, you can retry the operation using '--force'",
    ]);
    assert.equal(cause, `Could not prepare block device disk/0 on node h2: ${MAP_FAILED} ${DENIED}`);
  });

  it("comes from QEMU's log only if that was written after the start began", () => {
    const job = { error: 'exited with exit code 1 ()', readQemuLogSinceMs: 1_000 };
    const log = { node: 'h2', text: 'no memory', writtenMs: 1_500 };

    assert.equal(findQemuCause(job, log), 'QEMU on h2: no memory');
    assert.equal(findQemuCause({ ...job, error: 'signal 9' }, log), 'signal 9; QEMU on h2: no memory');
    assert.equal(findQemuCause(job, { ...log, writtenMs: 500 }), job.error);
    assert.equal(findQemuCause(job, { ...log, text: '' }), job.error);
    assert.equal(findQemuCause(job, undefined), job.error);
  });

  it('is one short line without control characters or secrets', () => {
    assert.equal(quoteLog('a\n\u001b[2Jb'), 'a ?[2Jb');
    assert.equal(
      quoteLog('rbd:p/i:key=AQB/x==:id=a iscsi://u%pw@h/t'),
      'rbd:p/i:key=***:id=a iscsi://***@h/t',
    );
    assert.match(quoteLog(`first ${'x'.repeat(100_000)} last`), /^first .{400,450} last$/);
  });

  it('is a lock only if somebody holds one', () => {
    assert.equal(findLockKind('Failed to get "write" lock'), 'file');
    assert.equal(findLockKind('Failed to get shared "consistent read" lock'), 'file');
    assert.equal(findLockKind('Failed to lock byte 100'), 'file');
    assert.equal(findLockKind('Failed to lock byte 100: Resource temporarily unavailable'), 'file');
    assert.equal(findLockKind(`on node auth1: ${MAP_FAILED} ${DENIED}`), 'rbd');

    assert.equal(findLockKind('Failed to lock byte 100: No locks available'), undefined);
    assert.equal(findLockKind('Failed to get "write" lock: No locks available'), undefined);
    assert.equal(findLockKind(`${MAP_FAILED} rbd: couldn't connect to the cluster! ${DENIED}`), undefined);
  });
});
