// When one of two nodes with a quorum device may write unfenced, and when it must assume that its peer has.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  hasExpired,
  hasOutlastedPeer,
  type Lease,
  NO_LEASE,
  updateLease,
} from '../../../../src/drbd/rules/lease.ts';

const ONE_NODE = new Map([['1', 1]]);

const VOTES = {
  together: { total: 3, needed: 2, byNode: new Map([...ONE_NODE, ['2', 1]]) },
  alone: { total: 2, needed: 2, byNode: ONE_NODE },
  'no quorum': { total: 1, needed: 2, byNode: ONE_NODE },
  'a forced quorum': { total: 1, needed: 1, byNode: ONE_NODE },
  'no answer': undefined,
};

const VALID: Lease = { renewedMs: 100_000, hasLapsed: false };

const ALONE: Lease = { ...VALID, aloneSinceMs: 50_000 };

/** Returns the lease after a query that takes a second. */
function ask(before: Lease, askedMs: number, seen: keyof typeof VOTES): Lease {
  return updateLease(before, { askedMs, answeredMs: askedMs + 1_000, votes: VOTES[seen] });
}

describe('a lease', () => {
  it('lasts a minute', () =>
    assert.deepEqual(
      [160_000, 160_001].map((nowMs) => hasExpired(VALID, nowMs)),
      [false, true],
    ));

  it('has expired after a boot', () => assert.ok(hasExpired(NO_LEASE, 1)));

  it('is renewed from the time of the question', () =>
    assert.deepEqual(ask(ALONE, 101_000, 'together'), { renewedMs: 101_000, hasLapsed: false }));

  it('stays lapsed when a node that hung finds that it has quorum', () =>
    assert.ok(ask(ask(VALID, 159_500, 'alone'), 161_000, 'together').hasLapsed));

  for (const seen of ['no quorum', 'a forced quorum', 'no answer'] as const) {
    it(`is not renewed with ${seen}, which also ends the time alone`, () =>
      assert.deepEqual(ask(ALONE, 101_000, seen), VALID));
  }
});

describe('the time alone with the vote', () => {
  it('begins with the first answer', () => assert.equal(ask(VALID, 101_000, 'alone').aloneSinceMs, 102_000));

  it('begins again if the vote was not watched for more than 10 s', () =>
    assert.deepEqual(
      [109_000, 109_001].map((ms) => ask(ALONE, ms, 'alone').aloneSinceMs),
      [50_000, 110_001],
    ));

  it("outlasts the peer's lease after 70 s", () =>
    assert.deepEqual(
      [undefined, 30_001, 30_000].map((aloneSinceMs) => hasOutlastedPeer({ ...VALID, aloneSinceMs })),
      [false, false, true],
    ));
});
