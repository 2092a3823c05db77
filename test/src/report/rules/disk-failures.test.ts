// Which failing disk requests take a recovery out of a failure record.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { AffectedInstance } from '../../../../src/report/records.ts';
import { discountStartWithDiskFailures } from '../../../../src/report/rules/disk-failures.ts';

const DOWN = { instance: 'web', from: 'h3', to: null, runningMs: null };
const STARTED = { ...DOWN, to: 'h2', runningMs: 0 };
const DISCOUNTED = { ...DOWN, hadDiskFailures: true };

function failWrites(hit: AffectedInstance, { minutes = 1, succeeded = 0, node = 'h2' }): AffectedInstance {
  const diskFailures = [{ disk: 'disk-a', request: 'writes', failed: 3, succeeded }] as const;
  const guests = [{ node, activity: 'running', detail: 'running', diskFailures }] as const;
  return discountStartWithDiskFailures(hit, { guests }, minutes * 60_000);
}

describe('a start', () => {
  it('is no recovery if writes fail during the boot', () => {
    assert.deepEqual(failWrites(STARTED, { succeeded: 9 }), DISCOUNTED);
  });

  it('is no recovery if the first writes after a slow boot fail', () => {
    assert.deepEqual(failWrites(STARTED, { minutes: 8 }), DISCOUNTED);
  });

  it('is no late recovery either if writes fail', () => {
    assert.deepEqual(failWrites({ ...DOWN, lateOn: 'h2', lateMs: 0 }, {}), DISCOUNTED);
  });

  it('stays a recovery if the guest has worked for minutes', () => {
    assert.deepEqual(failWrites(STARTED, { minutes: 8, succeeded: 9 }), STARTED);
  });

  it('stays a recovery if writes fail after the next failover', () => {
    assert.deepEqual(failWrites(STARTED, { node: 'h1' }), STARTED);
  });
});
