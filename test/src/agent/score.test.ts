import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import fc from 'fast-check';
import type { Candidacy } from '../../../src/core/role.ts';
import { PROMOTED_SCORE, promotionScore } from '../../../src/core/role.ts';

const HEALTHY: Candidacy = {
  candidate: true,
  wasMaster: false,
  mySerial: 10,
  newestOther: 10,
  healthy: true,
};

function score(change: Partial<Candidacy>): number | undefined {
  return promotionScore({ ...HEALTHY, ...change });
}

const anyCandidacy: fc.Arbitrary<Candidacy> = fc.record({
  candidate: fc.boolean(),
  wasMaster: fc.boolean(),
  mySerial: fc.option(fc.nat(20), { nil: undefined }),
  newestOther: fc.option(fc.nat(20), { nil: undefined }),
  healthy: fc.boolean(),
});

describe('the promotion score', () => {
  it('has the documented values', () => {
    assert.equal(score({}), 100);
    assert.equal(score({ wasMaster: true }), 110);
    assert.equal(score({ newestOther: 11 }), 10);
    assert.equal(score({ newestOther: undefined }), 100);
    assert.equal(score({ mySerial: undefined }), 1);
    assert.equal(score({ healthy: false }), 50);
    assert.equal(score({ candidate: false }), undefined);
  });

  it('exists only for candidates, and is a positive integer below the score of the master', () => {
    fc.assert(
      fc.property(anyCandidacy, (candidacy) => {
        const found = promotionScore(candidacy);
        if (!candidacy.candidate) return found === undefined;
        return found !== undefined && Number.isInteger(found) && found > 0 && found < PROMOTED_SCORE;
      }),
    );
  });

  it('is always higher for the newest configuration than for an older one', () => {
    fc.assert(
      fc.property(anyCandidacy, anyCandidacy, fc.nat(20), (one, other, newest) => {
        const fresh = promotionScore({ ...one, candidate: true, mySerial: newest, newestOther: newest });
        const older = promotionScore({
          ...other,
          candidate: true,
          mySerial: newest - 1,
          newestOther: newest,
        });
        return (fresh ?? 0) > (older ?? 0);
      }),
    );
  });
});
