// What the master `a` does about master daemons on the candidate `b`.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { PeerReplies } from '../../../../src/cluster/rules/votes.ts';
import {
  decideWhetherToStopOldMaster,
  type OldMasterFacts,
} from '../../../../src/nodes/rules/old-masters.ts';

/** `named`: the master from each noded that answers. `serial`: from ConfD on `b`, if it answers. */
function peers(named: Record<string, string>, serial?: number): PeerReplies {
  return {
    noded: new Map(Object.entries(named).map(([node, master]) => [node, { kind: 'names', master }])),
    peerAnswers: [
      {
        peer: 'b',
        report: serial ? { kind: 'answered', master: 'b', serial } : { kind: 'no-reply', reason: '' },
      },
    ],
    role: { kind: 'unknown', reason: '' },
  };
}

const REJOINED: OldMasterFacts = {
  node: 'b',
  ssconf: { masterNode: 'a', nodeList: ['a', 'b', 'c'] },
  isRetry: true,
  takenFrom: 'b',
  answers: peers({ b: 'b' }),
  own: { serial: 10 },
  ownNoded: peers({ a: 'a' }),
  allNodes: peers({ b: 'b' }),
};

const CASES: readonly [string, Partial<OldMasterFacts>, RegExp][] = [
  ['is stopped if it names this master', { isRetry: false, answers: peers({ b: 'a' }) }, /^stop$/],
  ['is skipped in a round if it names itself', { isRetry: false }, /^wait$/],
  ['is stopped later if its serial is older', { answers: peers({ b: 'b' }, 9) }, /^stop$/],
  ['is only reported with the same serial', { answers: peers({ b: 'b' }, 10) }, /^wait .*may be newer/],
  ['is stopped without a serial if the role came from it', {}, /^stop$/],
  ['is only reported if the role came from another node', { takenFrom: 'c' }, /^wait .*may be newer/],
  ['is only reported if most nodes name it', { allNodes: peers({ b: 'b', c: 'b' }) }, /^wait .*may be newer/],
  ['is asked again if it is down', { answers: peers({}) }, /^wait$/],
  ['is reported if only its ConfD answers', { answers: peers({}, 9) }, /^wait b is up/],
  [
    'is reported also if the old master is unknown',
    { answers: peers({}, 9), takenFrom: undefined },
    /^wait b is up/,
  ],
  ['is not reported if another node was master', { answers: peers({}, 9), takenFrom: 'c' }, /^wait$/],
  ['is not blamed if noded here fails too', { answers: peers({}, 9), ownNoded: peers({}) }, /^wait$/],
];

describe('another candidate', () => {
  for (const [title, given, expected] of CASES) {
    it(title, () =>
      assert.match(
        Object.values(decideWhetherToStopOldMaster({ ...REJOINED, ...given })).join(' '),
        expected,
      ),
    );
  }
});
