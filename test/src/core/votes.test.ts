import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import fc from 'fast-check';
import {
  canWinVote,
  checkPeerAgreement,
  findNewerConfigurations,
  type PeerAgreement,
  type PeerAgreementInput,
  type PeerAnswer,
} from '../../../src/core/votes.ts';
import type { CandidateReport } from '../../../src/ganeti/confd.ts';

const ME = 'h1';

function vote(peer: string, master: string, serial: number): PeerAnswer {
  return { peer, report: { kind: 'answered', master, serial } };
}

function silence(peer: string): PeerAnswer {
  return { peer, report: { kind: 'silent', reason: 'no answer' } };
}

/** Returns the result for h1. By default its ssconf names h1 as master, and its configuration has serial 10. */
function state(peerAnswers: readonly PeerAnswer[], other: Partial<PeerAgreementInput> = {}): PeerAgreement {
  return checkPeerAgreement({ me: ME, ssconfMaster: ME, mySerial: 10, peerAnswers, ...other });
}

describe('the answers of the other candidates', () => {
  it('confirm this master if they name it', () => {
    assert.equal(state([vote('h2', ME, 10), vote('h3', ME, 10)]).kind, 'confirmed');
  });

  it('contradict an old master with an older configuration, even if only one of them answers', () => {
    const told = state([vote('h2', 'h2', 11), silence('h3')]);
    assert.partialDeepStrictEqual(told, {
      kind: 'contradicted',
      why: 'newer-configuration',
      by: ['h2'],
      master: 'h2',
    });
  });

  it('contradict if one configuration is newer, even if more candidates with older ones agree', () => {
    const told = state([vote('h2', 'h2', 11), vote('h3', ME, 10), vote('h4', ME, 10)]);
    assert.equal(told.kind, 'contradicted');
  });

  it('contradict by majority if all configurations have the same serial', () => {
    const told = state([vote('h2', 'h2', 10), vote('h3', 'h2', 10)]);
    assert.ok(told.kind === 'contradicted' && told.why === 'majority');
  });

  it('decide nothing if the majority has only older configurations, as just after a failover', () => {
    assert.equal(state([vote('h2', 'h3', 9), vote('h3', 'h3', 9)]).kind, 'undecided');
    assert.equal(state([vote('h2', 'h3', 9), vote('h3', 'h3', 10)]).kind, 'contradicted');
  });

  it('decide nothing if the only other candidate is an old master with an older configuration', () => {
    assert.equal(state([vote('h2', 'h2', 9)]).kind, 'undecided');
  });

  it('confirm the current master of three if only an old master contradicts it', () => {
    assert.equal(state([vote('h2', 'h2', 9), vote('h3', ME, 10)]).kind, 'confirmed');
  });

  it('decide nothing if none answers, as in a cluster of two with one failed node', () => {
    assert.deepEqual(state([silence('h2')]), {
      kind: 'undecided',
      confirming: [],
      contradicting: [],
      silent: ['h2'],
      isUnanimous: false,
      outdated: [],
      newer: [],
      isReplaced: false,
    });
  });

  it('do not include the answer of this node itself', () => {
    assert.equal(state([vote(ME, ME, 10), silence('h2')]).kind, 'undecided');
  });

  it('contradict a node that cannot read its own configuration', () => {
    assert.equal(state([vote('h2', 'h2', 9)], { mySerial: undefined }).kind, 'contradicted');
    assert.equal(
      state([vote('h2', 'h2', 9), vote('h3', ME, 8)], { mySerial: undefined }).kind,
      'contradicted',
    );
  });

  it('also confirm or contradict another node that ssconf names as master', () => {
    assert.equal(state([vote('h2', 'h2', 10)], { ssconfMaster: 'h2' }).kind, 'confirmed');
    assert.equal(state([vote('h2', 'h3', 11)], { ssconfMaster: 'h2' }).kind, 'contradicted');
  });
});

const SERIAL = fc.integer({ min: 0, max: 5 });
const SAYS: fc.Arbitrary<CandidateReport> = fc.oneof(
  fc.record({
    kind: fc.constant('answered' as const),
    master: fc.constantFrom('h1', 'h2', 'h3'),
    serial: SERIAL,
  }),
  fc.constant<CandidateReport>({ kind: 'no-config' }),
  fc.constant<CandidateReport>({ kind: 'silent', reason: 'no answer' }),
);
const VOTES = fc
  .array(SAYS, { maxLength: 7 })
  .map((all) => all.map((report, index): PeerAnswer => ({ peer: `h${index + 2}`, report })));

function answers(
  peerAnswers: readonly PeerAnswer[],
): readonly { readonly master: string; readonly serial: number }[] {
  return peerAnswers.flatMap(({ report }) => (report.kind === 'answered' ? [report] : []));
}

describe('for all answers, the check', () => {
  it('never confirms a master that no other candidate names', () => {
    fc.assert(
      fc.property(VOTES, SERIAL, (peerAnswers, mySerial) => {
        const strangers = peerAnswers.filter(
          ({ report }) => report.kind !== 'answered' || report.master !== ME,
        );
        assert.notEqual(state(strangers, { mySerial }).kind, 'confirmed');
      }),
    );
  });

  it('never confirms a master if the newest configuration names another one', () => {
    fc.assert(
      fc.property(VOTES, SERIAL, (peerAnswers, mySerial) => {
        if (state(peerAnswers, { mySerial }).kind !== 'confirmed') return;
        const heard = answers(peerAnswers);
        const newest = Math.max(
          mySerial,
          ...heard.filter(({ master }) => master === ME).map((one) => one.serial),
        );
        assert.ok(heard.every(({ master, serial }) => master === ME || serial <= newest));
      }),
    );
  });

  it('never contradicts a master if no candidate names another one', () => {
    fc.assert(
      fc.property(VOTES, fc.option(SERIAL, { nil: undefined }), (peerAnswers, mySerial) => {
        const friends = peerAnswers.filter(
          ({ report }) => report.kind !== 'answered' || report.master === ME,
        );
        assert.notEqual(state(friends, { mySerial }).kind, 'contradicted');
      }),
    );
  });

  it('gives the same result in any order, and if another candidate does not answer', () => {
    fc.assert(
      fc.property(VOTES, SERIAL, (peerAnswers, mySerial) => {
        const kind = state(peerAnswers, { mySerial }).kind;
        assert.equal(state([...peerAnswers].reverse(), { mySerial }).kind, kind);
        assert.equal(state([...peerAnswers, silence('h99')], { mySerial }).kind, kind);
      }),
    );
  });

  it('never confirms two nodes that both name themselves as master', () => {
    fc.assert(
      fc.property(VOTES, SERIAL, SERIAL, (peerAnswers, first, second) => {
        const others = peerAnswers.filter(({ peer }) => peer !== 'h2');
        const atFirst = checkPeerAgreement({
          me: 'h1',
          ssconfMaster: 'h1',
          mySerial: first,
          peerAnswers: [...others, vote('h2', 'h2', second)],
        });
        const atSecond = checkPeerAgreement({
          me: 'h2',
          ssconfMaster: 'h2',
          mySerial: second,
          peerAnswers: [...others, vote('h1', 'h1', first)],
        });
        assert.ok(atFirst.kind !== 'confirmed' || atSecond.kind !== 'confirmed');
      }),
    );
  });
});

describe('newer configurations', () => {
  it('are those of other candidates with a higher serial', () => {
    const peerAnswers = [vote('h2', ME, 11), vote('h3', ME, 10), vote(ME, ME, 99), silence('h4')];
    assert.deepEqual(findNewerConfigurations(10, ME, peerAnswers), [{ peer: 'h2', master: ME, serial: 11 }]);
  });
});

describe("Ganeti's own vote", () => {
  for (const [all, living, won] of [
    [3, 2, true],
    [3, 1, false],
    [2, 1, false],
    [2, 2, true],
    [5, 3, true],
    [4, 2, false],
    [1, 1, true],
  ] as const) {
    it(`${won ? 'can' : 'cannot'} be won by ${living} of ${all}`, () => {
      assert.equal(canWinVote(all, living), won);
    });
  }
});
