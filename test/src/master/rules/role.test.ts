// The decisions on the master role, as tables of what is true in the cluster and what follows on the node `a`.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import fc from 'fast-check';
import type { NodeStateName } from '../../../../src/cluster/rules/node-state.ts';
import type { PeerAnswer, PeerQuestion, Poll } from '../../../../src/cluster/rules/votes.ts';
import type { Ssconf } from '../../../../src/ganeti/ssconf.ts';
import {
  type AskedFacts,
  isMissing,
  type LocalFacts,
  type Missing,
  type RoleSnapshot,
  type Self,
} from '../../../../src/master/rules/role.ts';
import { type Candidacy, promotionScore } from '../../../../src/master/rules/score.ts';
import { decideStart, type WaitLimits } from '../../../../src/master/rules/start.ts';
import { decideRole } from '../../../../src/master/rules/status.ts';
import { decidePassRole, decideStop, decideWithoutQuorum } from '../../../../src/master/rules/stop.ts';
import { PROMOTED_SCORE } from '../../../../src/master/score.ts';
import { readParameters } from '../../../../src/ocf/call.ts';
import { type StateText, snapshotOf, stateOf } from '../../cluster/rules/small-snapshot.ts';

interface Case extends Partial<AskedFacts> {
  readonly local?: Partial<LocalFacts>;
  readonly set?: Record<string, string>;
  readonly ssconf?: Partial<Ssconf>;
  /** The other nodes. Default: `b` and `c` are members. */
  readonly nodes?: Record<string, NodeStateName | StateText>;
  readonly hasQuorum?: boolean;
  /** Master and serial from each ConfD that answers. The serial on `a` is 10. */
  readonly confd?: Record<string, readonly [string, number]>;
  /** The master from each noded that answers. */
  readonly noded?: Record<string, string>;
  readonly limits?: Partial<WaitLimits>;
}

function answer(questions: readonly PeerQuestion[], { confd = {}, noded = {} }: Case): Poll {
  const asked = (daemon: string): readonly string[] => {
    const nodes = questions.flatMap((question) => (question.ask === daemon ? question.nodes : []));
    assert.equal(new Set(nodes).size, nodes.length, 'each daemon is asked once a round');
    return nodes;
  };
  const peerAnswers = asked('confd').map((peer): PeerAnswer => {
    const [master, serial = 0] = confd[peer] ?? [];
    return { peer, report: master ? { kind: 'answered', master, serial } : { kind: 'no-reply', reason: '' } };
  });
  const named = Object.entries(noded).filter(([node]) => asked('noded').includes(node));
  return {
    mySerial: 10,
    peerAnswers,
    noded: new Map(named.map(([node, master]) => [node, { kind: 'names', master }])),
  };
}

/** Gives the decision only the facts that it asks for. */
function decided<T>(given: Case, decide: (snapshot: RoleSnapshot, self: Self) => T | Missing): T {
  const { nodes = { b: 'member', c: 'member' }, hasQuorum: quorum = true } = given;
  const small = snapshotOf({ quorum });
  const nodeList = ['a', ...Object.keys(nodes)];
  const self = {
    me: 'a',
    ssconf: { ...small.ssconf, nodeList, masterCandidates: nodeList, ...given.ssconf },
  };
  const states = nodeList.map((node) => stateOf(node, `${nodes[node] ?? 'member'} online`));
  const facts: Partial<AskedFacts> = {
    identity: { kind: 'known', ...self },
    owner: { kind: 'maybe-self' },
    isConfigured: true,
    luxid: { masterNode: 'a' },
    luxidAgeMs: 20_000,
    knownOffline: { serial: undefined },
    invalidPidFiles: [],
    addresses: [],
    parts: { essentialParts: [], optional: [] },
    quorum: { kind: 'ok', quorum },
    cluster: { ...small.cluster, states },
    ...given,
  };
  let snapshot: RoleSnapshot = {
    nowMs: 1,
    parameters: readParameters(given.set ?? {}).parameters,
    simulated: {},
    runState: 'started',
    isStarting: false,
    keepsDaemons: false,
    daemons: ['ganeti-luxid'],
    ownNoded: 'active',
    ...given.local,
  };
  for (;;) {
    const next = decide(snapshot, self);
    if (!isMissing(next)) return next;
    assert.ok(!(next.missing in snapshot), `${next.missing} is observed once`);
    const fact = 'questions' in next ? answer(next.questions, given) : facts[next.missing];
    snapshot = { ...snapshot, [next.missing]: fact };
  }
}

function table(
  title: string,
  show: (given: Case) => string,
  base: Case,
  cases: readonly [string, Case, string | RegExp][],
): void {
  describe(title, () => {
    for (const [sentence, given, expected] of cases)
      it(sentence, () => {
        const shown = show({ ...base, ...given });
        if (typeof expected === 'string') assert.equal(shown, expected);
        else assert.match(shown, expected);
      });
  });
}

const NO_LUXID: Case = { luxid: { masterNode: undefined }, luxidAgeMs: 0, local: { daemons: [] } };
const REPLACED: Case = { confd: { b: ['b', 11], c: ['b', 11] } };
const UNKNOWN_QUORUM: Case = { quorum: { kind: 'unavailable', message: 'timeout' } };
const ELSEWHERE: Case = { ssconf: { masterNode: 'b' } };

function role(given: Case): string {
  const found = decided(given, (snapshot) => decideRole(snapshot, true));
  return 'message' in found ? found.message : found.kind;
}

const FIVE: Case = {
  nodes: { b: 'member', c: 'member', d: 'member', e: 'member' },
  ssconf: { masterCandidates: ['a', 'b'] },
};
table('a master with a working luxid, while no ConfD answers,', role, FIVE, [
  ['is stale if most nodes name another master', { noded: { b: 'b', c: 'b', d: 'b' } }, 'stale'],
  ['stays if that master does not confirm it', { noded: { c: 'b', d: 'b', e: 'b' } }, 'confirmed'],
  ['stays if most nodes name it', { noded: { b: 'b', c: 'a', d: 'a', e: 'a' } }, 'confirmed'],
  ['stays if two of five nodes name another master', { noded: { b: 'b', c: 'b' } }, 'confirmed'],
  ['stays if no other node answers', {}, 'confirmed'],
]);

table('an unconfirmed master without luxid reports', role, NO_LUXID, [
  ['unresponsive candidates', {}, /^no answer from b, c/],
  ['a tie', { nodes: { b: 'member' }, confd: { b: ['b', 9] } }, /^the votes are equal/],
  ['an outdated majority', { confd: { b: ['b', 9], c: ['b', 9] } }, /^most candidates name another/],
]);

function start(given: Case): string {
  const limits = { confirmation: 0, manualFailover: 0, preconditions: 0, ...given.limits };
  const { actions, refusal, wait } = decided(given, (snapshot) => decideStart(snapshot, limits));
  const steps = actions.map((action) =>
    'noVoting' in action && action.noVoting ? `${action.do} --no-voting` : action.do,
  );
  if (refusal !== undefined) steps.push(refusal.code, refusal.text);
  if (wait !== undefined) steps.push('wait', wait.for);
  return steps.join(' ');
}

const FAILOVER = 'block-traffic stop-master-daemons take-master-role';
const NO_VOTING = 'block-traffic stop-master-daemons skip-vote take-master-role --no-voting';
const ALLOW: Case = { set: { stale_config: 'allow' } };
const NEWER: Case = { confd: { c: ['b', 11] } };
const LEFT: Case = { nodes: { b: 'fenced', c: 'left' } };
const DEAD_MASTER: Case = { ...ELSEWHERE, nodes: { b: 'fenced', c: 'member' }, confd: { c: ['b', 10] } };
const MANUAL: Case = { limits: { manualFailover: 2 } };
table('a start on another node than the master', start, DEAD_MASTER, [
  ['takes the role from a fenced master', {}, FAILOVER],
  ['needs a master candidate', { ssconf: { masterNode: 'b', masterCandidates: ['b', 'c'] } }, /^GNH101 a /],
  ['needs quorum', { hasQuorum: false }, /^GNH102 /],
  ['first waits for quorum', { hasQuorum: false, limits: { preconditions: 2 } }, 'wait preconditions'],
  ['needs the fencing of a lost master', { nodes: { b: 'lost', c: 'member' } }, /^GNH105 .*without proof/],
  ['needs it in maintenance mode too', { nodes: { b: 'unknown maintenance', c: 'member' } }, /^GNH105 /],
  ['needs an answer of Corosync', { nodes: { b: 'unknown membership-not-known', c: 'member' } }, /^GNH105 /],
  ['accepts an unobserved fencing', { nodes: { b: 'unknown fencing-not-observed', c: 'member' } }, FAILOVER],
  ['never accepts a newer configuration', { ...NEWER, ...ALLOW }, /^GNH103 c .*serial 11, here 10/],
  ['finds a newer one on a node without Pacemaker', { ...NEWER, ...LEFT }, /^GNH103 c /],
  ['skips the vote if that node has none', LEFT, NO_VOTING],
  ['needs the serial of each member', { confd: {} }, /^GNH104 .* from c,/],
  ['does without it with stale_config=allow', { confd: {}, ...ALLOW }, FAILOVER],
  ['is refused on an offline node', { knownOffline: { serial: 11 } }, /^GNH103 a was marked offline/],
  ['skips the vote on two nodes', { nodes: { b: 'fenced' } }, NO_VOTING],
  ['does not skip it beside a lost master', { nodes: { b: 'lost' } }, /^GNH105 b \(lost\)/],
  ['does not skip it after a clean shutdown', { nodes: { b: 'left' } }, /^GNH105 b \(left\)/],
  ['waits for a manual failover', { ...MANUAL, nodes: { b: 'member' } }, 'wait manualFailover'],
  ['does not wait for it if the new master is fenced', MANUAL, FAILOVER],
]);

const TWO_OFFLINE: Case = { ssconf: { masterNode: 'b', offlineNodes: ['c', 'd'] } };
table('a start with two of four nodes offline', start, TWO_OFFLINE, [
  ['needs the fencing of the master', { nodes: { b: 'member', c: 'lost', d: 'lost' } }, /^GNH105 b \(member/],
  ['skips the vote after it', { nodes: { b: 'fenced', c: 'lost', d: 'lost' } }, NO_VOTING],
]);

const DEAD_LUXID: Case = { ...NO_LUXID, parts: { essentialParts: ['luxid is dead'], optional: [] } };
table('a start on the master without luxid', start, DEAD_LUXID, [
  ['restarts it', { confd: { b: ['a', 10] } }, 'start-master-daemons'],
  ['is refused with a stale ssconf', REPLACED, /^GNH109 /],
  ['waits for a confirmation', { limits: { confirmation: 2 } }, 'wait confirmation'],
  ['is refused without one', {}, /^GNH110 /],
  [
    'needs none beside a fenced node',
    { nodes: { b: 'fenced' } },
    'skip-vote start-master-daemons --no-voting',
  ],
  ['is refused beside a lost node', { nodes: { b: 'lost' } }, /^GNH105 /],
  ['is refused on an offline node', { nodes: { b: 'fenced' }, knownOffline: { serial: 11 } }, /^GNH103 /],
]);

const partsOf = (actions: readonly { parts: string }[]): string =>
  actions.map(({ parts }) => parts).join(' ');

const stop = (given: Case): string => partsOf(decided(given, (known) => decideStop(known, known.runState)));
table('a stop of the master role', stop, {}, [
  ['leaves the daemons to the next master', {}, ''],
  ['stops them without quorum', { hasQuorum: false }, 'all'],
  ['stops them if quorum is unknown', UNKNOWN_QUORUM, 'all'],
  ['stops them if another node is master already', REPLACED, 'all'],
  ['stops them without noded', { local: { ownNoded: 'down' } }, 'all'],
  ['stops them if a pid file was replaced', { invalidPidFiles: ['ganeti-rapi'] }, 'all'],
  ['stops them with stop_mode=daemons', { set: { stop_mode: 'daemons' } }, 'all'],
  ['stops nothing with stop_mode=release', { set: { stop_mode: 'release' }, hasQuorum: false }, ''],
  ['stops daemons that are still voting', NO_LUXID, 'starting'],
  ['stops leftovers', { local: { runState: 'none' }, owner: { kind: 'another', master: 'b' } }, 'daemons'],
]);

const STEPPED_DOWN: Case = { local: { runState: 'stepped-down' } };
const isolated = (given: Case): string => partsOf(decided(given, decideWithoutQuorum));
table('the node role', isolated, { hasQuorum: false }, [
  ['stops the master daemons without quorum', {}, 'all'],
  ['leaves them with quorum', { hasQuorum: true }, ''],
  ['leaves them if Pacemaker has no master role', { isConfigured: false }, ''],
  ['leaves them after stop_mode=release', { local: { keepsDaemons: true } }, ''],
  ['leaves them to a started role if quorum is unknown', UNKNOWN_QUORUM, ''],
  ['stops them then after it stepped down', { ...UNKNOWN_QUORUM, ...STEPPED_DOWN }, 'all'],
]);

function pass(given: Case): string {
  const { master, actions } = decided(given, decidePassRole);
  return `${master.kind} ${partsOf(actions)}`.trim();
}

const MAJORITY: Case = { noded: { b: 'b', c: 'b' } };
table('a pass on a node that other nodes no longer name as master', pass, REPLACED, [
  ['ignores a single self-proclaimed master', { confd: { b: ['b', 11] } }, 'master'],
  ['stops rapi', NO_LUXID, 'stale rapi'],
  ['stops a working luxid if most nodes agree', MAJORITY, 'stale all'],
  ['leaves it without a majority', { noded: { b: 'b' } }, 'stale'],
  ['leaves a young luxid to the failover', { ...MAJORITY, luxidAgeMs: 19_999 }, 'stale'],
  ['stops nothing during a start', { ...MAJORITY, local: { isStarting: true } }, 'switchover'],
  ['stops luxid after it stepped down', { ...MAJORITY, ...STEPPED_DOWN }, 'switchover all'],
  ['stops luxid if ssconf and all candidates agree', ELSEWHERE, 'other all'],
  ['leaves it if the master does not answer', { ...ELSEWHERE, confd: { c: ['b', 11] } }, 'other'],
  ['removes the master IP', { ...ELSEWHERE, ...NO_LUXID, addresses: ['192.0.2.200'] }, 'other ip'],
]);

table('a pass on the master', pass, { confd: { b: ['a', 10], c: ['a', 10] } }, [
  ['keeps the master IP', { addresses: ['192.0.2.200'] }, 'master'],
]);

const HEALTHY: Candidacy = {
  isCandidate: true,
  wasMaster: false,
  mySerial: 10,
  newestOther: 10,
  isHealthy: true,
};

function score(change: Partial<Candidacy>): number | undefined {
  return promotionScore({ ...HEALTHY, ...change });
}

const anyCandidacy: fc.Arbitrary<Candidacy> = fc.record({
  isCandidate: fc.boolean(),
  wasMaster: fc.boolean(),
  mySerial: fc.option(fc.nat(20), { nil: undefined }),
  newestOther: fc.option(fc.nat(20), { nil: undefined }),
  isHealthy: fc.boolean(),
});

describe('the promotion score', () => {
  it('has the documented values', () => {
    assert.equal(score({}), 100);
    assert.equal(score({ wasMaster: true }), 110);
    assert.equal(score({ newestOther: 11 }), 10);
    assert.equal(score({ newestOther: undefined }), 100);
    assert.equal(score({ mySerial: undefined }), 1);
    assert.equal(score({ isHealthy: false }), 50);
    assert.equal(score({ isCandidate: false }), undefined);
  });

  it('exists only for candidates, and is a positive integer below the score of the master', () => {
    fc.assert(
      fc.property(anyCandidacy, (candidacy) => {
        const found = promotionScore(candidacy);
        if (!candidacy.isCandidate) return found === undefined;
        return found !== undefined && Number.isInteger(found) && found > 0 && found < PROMOTED_SCORE;
      }),
    );
  });

  it('is always higher for the newest configuration than for an older one', () => {
    fc.assert(
      fc.property(anyCandidacy, anyCandidacy, fc.nat(20), (first, second, newest) => {
        const fresh = promotionScore({ ...first, isCandidate: true, mySerial: newest, newestOther: newest });
        const older = promotionScore({
          ...second,
          isCandidate: true,
          mySerial: newest - 1,
          newestOther: newest,
        });
        return (fresh ?? 0) > (older ?? 0);
      }),
    );
  });
});
