import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { cooldownEnd, nextMassFailure } from '../../../src/core/limits.ts';
import type { ObservedNodeState } from '../../../src/core/node-state.ts';
import { decideOffline, isLimitReached, type OfflineInput } from '../../../src/core/offline.ts';
import type { Overrides, Pause } from '../../../src/core/overrides.ts';
import { QUIET_INPUT } from './unchanged-input.ts';

const NOW = Date.UTC(2026, 0, 1, 12);
const FIVE = ['a', 'b', 'c', 'd', 'e'];
const ONE = { kind: 'count', count: 1 } as const;

function dead(...nodes: readonly string[]): readonly ObservedNodeState[] {
  return nodes.map((node) => ({
    node,
    state: 'fenced',
    reasons: [{ rule: 'fencing-proven', text: `${node} is fenced` }],
  }));
}

const BASE: OfflineInput = {
  ...QUIET_INPUT,
  states: dead('c'),
  nowMs: NOW,
  knownNodes: FIVE,
};

/** Returns all decisions as text, for example `c offline, d blocked limit`. */
function decisions(changes: Partial<OfflineInput>): string {
  return decideOffline({ ...BASE, ...changes })
    .map((one) => `${one.node} ${one.kind}${one.kind === 'blocked' ? ` ${one.rule}` : ''}`)
    .join(', ');
}

function textOf(node: string, changes: Partial<OfflineInput>): string {
  const found = decideOffline({ ...BASE, ...changes }).find((one) => one.node === node);
  return found?.text ?? '';
}

function paused(...pauses: readonly Partial<Pause>[]): Overrides {
  const whole = { id: '1a2b3c', who: 'root@a', why: 'switch upgrade', untilMs: NOW + 1 };
  return { kind: 'known', pauses: pauses.map((each) => ({ ...whole, ...each })), releases: [] };
}

function released(untilMs: number, ...nodes: readonly string[]): Overrides {
  return { kind: 'known', pauses: [], releases: nodes.map((node) => ({ node, who: 'root@a', untilMs })) };
}

describe('a pause', () => {
  it('blocks every node that would be marked offline, and names its user, purpose and end', () => {
    assert.equal(
      decisions({ states: dead('c', 'd'), overrides: paused({}) }),
      'c blocked pause, d blocked pause',
    );
    assert.match(
      textOf('c', { overrides: paused({}) }),
      /^c is fenced; but paused: 1a2b3c by root@a until 2026-01-01 12:00 UTC: switch upgrade$/,
    );
  });

  it('ends at its end time', () => {
    assert.equal(decisions({ overrides: paused({ untilMs: NOW }) }), 'c offline');
  });

  it('blocks as long as one of several pauses is active, or if it has no end', () => {
    assert.equal(
      decisions({ overrides: paused({ untilMs: NOW - 1 }, { untilMs: NOW + 1 }) }),
      'c blocked pause',
    );
    assert.equal(decisions({ overrides: paused({ untilMs: undefined }) }), 'c blocked pause');
  });

  it('is assumed if the overrides are unknown', () => {
    assert.equal(
      decisions({ overrides: { kind: 'unknown', message: 'no answer' } }),
      'c blocked pause-unknown',
    );
  });

  it('has priority over an override of the offline limit', () => {
    const overrides: Overrides = {
      kind: 'known',
      pauses: [{ id: 'x', who: 'w', why: '', untilMs: undefined }],
      releases: [{ node: 'c', who: 'w', untilMs: NOW + 1 }],
    };
    assert.equal(decisions({ overrides }), 'c blocked pause');
  });

  it('is not the reason if the node is already offline or quorum is missing', () => {
    const overrides = paused({});
    assert.equal(decisions({ offlineInGaneti: ['c'], overrides }), 'c nothing');
    assert.equal(decisions({ quorum: false, overrides }), 'c blocked no-quorum');
  });
});

describe('an override of the offline limit for a node', () => {
  const massFailure = { states: dead('c', 'd', 'e'), limit: ONE };

  it('lets this blocked node be marked offline, which then uses the slot', () => {
    assert.equal(decisions(massFailure), 'c offline, d blocked limit, e blocked limit');
    assert.equal(
      decisions({ ...massFailure, overrides: released(NOW + 1, 'e') }),
      'c blocked limit, d blocked limit, e offline',
      'it takes the place',
    );
    assert.match(
      textOf('e', { ...massFailure, overrides: released(NOW + 1, 'e') }),
      /an administrator overrode the offline limit for it$/,
    );
  });

  it('works with a limit of 0, in a mass failure, and while another candidate is marked offline', () => {
    const overrides = released(NOW + 1, 'c');
    assert.equal(decisions({ limit: { kind: 'count', count: 0 }, overrides }), 'c offline');
    assert.equal(decisions({ massFailure: { kind: 'on' }, overrides }), 'c offline');
    assert.equal(decisions({ candidates: ['a', 'b', 'c'], beingMarked: ['b'], overrides }), 'c offline');
  });

  it('has no effect from its end time on', () => {
    assert.equal(
      decisions({ limit: { kind: 'count', count: 0 }, overrides: released(NOW, 'c') }),
      'c blocked limit',
    );
  });

  it('does not replace evidence or quorum, and does not apply to the master', () => {
    const overrides = released(NOW + 1, 'c');
    const lost: readonly ObservedNodeState[] = [{ node: 'c', state: 'lost', reasons: [] }];
    assert.equal(decisions({ states: lost, overrides }), 'c blocked evidence');
    assert.equal(decisions({ quorum: false, overrides }), 'c blocked no-quorum');
    assert.equal(decisions({ master: 'c', overrides }), 'c blocked master');
  });
});

describe('the cooldown after a mass failure', () => {
  it('blocks a node that fails meanwhile, although a slot is free, and names its end', () => {
    const massFailure = { kind: 'over', atMs: NOW - 599_999 } as const;
    assert.equal(decisions({ massFailure }), 'c blocked cooldown');
    assert.match(textOf('c', { massFailure }), /before 12:00:00 UTC$/);
    assert.equal(decisions({ massFailure: { kind: 'over', atMs: NOW - 600_000 } }), 'c offline');
  });

  it('does not start during the mass failure, and a slot that becomes free is not used', () => {
    const massFailure = { kind: 'on' } as const;
    const state = { massFailure, limit: ONE, states: dead('d', 'e') };
    assert.equal(decisions(state), 'd blocked cooldown, e blocked limit');
    assert.match(textOf('d', state), /until all failed nodes have a slot, and 600 s after that$/);
  });

  it('does not block a retry for a node that already has a slot', () => {
    assert.equal(
      decisions({ massFailure: { kind: 'on' }, limit: ONE, states: dead('c', 'd'), retries: ['d'] }),
      'c blocked limit, d offline',
    );
  });

  it('of 0 seconds blocks nothing', () => {
    assert.equal(decisions({ massFailure: { kind: 'on' }, cooldownMs: 0 }), 'c offline');
  });

  it('does not last longer if the clock was set back by a day', () => {
    assert.equal(cooldownEnd({ kind: 'over', atMs: NOW + 86_400_000 }, 600_000, NOW), undefined);
    assert.equal(cooldownEnd({ kind: 'over', atMs: NOW + 60_000 }, 600_000, NOW), NOW + 660_000);
  });
});

describe('a mass failure', () => {
  const state = { ...BASE, limit: ONE, states: dead('c', 'd') };
  const after = (changes: Partial<OfflineInput>): string => {
    const input = { ...state, ...changes };
    return nextMassFailure(input.massFailure, decideOffline(input), isLimitReached(input), NOW).kind;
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
    assert.equal(after({ massFailure, states: dead('d') }), 'over');
    assert.equal(after({ massFailure, states: [] }), 'over');
  });

  it('is not over because of a pause or missing quorum', () => {
    const massFailure = { kind: 'on' } as const;
    assert.equal(after({ massFailure, overrides: paused({}) }), 'on');
    assert.equal(after({ massFailure, quorum: false }), 'on');
  });

  it('keeps the time at which it was over', () => {
    const over = { kind: 'over', atMs: NOW - 5 } as const;
    assert.deepEqual(nextMassFailure(over, [], false, NOW), over);
  });
});

describe('master candidates', () => {
  const candidates = ['a', 'b', 'c', 'd'];
  const wide = { limit: { kind: 'count', count: 4 }, candidates } as const;

  it('are marked offline together only if a majority of candidates remains', () => {
    assert.equal(decisions({ ...wide, candidates: FIVE, states: dead('c', 'd') }), 'c offline, d offline');
    assert.equal(decisions({ ...wide, states: dead('c', 'd') }), 'c offline, d blocked candidates');
  });

  it('wait until the job for another candidate has ended, with or without success', () => {
    const states = dead('c', 'd');
    const running = { pendingJobs: ['c'], beingMarked: ['c'] };
    assert.equal(decisions({ ...wide, states, ...running }), 'c nothing, d blocked candidates');
    assert.match(
      textOf('d', { ...wide, states, ...running }),
      /it is marked offline after the job for c has ended$/,
    );
    assert.equal(decisions({ ...wide, states, pendingJobs: ['c'] }), 'c nothing, d offline');
    const done = { offlineInGaneti: ['c'], candidates: ['a', 'b', 'd'] };
    assert.equal(decisions({ ...wide, states, ...done }), 'c nothing, d offline');
  });

  it('are marked offline even if only one candidate or none remains', () => {
    assert.equal(decisions({ candidates: ['a', 'c'] }), 'c offline');
    assert.equal(decisions({ candidates: ['c'], master: 'a' }), 'c offline');
  });

  it('do not wait for other nodes, and other nodes do not wait for them', () => {
    const states = dead('c', 'e');
    assert.equal(decisions({ ...wide, states, candidates: ['a', 'c'] }), 'c offline, e offline');
  });
});
