// Which nodes are marked offline. Each row is a change of the facts, and the decisions that follow.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type {
  NodeStateName,
  NodeStateReasonId,
  ObservedNodeState,
} from '../../../../src/cluster/rules/node-state.ts';
import { OFFLINE_LIMIT_WINDOW_MS } from '../../../../src/cluster/rules/pass-settings.ts';
import {
  buildMarkOfflineFacts,
  decideWhetherToMarkOffline,
  isOfflineLimitReached,
  isOfflineLimitRule,
  isOffliningTemporarilyBlocked,
  listNodesCountedAgainstLimit,
  type MarkOfflineFacts,
} from '../../../../src/nodes/rules/offline.ts';
import {
  advanceMassFailureState,
  buildMassFailureLogEvent,
  countAllowedOfflineNodes,
  findMassFailureCooldownEnd,
  INITIAL_MASS_FAILURE_STATE,
  listRecentlyOfflinedNodes,
} from '../../../../src/nodes/rules/offline-limit.ts';
import { buildPermissionContext } from '../../../../src/permissions/rules/context.ts';
import type { LogEntry, LogEvent } from '../../../../src/state/event-log.ts';
import {
  NO_OVERRIDES,
  NOW as SNAPSHOT_MS,
  type SnapshotChanges,
  snapshotOf,
  stateOf as withRules,
} from '../../cluster/rules/small-snapshot.ts';
import { permissionContextFrom } from '../../permissions/contexts.ts';

type Given = Omit<MarkOfflineFacts, 'permissionContext'> & { readonly quorum: boolean };

type Changes = Partial<Given>;

const NOW = Date.UTC(2026, 0, 1, 12);
const FIVE = ['a', 'b', 'c', 'd', 'e'];
const ZERO: Changes = { limit: { kind: 'count', count: 0 } };
const ONE: Changes = { limit: { kind: 'count', count: 1 } };
const MASS_FAILURE: Changes = { massFailure: { kind: 'on' } };

function stateOf(node: string, state: NodeStateName, rule: NodeStateReasonId = 'online'): ObservedNodeState {
  return { node, state, reasons: [{ rule, text: `${node} is ${state}` }] };
}

const fenced = (...nodes: readonly string[]) =>
  nodes.map((node) => stateOf(node, 'fenced', 'fencing-proven'));
const cIs = (state: NodeStateName, rule?: NodeStateReasonId): Changes => ({
  states: [stateOf('c', state, rule)],
});

/** `c` is fenced. `a` is the master and the only candidate. */
const BASE: Given = {
  states: fenced('c'),
  nowMs: NOW,
  knownNodes: FIVE,
  quorum: true,
  evidenceWanted: 'fenced',
  master: 'a',
  offlineInGaneti: [],
  pendingJobs: [],
  beingMarked: [],
  retries: [],
  recentOfflinings: [],
  limit: undefined,
  massFailure: INITIAL_MASS_FAILURE_STATE,
  cooldownMs: 600_000,
  candidates: ['a'],
  overrides: NO_OVERRIDES,
};

function inputWith(changes: Changes): MarkOfflineFacts {
  const given = { ...BASE, ...changes };
  return { ...given, permissionContext: permissionContextFrom(given) };
}

/** A pattern in a row must match the texts of the decisions, one in each line. */
function table(title: string, base: Changes, cases: readonly [string, Changes, string | RegExp][]): void {
  describe(title, () => {
    for (const [sentence, changes, expected] of cases) {
      it(sentence, () => {
        const decisions = decideWhetherToMarkOffline(inputWith({ ...base, ...changes }));
        const shown = decisions.map(
          (decision) => `${decision.node} ${decision.kind}${'rule' in decision ? ` ${decision.rule}` : ''}`,
        );
        if (typeof expected === 'string') {
          assert.equal(shown.join(', '), expected);
        } else {
          assert.match(decisions.map(({ text }) => text).join('\n'), expected);
        }
      });
    }
  });
}

table('a fenced node', {}, [
  ['is marked offline', {}, 'c offline'],
  ['has its evidence as the reason', {}, /^c is fenced$/],
  [
    'is blocked without quorum, although its job is under way',
    { quorum: false, pendingJobs: ['c'] },
    'c blocked no-quorum',
  ],
  ['is blocked without quorum', { quorum: false }, 'c blocked no-quorum'],
  ['is blocked if it is the master', { master: 'c' }, 'c blocked master'],
  ['is blocked while the master is unknown', { master: undefined }, 'c blocked master'],
  ['is skipped if it is already offline', { offlineInGaneti: ['c'] }, 'c nothing already-offline'],
  ['is skipped if it has an unfinished job', { pendingJobs: ['c'] }, 'c nothing job-pending'],
  ['is blocked if Ganeti does not know it', { knownNodes: ['a', 'b'] }, 'c blocked name'],
  ['is blocked by an offline limit of 0', ZERO, 'c blocked limit'],
  ['is blocked if it has two states', { states: [...fenced('c'), stateOf('c', 'member')] }, 'c blocked name'],
  ['is blocked if its name is empty', { states: fenced(''), knownNodes: ['', 'a'] }, ' blocked name'],
]);

table('without a confirmed fencing', {}, [
  ['a member is skipped', cIs('member'), 'c nothing member'],
  ['a node that has left is skipped', cIs('left'), 'c nothing left'],
  ['an unknown node is blocked', cIs('unknown'), 'c blocked unknown'],
  ['a lost node is blocked', cIs('lost'), 'c blocked evidence'],
  ['a node waits for its running fencing', cIs('lost', 'fencing-under-way'), 'c blocked fencing'],
  [
    'also if it has further reasons',
    { states: [withRules('c', 'lost standby fencing-under-way')] },
    'c blocked fencing',
  ],
  [
    'a node that answers is blocked',
    { states: [withRules('c', 'unknown gone-but-answers standby')] },
    'c blocked answers',
  ],
  [
    'a node without a Pacemaker name is blocked',
    { states: [withRules('c', 'unknown not-mapped standby')] },
    'c blocked name',
  ],
  ['a node with two names is blocked', cIs('unknown', 'ambiguous-name'), 'c blocked name'],
]);

table('with evidence=lost', { evidenceWanted: 'lost' }, [
  ['a lost node is marked offline', cIs('lost'), 'c offline'],
  ['quorum is still needed', { ...cIs('lost'), quorum: false }, 'c blocked no-quorum'],
  ['an unknown node is blocked', cIs('unknown'), 'c blocked unknown'],
  ['a node waits for its running fencing', cIs('lost', 'fencing-under-way'), 'c blocked fencing'],
]);

table('a node that is already offline is skipped', { offlineInGaneti: ['c'] }, [
  ['as a member', cIs('member'), 'c nothing member'],
  ['if it is lost', cIs('lost'), 'c nothing already-offline'],
  ['if its state is unknown', cIs('unknown'), 'c nothing already-offline'],
]);

function justMarked(...nodes: readonly string[]): Changes {
  return { recentOfflinings: nodes.map((node) => ({ node, atMs: NOW - 60_000 })) };
}

const THREE: Changes = { states: fenced('c', 'd', 'e') };
const AFTER_C: Changes = { ...justMarked('c'), offlineInGaneti: ['c'], states: fenced('e') };
table('the offline limit', {}, [
  ['allows two of five nodes', THREE, 'c offline, d offline, e blocked limit'],
  [
    'does not depend on their order',
    { states: fenced('e', 'c', 'd') },
    'c offline, d offline, e blocked limit',
  ],
  [
    'counts offline nodes and unfinished jobs',
    { ...AFTER_C, ...justMarked('c', 'd'), pendingJobs: ['d'] },
    'e blocked limit',
  ],
  ['does not block the retry after a failed job', { ...ONE, ...justMarked('c') }, 'c offline'],
  [
    'counts a node with an unfinished job only once',
    { ...THREE, ...justMarked('c'), pendingJobs: ['c'] },
    'c nothing job-pending, d offline, e blocked limit',
  ],
  ['names its size and the used slots', { ...AFTER_C, ...ONE }, /no more than 1 .* within 10 minutes \(c\)$/],
]);

it('a Pacemaker that does not answer counts as no quorum, not as an unknown pause', () => {
  const permissionContext = buildPermissionContext('automatic', {
    clusterTags: [],
    nowMs: NOW,
    observedMs: 0,
    cluster: undefined,
    overrides: undefined,
  });
  assert.partialDeepStrictEqual(decideWhetherToMarkOffline({ ...BASE, permissionContext }), [
    { rule: 'no-quorum' },
  ]);
});

const PAUSE = { id: '1a2b3c', who: 'root@a', why: 'upgrade', untilMs: undefined };

function paused(...ends: readonly (number | undefined)[]): Changes {
  const pauses = ends.map((untilMs) => ({ ...PAUSE, untilMs }));
  return { overrides: { kind: 'ok', value: { pauses, liftedLimits: [] } } };
}

function overridden(node: string, untilMs = NOW + 1, pauses: (typeof PAUSE)[] = []): Changes {
  return { overrides: { kind: 'ok', value: { pauses, liftedLimits: [{ node, who: 'root@a', untilMs }] } } };
}

table('a pause', paused(NOW + 1), [
  ['blocks every fenced node', { states: fenced('c', 'd') }, 'c blocked pause, d blocked pause'],
  ['is explained', {}, /^c is fenced; but paused: 1a2b3c by root@a until 2026-01-01 12:00 UTC: upgrade$/],
  ['is not the reason while the job is under way', { pendingJobs: ['c'] }, 'c nothing job-pending'],
  ['ends at its end time', paused(NOW), 'c offline'],
  ['blocks after the end of another one', paused(NOW - 1, NOW + 1), 'c blocked pause'],
  ['blocks if it has no end', paused(undefined), 'c blocked pause'],
  [
    'is assumed without an answer',
    { overrides: { kind: 'unknown', message: '' } },
    'c blocked pause-unknown',
  ],
  [
    'has priority over an override of the offline limit',
    overridden('c', NOW + 1, [PAUSE]),
    'c blocked pause',
  ],
  ['is not the reason for an offline node', { offlineInGaneti: ['c'] }, 'c nothing already-offline'],
  ['is not the reason without quorum', { quorum: false }, 'c blocked no-quorum'],
]);

table('of three fenced nodes with a limit of one', { ...THREE, ...ONE }, [
  ['the first gets the slot', {}, 'c offline, d blocked limit, e blocked limit'],
  ['a node with an override gets the slot', overridden('e'), 'c blocked limit, d blocked limit, e offline'],
  ['its reason names the override', overridden('e'), /an administrator overrode the offline limit for it$/],
]);

table('an override of the offline limit', overridden('c'), [
  ['works with a limit of 0', ZERO, 'c offline'],
  ['works in a mass failure', MASS_FAILURE, 'c offline'],
  ['does not wait for another candidate', { candidates: ['a', 'b', 'c'], beingMarked: ['b'] }, 'c offline'],
  ['ends at its end time', { ...ZERO, ...overridden('c', NOW) }, 'c blocked limit'],
  ['does not replace evidence', cIs('lost'), 'c blocked evidence'],
  ['does not replace quorum', { quorum: false }, 'c blocked no-quorum'],
  ['does not apply to the master', { master: 'c' }, 'c blocked master'],
]);

const overFor = (ms: number): Changes => ({ massFailure: { kind: 'over', atMs: NOW - ms } });
table('the cooldown after a mass failure', {}, [
  ['blocks a node although a slot is free', overFor(599_999), 'c blocked cooldown'],
  ['names its end', overFor(599_999), /before 12:00:00 UTC$/],
  ['ends after ten minutes', overFor(600_000), 'c offline'],
  ['blocks nothing if it is 0 seconds', { ...MASS_FAILURE, cooldownMs: 0 }, 'c offline'],
]);

table('during a mass failure', { ...MASS_FAILURE, ...ONE, states: fenced('c', 'd') }, [
  ['a slot that becomes free is not used', {}, 'c blocked cooldown, d blocked limit'],
  ['the cooldown does not start', {}, /^c .*until all failed nodes have a slot, and 600 s after that$/m],
  ['a node with a slot gets its retry', { retries: ['d'] }, 'c blocked limit, d offline'],
]);

it('the cooldown does not last longer if the clock was set back by a day', () => {
  assert.equal(findMassFailureCooldownEnd({ kind: 'over', atMs: NOW + 86_400_000 }, 600_000, NOW), undefined);
  assert.equal(findMassFailureCooldownEnd({ kind: 'over', atMs: NOW + 60_000 }, 600_000, NOW), NOW + 660_000);
});

const TWO_OF_FOUR: Changes = { states: fenced('c', 'd'), candidates: ['a', 'b', 'c', 'd'] };
const RUNNING: Changes = { pendingJobs: ['c'], beingMarked: ['c'] };
const DONE: Changes = { offlineInGaneti: ['c'], candidates: ['a', 'b', 'd'] };
table('master candidates', { ...TWO_OF_FOUR, limit: { kind: 'count', count: 4 } }, [
  ['are marked offline together if a majority remains', { candidates: FIVE }, 'c offline, d offline'],
  ['wait for one that is exempt from the limit', overridden('c'), 'c offline, d blocked candidates'],
  ['are marked offline one by one otherwise', {}, 'c offline, d blocked candidates'],
  ['wait for the job of another candidate', RUNNING, 'c nothing job-pending, d blocked candidates'],
  ['name that candidate', RUNNING, /it is marked offline after the job for c has ended$/],
  ['do not wait after that job has failed', { pendingJobs: ['c'] }, 'c nothing job-pending, d offline'],
  ['do not wait after it has succeeded', DONE, 'c nothing already-offline, d offline'],
  ['are marked offline if only one remains', { states: fenced('c'), candidates: ['a', 'c'] }, 'c offline'],
  ['are marked offline if none remains', { states: fenced('c'), candidates: ['c'] }, 'c offline'],
  ['are independent of other nodes', { candidates: ['a', 'c'] }, 'c offline, d offline'],
]);

describe('a mass failure', () => {
  const state = { ...BASE, ...ONE, states: fenced('c', 'd') };
  const after = (changes: Changes): string => {
    const input = inputWith({ ...state, ...changes });
    return advanceMassFailureState(
      input.massFailure,
      decideWhetherToMarkOffline(input),
      isOfflineLimitReached(input),
      NOW,
    ).kind;
  };
  const taken = { offlineInGaneti: ['c'], recentOfflinings: [{ node: 'c', atMs: NOW - 1 }] };

  it('starts when all slots are in use and another node needs one', () => {
    assert.equal(after({}), 'none', 'the first has not been marked yet: luxid may not answer');
    assert.equal(after(taken), 'on');
  });

  it('does not start if the administrator allows no slots', () => {
    assert.equal(after({ limit: { kind: 'count', count: 0 } }), 'none');
  });

  it('continues while the offline limit blocks a node, and is over when it blocks none', () => {
    const massFailure = { kind: 'on' } as const;
    assert.equal(after({ massFailure }), 'on');
    assert.equal(after({ massFailure, states: fenced('d') }), 'over');
    assert.equal(after({ massFailure, states: [] }), 'over');
  });

  it('is not over because of a pause or missing quorum', () => {
    const massFailure = { kind: 'on' } as const;
    assert.equal(after({ massFailure, ...paused(NOW + 1) }), 'on');
    assert.equal(after({ massFailure, quorum: false }), 'on');
  });

  it('keeps the time at which it was over', () => {
    const over = { kind: 'over', atMs: NOW - 5 } as const;
    assert.deepEqual(advanceMassFailureState(over, [], false, NOW), over);
  });
});

describe('the number of offline slots', () => {
  it('is by default fewer than half of the nodes, but at least one', () => {
    const capacities = [1, 2, 3, 4, 5, 6, 7, 20].map((count) => countAllowedOfflineNodes(undefined, count));
    assert.deepEqual(capacities, [1, 1, 1, 1, 2, 2, 3, 9]);
  });

  it('is a fraction of the nodes, rounded down, but at least one', () => {
    const third = { kind: 'fraction', numerator: 1, denominator: 3 } as const;
    assert.deepEqual(
      [2, 3, 5, 6, 20].map((count) => countAllowedOfflineNodes(third, count)),
      [1, 1, 1, 2, 6],
    );
  });

  it('is 0 if the limit is 0 or 0/3', () => {
    assert.equal(countAllowedOfflineNodes({ kind: 'count', count: 0 }, 5), 0);
    assert.equal(countAllowedOfflineNodes({ kind: 'fraction', numerator: 0, denominator: 3 }, 5), 0);
  });
});

describe('an offline slot', () => {
  for (const [sentence, node, agesMs, used] of [
    ['is used for ten minutes', 'a', [OFFLINE_LIMIT_WINDOW_MS - 1], ['a']],
    ['is free after that', 'a', [OFFLINE_LIMIT_WINDOW_MS], []],
    ['is free again if an administrator has set the node online', 'c', [1_000], []],
    ['is used only once by a node that was marked offline twice', 'b', [5, 9], ['b']],
    ['stays in use if the clock was set back', 'a', [-86_400_000], ['a']],
  ] as const) {
    it(sentence, () => {
      const events = agesMs.map((ageMs) => ({ node, atMs: NOW - ageMs }));
      assert.deepEqual(listRecentlyOfflinedNodes(events, new Set(['a', 'b']), NOW), used);
    });
  }
});

it('only the limits are lifted by a release, and only a wrong name stays without a person', () => {
  assert.deepEqual(['limit', 'cooldown', 'candidates', 'pause'].map(isOfflineLimitRule), [
    true,
    true,
    true,
    false,
  ]);
  const states = [...fenced('c'), stateOf('d', 'lost'), stateOf('z', 'lost')];
  assert.deepEqual(decideWhetherToMarkOffline(inputWith({ states })).map(isOffliningTemporarilyBlocked), [
    false,
    true,
    false,
  ]);
});

it('a fraction of the nodes may be more than one of them', () =>
  assert.equal(countAllowedOfflineNodes({ kind: 'fraction', numerator: 2, denominator: 5 }, 10), 4));

const logged = (at: number, event: LogEvent): LogEntry => ({ ...event, at, trigger: 'monitor' });
const TAKEN = { event: 'master-taken', from: 'b', to: 'a', text: '' } as const;

describe('the event log gets a mass failure', () => {
  const since = (state: 'on' | 'over', ageMs: number) => [
    logged(NOW - ageMs, { event: 'mass-failure', state, blocked: [] }),
    logged(NOW, TAKEN),
  ];
  const decisions = decideWhetherToMarkOffline(
    inputWith({ ...ONE, states: [...fenced('c', 'd'), stateOf('e', 'lost')] }),
  );
  for (const [title, entries, isBlocked, expected] of [
    ['when it begins', [], true, 'on'],
    ['when it begins again', since('over', 1), true, 'on'],
    ['not in each pass', since('on', 3_599_999), true, undefined],
    ['again after an hour', since('on', 3_600_000), true, 'on'],
    ['when it is over', since('on', 1), false, 'over'],
    ['never again after that', since('over', 3_600_000), false, undefined],
    ['only if there is one', [], false, undefined],
  ] as const) {
    it(title, () => {
      const event = expected && { event: 'mass-failure', state: expected, blocked: isBlocked ? ['d'] : [] };
      assert.deepEqual(buildMassFailureLogEvent(isBlocked ? decisions : [], true, NOW, entries), event);
    });
  }
});

it('an online node does not count as recently marked offline, although Ganeti has just changed it', () => {
  const facts = buildMarkOfflineFacts(snapshotOf({ node: { changedMs: SNAPSHOT_MS } }), []);

  assert.deepEqual(facts.recentOfflinings, []);
});

describe('what is known about the node b', () => {
  const inputOf = (changes: SnapshotChanges, setForwardMs = 0) =>
    buildMarkOfflineFacts({ ...snapshotOf(changes), setForwardMs }, []);
  const SUBMITTED = logged(SNAPSHOT_MS, {
    event: 'offline-submitted',
    node: 'b',
    job: 1,
    because: '',
    autoPromote: false,
  });
  const LONG_AGO = { node: { offline: true, changedMs: SNAPSHOT_MS - OFFLINE_LIMIT_WINDOW_MS } };
  const seen = (source: 'own-memory' | 'pacemaker') => ({
    ...LONG_AGO,
    evidence: [{ source, what: '', atMs: SNAPSHOT_MS }],
  });
  const takenAgo = (ms: number) => ({
    entries: [
      logged(SNAPSHOT_MS - ms, TAKEN),
      logged(SNAPSHOT_MS, { event: 'mass-failure', state: 'on', blocked: [] }),
    ],
  });

  it('has only its jobs that mark it offline, and their failures', () => {
    const readmit = logged(SNAPSHOT_MS, { event: 'readmit-submitted', node: 'c', job: 2, because: '' });
    const ended = logged(0, {
      event: 'job-ended',
      node: 'b',
      job: 1,
      what: 'offline',
      outcome: 'failed',
      text: '',
    });
    const running = inputOf({ entries: [SUBMITTED, readmit] });
    const failed = inputOf({ entries: [SUBMITTED, ended] });
    assert.deepEqual(
      [running.beingMarked, running.retries, failed.beingMarked, failed.retries],
      [['b'], [], [], ['b']],
    );
  });

  it('comes from luxid, and otherwise from ssconf', () => {
    assert.deepEqual(inputOf({ node: { masterCandidate: false } }).candidates, ['a', 'c']);
    const { candidates, offlineInGaneti, recentOfflinings } = inputOf({ node: undefined });
    assert.deepEqual([candidates, offlineInGaneti, recentOfflinings], [['a', 'b', 'c'], [], []]);
  });

  const cases: readonly (readonly [string, SnapshotChanges, boolean, number?])[] = [
    ['takes no slot ten minutes after it was marked', LONG_AGO, false],
    ['takes one if the clock was only set forward', LONG_AGO, true, 1],
    ['takes one while any job marks it', { jobs: [''], areOfflineJobs: true }, true],
    [
      'takes none if it was emptied for a fault',
      { node: { offline: true, tags: ['maintd:repairready:05435cb3-1111-4222-9333-444455556666'] } },
      false,
    ],
    [
      'takes one on a starting master that has just seen its fencing',
      { ...seen('own-memory'), trigger: 'master-start' },
      true,
    ],
    ['takes one for ten minutes after that start', { ...seen('own-memory'), ...takenAgo(1) }, true],
    [
      'takes none for a later fencing',
      { ...seen('own-memory'), ...takenAgo(OFFLINE_LIMIT_WINDOW_MS) },
      false,
    ],
    ['takes none for other evidence', { ...seen('pacemaker'), ...takenAgo(1) }, false],
  ];
  for (const [title, changes, isTaken, setForwardMs] of cases) {
    it(title, () =>
      assert.deepEqual(listNodesCountedAgainstLimit(inputOf(changes, setForwardMs)), isTaken ? ['b'] : []),
    );
  }
});
