import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { ObservedNodeState } from '../../../src/core/node-state.ts';
import { decideOffline, type OfflineDecision, type OfflineInput } from '../../../src/core/offline.ts';
import { QUIET_INPUT } from './unchanged-input.ts';

function report(node: string, state: ObservedNodeState['state']): ObservedNodeState {
  return { node, state, reasons: [{ rule: 'online', text: `${node} is ${state}` }] };
}

const BASE: OfflineInput = {
  ...QUIET_INPUT,
  states: [report('a', 'member'), report('b', 'member'), report('c', 'fenced')],
  nowMs: 1_000_000,
  knownNodes: ['a', 'b', 'c'],
};

/** Returns the decision for one node, for example `offline`, `hold limit` or `nothing member`. */
function on(node: string, changes: Partial<OfflineInput>): string {
  const decision = decideOffline({ ...BASE, ...changes }).find((each) => each.node === node);
  return decision === undefined ? 'none' : short(decision);
}

function short(decision: OfflineDecision): string {
  switch (decision.kind) {
    case 'offline':
      return 'offline';
    case 'blocked':
      return `blocked ${decision.rule}`;
    case 'nothing':
      return `nothing ${decision.rule}`;
  }
}

describe('a fenced node', () => {
  it('is marked offline, with the evidence as the reason', () => {
    const decision = decideOffline(BASE).find(({ kind }) => kind === 'offline');
    assert.deepEqual(decision, { about: 'offline', node: 'c', kind: 'offline', text: 'c is fenced' });
  });

  const cases: readonly [string, Partial<OfflineInput>, string][] = [
    ['without quorum', { quorum: false }, 'blocked no-quorum'],
    ['that is the master', { master: 'c' }, 'blocked master'],
    ['while the master is unknown', { master: undefined }, 'blocked master'],
    ['that is already offline', { offlineInGaneti: ['c'] }, 'nothing already-offline'],
    ['with an unfinished job', { pendingJobs: ['c'] }, 'nothing job-pending'],
    ['that Ganeti does not know', { knownNodes: ['a', 'b'] }, 'blocked name'],
    ['with an offline limit of 0', { limit: { kind: 'count', count: 0 } }, 'blocked limit'],
    ['with two different states', { states: [report('c', 'fenced'), report('c', 'member')] }, 'blocked name'],
  ];
  for (const [what, changes, expected] of cases) {
    it(`${what}: ${expected}`, () => {
      assert.equal(on('c', changes), expected);
    });
  }

  it('with an empty name: blocked name', () => {
    assert.equal(on('', { states: [report('', 'fenced')], knownNodes: ['', 'a'] }), 'blocked name');
  });
});

it('blocks a node with the rule fencing while its fencing runs', () => {
  const reasons = [{ rule: 'fencing-under-way', text: 'c is gone' }] as const;
  for (const evidenceWanted of ['fenced', 'lost'] as const) {
    const states = [{ node: 'c', state: 'lost', reasons }] as const;
    const [decision] = decideOffline({ ...BASE, evidenceWanted, states });
    assert.equal(decision?.kind === 'blocked' && decision.rule, 'fencing');
  }
});

describe('a node that is not proven fenced', () => {
  const cases: readonly [ObservedNodeState['state'], Partial<OfflineInput>, string][] = [
    ['member', {}, 'nothing member'],
    ['member', { offlineInGaneti: ['c'] }, 'nothing member'],
    ['left', {}, 'nothing left'],
    ['unknown', {}, 'blocked unknown'],
    ['unknown', { evidenceWanted: 'lost' }, 'blocked unknown'],
    ['lost', {}, 'blocked evidence'],
    ['lost', { evidenceWanted: 'lost' }, 'offline'],
    ['lost', { evidenceWanted: 'lost', quorum: false }, 'blocked no-quorum'],
    ['lost', { offlineInGaneti: ['c'] }, 'nothing already-offline'],
    ['unknown', { offlineInGaneti: ['c'] }, 'nothing already-offline'],
  ];
  for (const [state, changes, expected] of cases) {
    it(`${state} with ${JSON.stringify(changes)}: ${expected}`, () => {
      assert.equal(on('c', { states: [report('c', state)], ...changes }), expected);
    });
  }
});

describe('the offline limit', () => {
  const five = ['a', 'b', 'c', 'd', 'e'];
  const dead = (...names: readonly string[]): ObservedNodeState[] =>
    names.map((name) => report(name, 'fenced'));

  it('allows two of five nodes and blocks the third, regardless of their order', () => {
    for (const states of [dead('e', 'c', 'd'), dead('c', 'd', 'e')]) {
      const decisions = decideOffline({ ...BASE, knownNodes: five, states });
      assert.deepEqual(
        decisions.map((decision) => `${decision.node} ${short(decision)}`),
        ['c offline', 'd offline', 'e blocked limit'],
      );
    }
  });

  it('counts nodes that are already offline and nodes with an unfinished job', () => {
    const recentOfflinings = [
      { node: 'c', atMs: BASE.nowMs - 60_000 },
      { node: 'd', atMs: BASE.nowMs - 1_000 },
    ];
    const state = { offlineInGaneti: ['c'], pendingJobs: ['d'], recentOfflinings };
    assert.equal(on('e', { knownNodes: five, states: dead('e'), ...state }), 'blocked limit');
  });

  it('does not block the retry for a node after its job failed', () => {
    const recentOfflinings = [{ node: 'c', atMs: BASE.nowMs - 60_000 }];
    assert.equal(on('c', { recentOfflinings }), 'offline');
  });

  it('counts a node with an unfinished job only once', () => {
    const recentOfflinings = [{ node: 'c', atMs: BASE.nowMs - 1_000 }];
    const decisions = decideOffline({
      ...BASE,
      knownNodes: five,
      states: dead('c', 'd', 'e'),
      pendingJobs: ['c'],
      recentOfflinings,
    });
    assert.deepEqual(decisions.map(short), ['nothing job-pending', 'offline', 'blocked limit']);
  });

  it('is explained with its size and the nodes that use the slots', () => {
    const blockedOne = decideOffline({
      ...BASE,
      knownNodes: five,
      limit: { kind: 'count', count: 1 },
      states: dead('d'),
      offlineInGaneti: ['c'],
      recentOfflinings: [{ node: 'c', atMs: BASE.nowMs - 1 }],
    });
    assert.match(blockedOne[0]?.text ?? '', /no more than 1 .* within 10 minutes \(c\)$/);
  });
});
