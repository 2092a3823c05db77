// Which results of the storage probe mean that a running guest may hang.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { isDiskSilent } from '../../../../src/check/rules/silent-disks.ts';

const FILE = { kind: 'file', path: '/srv/web/disk0' } as const;
const IMAGE = { kind: 'rbd', pool: 'ssd' } as const;

function poolWithError(code: string) {
  return {
    pools: [{ pool: 'ssd', user: 'client.admin', errors: [{ step: 'pool' as const, code, message: code }] }],
  };
}

it('a disk is silent if the probe of its own file or pool has timed out', () => {
  assert.equal(isDiskSilent(FILE, { unanswered: [FILE.path] }), true);
  assert.equal(isDiskSilent(IMAGE, { pools: [] }), true);
  assert.equal(isDiskSilent(IMAGE, poolWithError('ETIMEDOUT')), true);
});

it('neither another file, a weak key, a crashed probe nor a node without a probe makes a disk silent', () => {
  const failures = [{ failure: 'MemoryError', subjects: [FILE.path, IMAGE.pool] }];

  assert.equal(isDiskSilent(FILE, { unanswered: ['/iso/cd'] }), false);
  assert.equal(isDiskSilent(IMAGE, poolWithError('EACCES')), false);
  assert.equal(isDiskSilent(FILE, { unanswered: [FILE.path], pathFailures: failures }), false);
  assert.equal(isDiskSilent(IMAGE, { pools: [], poolFailures: failures }), false);
  assert.equal(isDiskSilent(IMAGE, {}), false);
});
