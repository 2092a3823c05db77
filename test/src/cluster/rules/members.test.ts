// Tests when a node counts as healthy or as departed, and when its time starts again.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  type ConditionRecord,
  conditionSinceMs,
  findDeparture,
  isHealthy,
  type NodeCondition,
  updateConditions,
} from '../../../../src/cluster/rules/members.ts';
import { type StateText, stateOf } from './small-snapshot.ts';

describe('the departure of a node', () => {
  const cases: readonly [string, StateText, string, boolean][] = [
    ['healthy member', 'member online', 'none', true],
    ['clean shutdown of Pacemaker and Corosync', 'left clean-stop', 'left', false],
    ['standby', 'member online standby', 'standby', false],
    ['Pacemaker stopped, Corosync running', 'member online pending', 'stopped', false],
    ['joining in standby', 'member online pending standby', 'stopped', false],
    ['Corosync running, Pacemaker never started', 'member corosync-member', 'none', false],
    ['shutting down', 'member online shutting-down', 'none', false],
    ['node in maintenance', 'member online maintenance', 'none', false],
    ['standby in maintenance', 'member online standby maintenance', 'none', false],
    ['clean shutdown in maintenance', 'left clean-stop maintenance', 'none', false],
    ['about to be fenced', 'member online standby unclean-online', 'none', false],
    ['fenced', 'fenced fencing-proven', 'none', false],
    ['fenced in standby', 'fenced fencing-proven standby', 'none', false],
    ['lost', 'lost gone-unfenced', 'none', false],
    ['unknown', 'unknown no-cluster-state', 'none', false],
  ];
  for (const [title, state, kind, isExpectedHealthy] of cases) {
    it(`${title}: ${kind === 'none' ? 'no departure' : kind}`, () => {
      assert.equal(findDeparture(stateOf('c', state), false).kind, kind);
      assert.equal(isHealthy(stateOf('c', state)), isExpectedHealthy);
    });
  }

  it('no node counts as departed while the cluster is in maintenance mode', () => {
    for (const [, state] of cases) assert.equal(findDeparture(stateOf('c', state), true).kind, 'none');
  });

  it('a member without any reason in its state does not count as healthy', () => {
    assert.equal(isHealthy({ ...stateOf('c', 'member online'), pacemaker: undefined }), false);
  });
});

const HEALTHY: ReadonlyMap<string, NodeCondition> = new Map([['a', 'healthy']]);

function observe(previous: ConditionRecord | undefined, atMs: number, ring = 8): ConditionRecord {
  return updateConditions(previous, HEALTHY, ring, atMs);
}

it('an unchanged condition counts from the first observation', () => {
  const last = observe(observe(observe(undefined, 1_000), 21_000), 41_000);
  assert.equal(conditionSinceMs(last, 'a', 'healthy'), 1_000);
  assert.equal(conditionSinceMs(last, 'a', 'stopped'), undefined);
  assert.equal(conditionSinceMs(last, 'b', 'healthy'), undefined);
});

const breaks: readonly [string, (first: ConditionRecord) => ConditionRecord][] = [
  ['a node joined or left', (first) => observe(first, 21_000, 12)],
  [
    'the ring number was unknown in between',
    (first) => observe(updateConditions(first, HEALTHY, undefined, 11_000), 21_000),
  ],
  ['the cluster was not observed for more than three minutes', (first) => observe(first, 201_001)],
  ['the clock was set back', (first) => observe(observe(first, 500), 1_500)],
  [
    'the node was not healthy in between',
    (first) => observe(updateConditions(first, new Map(), 8, 11_000), 21_000),
  ],
];
for (const [title, observeAgain] of breaks) {
  it(`the time of a condition starts again if ${title}`, () => {
    const last = observeAgain(observe(undefined, 1_000));
    assert.notEqual(conditionSinceMs(last, 'a', 'healthy'), 1_000);
    assert.ok((conditionSinceMs(last, 'a', 'healthy') ?? Number.POSITIVE_INFINITY) <= last.atMs);
  });
}
