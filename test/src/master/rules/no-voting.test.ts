// Which answers of the nodes without a vote let h1 start without Ganeti's vote, after the fencing of the master h4.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { ConfdMasterAnswer } from '../../../../src/ganeti/confd.ts';
import type { MasterNameAnswer } from '../../../../src/ganeti/noded.ts';
import {
  decideNoVoting,
  finalizeNoVotingDecision,
  listQueriesForNonVoters,
  type NoVotingDecision,
  type PreliminaryNoVotingDecision,
} from '../../../../src/master/rules/no-voting.ts';
import {
  UNHEALTHY_NODE_ATTRIBUTE,
  YIELDED_TO_MASTER_ATTRIBUTE,
} from '../../../../src/pacemaker/attributes.ts';
import { formatRemedy } from '../../../../src/problems/remedy.ts';
import { clusterOf, pacemakerNode, snapshotOf, stateOf } from '../../cluster/rules/small-snapshot.ts';

type Report = { readonly report: ConfdMasterAnswer; readonly noded: MasterNameAnswer };
type Excluded = Partial<Extract<PreliminaryNoVotingDecision, { kind: 'needed' }>> & {
  readonly offline?: readonly string[];
};
type Case = readonly [string, Readonly<Record<string, Report>>, RegExp, Excluded?];

const NO_REPLY: Report = { report: { kind: 'no-reply', reason: 'no answer' }, noded: { kind: 'no-reply' } };
const REJECTS: Report = { ...NO_REPLY, noded: { kind: 'rejects-certificate' } };
const ALONE = {
  kind: 'needed',
  because: 'few',
  offline: [],
  nonVoters: [],
  unwritable: [],
  nonMembers: [],
  living: new Set(['h1']),
} as const;
const SSCONF = { ...snapshotOf().ssconf, masterNode: 'h4', nodeList: ['h1', 'h2', 'h3', 'h4'] };
const ALLOWED = /^allowed$/;

/** A node that names this master. Without a serial only its noded answers. */
function names(master: string, serial?: number): Report {
  const report = serial === undefined ? NO_REPLY.report : ({ kind: 'answered', master, serial } as const);
  return { report, noded: { kind: 'names', master } };
}

function decide(reports: Case[1], excluded: Excluded): NoVotingDecision {
  const proposal = { ...ALONE, ...excluded };
  const entries = Object.entries(reports);
  const poll = {
    mySerial: 12,
    peerAnswers: entries.map(([peer, { report }]) => ({ peer, report })),
    noded: new Map(entries.map(([peer, { noded }]) => [peer, noded])),
  };
  return finalizeNoVotingDecision(proposal, poll, {
    me: 'h1',
    ssconf: { ...SSCONF, offlineNodes: proposal.offline },
  });
}

function describeDecision(decision: NoVotingDecision): string {
  if (decision.kind !== 'refused') {
    return 'allowed';
  }
  const { code, text, remedy } = decision.reason;
  return `${code} ${text.split(', so luxid')[0]}; ${remedy && formatRemedy(remedy)}`;
}

/** Each row says why h1, with serial 12, must not start without the vote. By default all other nodes are fenced. */
function objections(title: string, base: Excluded, cases: readonly Case[]): void {
  describe(title, () => {
    for (const [title, reports, expected, more] of cases) {
      it(`is ${expected === ALLOWED ? 'allowed' : 'refused'} if ${title}`, () => {
        assert.match(describeDecision(decide(reports, { ...base, ...more })), expected);
      });
    }
  });
}

const NOT_ACCEPTED = /^GNH105 h2 does not accept h1 as a master candidate;/;
const ITSELF = /^GNH105 h2 .* names itself as.*; Start Pacemaker on h2\.$/;
objections('--no-voting beside a node that is neither a member nor fenced', { nonMembers: ['h2'] }, [
  ['it does not answer', { h2: NO_REPLY }, ALLOWED],
  ['it names this node', { h2: names('h1', 12) }, ALLOWED],
  ['it names a fenced node', { h2: names('h4', 12) }, ALLOWED],
  ['it is newer', { h2: names('h1', 13) }, /^GNH103 h2 .* \(serial 13, here 12\); Let h2 take the role\.$/],
  ['it names itself', { h2: names('h2', 12) }, ITSELF],
  ['it names itself with an older serial', { h2: names('h2', 11) }, ITSELF],
  ['only its noded names itself', { h2: names('h2') }, ITSELF],
  ['only its ConfD names itself', { h2: { ...names('h2', 12), noded: NO_REPLY.noded } }, ITSELF],
  ['it rejects the certificate', { h2: REJECTS }, NOT_ACCEPTED],
  [
    'it names another such node',
    { h2: names('h3'), h3: NO_REPLY },
    /^GNH105 h2 .* names h3 as master;/,
    { nonMembers: ['h2', 'h3'] },
  ],
  [
    'several are newer, and the message names the newest',
    { h2: names('h2'), h3: names('h3', 13), h4: names('h3', 14) },
    /^GNH103 h4 .*Let h4 take/,
    { nonMembers: ['h2', 'h3', 'h4'] },
  ],
]);

objections('--no-voting beside an offline node that is no member', { nonMembers: ['h2'], offline: ['h2'] }, [
  ['its serial is older', { h2: names('h2', 11) }, ALLOWED],
  ['it rejects the certificate', { h2: REJECTS }, NOT_ACCEPTED],
  [
    'only its ConfD answers',
    { h2: { ...names('h2', 11), noded: NO_REPLY.noded } },
    /noded does not answer; Bring/,
  ],
  ['it does not answer', { h2: NO_REPLY }, ALLOWED],
  [
    'it names an old master that is a member',
    { h2: names('h3') },
    ALLOWED,
    { living: new Set(['h1', 'h3']) },
  ],
  ['it names itself and its serial is unknown', { h2: names('h2') }, /names itself/],
  [
    'it votes for the fenced master, because the start changes that',
    { h2: names('h4'), h3: names('h4') },
    ALLOWED,
    { nonMembers: ['h2', 'h3'], offline: ['h2', 'h3'] },
  ],
]);

const OFFLINE_MEMBER = { nonVoters: ['h2'], offline: ['h2'], living: new Set(['h1', 'h2']) };
objections('--no-voting beside a member that is offline in this ssconf', OFFLINE_MEMBER, [
  ['it does not answer', { h2: NO_REPLY }, /does not report which node is master/],
  ['it rejects the certificate', { h2: REJECTS }, NOT_ACCEPTED],
  [
    'it rejects the certificate, and has a lower serial',
    { h2: { ...names('h2', 11), noded: REJECTS.noded } },
    NOT_ACCEPTED,
  ],
  [
    'its noded hangs, but its ConfD names this node',
    { h2: { ...names('h1', 11), noded: NO_REPLY.noded } },
    ALLOWED,
  ],
  [
    'only another node reports a serial',
    { h3: names('h4', 11), h2: names('h2') },
    /does not report its serial/,
  ],
  ['it was not asked', {}, /does not report which node is master/],
  [
    'it names itself without a serial',
    { h2: names('h2') },
    /names h2 as master, but does not report its serial/,
  ],
  ['it names this node without a serial', { h2: names('h1') }, ALLOWED],
  [
    'it has given up a higher serial for the fenced master',
    { h2: { ...names('h2', 13), noded: names('h4').noded } },
    ALLOWED,
  ],
  [
    'it has given up a higher serial for this node',
    { h2: { ...names('h2', 13), noded: names('h1').noded } },
    ALLOWED,
  ],
  [
    'it has a higher serial, and follows a third node',
    { h2: { ...names('h2', 13), noded: names('h3').noded } },
    /^GNH103/,
  ],
  ['only a voter is newer, which a later rule examines', { h2: names('h4'), h3: names('h4', 13) }, ALLOWED],
  ['its serial is older', { h2: names('h2', 11) }, ALLOWED],
  ['it names a fenced master', { h2: names('h4') }, ALLOWED],
  ['its serial is newer', { h2: names('h2', 13) }, /^GNH103 h2 .*; Bring the newest master back\.$/],
]);

const TWO_OFFLINE = { nonVoters: ['h2', 'h3'], offline: ['h2', 'h3'], living: new Set(['h1', 'h2', 'h3']) };
objections('--no-voting beside a member without a serial that names an old master', TWO_OFFLINE, [
  ['that master is older', { h2: names('h3'), h3: names('h3', 11) }, ALLOWED],
  ['that master is newer', { h2: names('h3'), h3: names('h3', 13) }, /^GNH103 h3/],
  ['that master has no serial either', { h2: names('h3'), h3: names('h3') }, /^GNH105 h2 .*its serial/],
  [
    'that master has given up its configuration',
    { h2: names('h3'), h3: { ...names('h3', 13), noded: names('h1').noded } },
    /^GNH105 h2 .*its serial/,
  ],
]);

const FULL = { nonVoters: ['h2', 'h3'], unwritable: ['h2', 'h3'] };
objections('--no-voting beside members that cannot store the name of a new master', FULL, [
  [
    'they and the fenced master are a majority',
    { h2: names('h4'), h3: names('h4') },
    /^GNH105 h4 would win .*: h2, h3 name h4 as master; Make .* on h2, h3\.$/,
  ],
  ['one of them can store it', { h2: names('h4'), h3: names('h4') }, ALLOWED, { unwritable: ['h2'] }],
  ['they name different masters', { h2: names('h4'), h3: names('h2', 11) }, ALLOWED],
  [
    'they name one of themselves, which has only one vote',
    { h2: names('h2', 11), h3: names('h2', 11) },
    ALLOWED,
  ],
  ['they name this node', { h2: names('h1'), h3: names('h1') }, ALLOWED],
]);

it('the start claims the vote of each offline node that answers and can store a name', () => {
  const reports = { h2: names('h4'), h3: names('h4'), h5: names('h4'), h6: NO_REPLY, h7: names('h4') };
  const excluded = {
    nonVoters: ['h2', 'h3'],
    unwritable: ['h3'],
    nonMembers: ['h5', 'h6', 'h7'],
    offline: ['h2', 'h3', 'h5', 'h6'],
  };
  assert.deepEqual(decide(reports, excluded), { kind: 'needed', because: 'few', strayVoters: ['h2', 'h5'] });
});

it('a member with a full disk has no vote, and is asked like an offline member', () => {
  const attributes = { [UNHEALTHY_NODE_ATTRIBUTE]: '1:/var/lib' };
  const nodes = SSCONF.nodeList.map((name) => pacemakerNode(name, name === 'h2' ? { attributes } : {}));
  const cluster = clusterOf(
    SSCONF.nodeList.map((name) => stateOf(name, 'member online')),
    { nodes },
  );

  const proposal = decideNoVoting(cluster, { ...SSCONF, masterNode: 'h1', offlineNodes: ['h3'] }, 'h1');

  assert.deepEqual(proposal.kind === 'needed' && proposal.unwritable, ['h2']);
  assert.deepEqual(
    listQueriesForNonVoters(proposal).map(({ ask, nodes }) => `${ask} ${nodes}`),
    ['confd h2,h3', 'noded h2,h3', 'noded '],
  );
  assert.deepEqual(listQueriesForNonVoters({ kind: 'not-needed' }), []);
});

it('an offline member is not asked if it has given way to this master', () => {
  const givenWayTo: Record<string, string> = { h2: 'h1', h3: 'h4' };
  const nodes = SSCONF.nodeList.map((name) =>
    pacemakerNode(name, { attributes: { [YIELDED_TO_MASTER_ATTRIBUTE]: givenWayTo[name] ?? '' } }),
  );
  const cluster = clusterOf(
    SSCONF.nodeList.map((name) => stateOf(name, 'member online')),
    { nodes },
  );

  const proposal = decideNoVoting(cluster, { ...SSCONF, masterNode: 'h1', offlineNodes: ['h2', 'h3'] }, 'h1');

  assert.deepEqual(proposal.kind === 'needed' && proposal.nonVoters, ['h3']);
});

it('a master with a full disk still has its own vote', () => {
  const attributes = { [UNHEALTHY_NODE_ATTRIBUTE]: '1:/var/lib' };
  const nodes = SSCONF.nodeList.map((name) => pacemakerNode(name, name === 'h1' ? { attributes } : {}));
  const cluster = clusterOf(
    SSCONF.nodeList.map((name) => stateOf(name, 'member online')),
    { nodes },
  );

  const proposal = decideNoVoting(cluster, { ...SSCONF, masterNode: 'h1', offlineNodes: ['h3'] }, 'h1');

  assert.deepEqual(proposal, { kind: 'not-needed' });
});
