// Tests when a node counts as healthy, and when its time starts again.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  findNodeHealthySinceMs,
  isNodeHealthyMember,
  type NodeHealthySinceTimes,
  updateNodeHealthySinceTimes,
} from '../../../../src/cluster/rules/members.ts';
import { type StateText, stateOf } from './small-snapshot.ts';

describe('the health of a node', () => {
  const cases: readonly [string, StateText, boolean][] = [
    ['healthy member', 'member online', true],
    ['clean shutdown of Pacemaker and Corosync', 'left clean-stop', false],
    ['standby', 'member online standby', false],
    ['Pacemaker stopped, Corosync running', 'member online pending', false],
    ['joining in standby', 'member online pending standby', false],
    ['Corosync running, Pacemaker never started', 'member corosync-member', false],
    ['shutting down', 'member online shutting-down', false],
    ['node in maintenance', 'member online maintenance', false],
    ['standby in maintenance', 'member online standby maintenance', false],
    ['clean shutdown in maintenance', 'left clean-stop maintenance', false],
    ['about to be fenced', 'member online standby unclean-online', false],
    ['fenced', 'fenced fencing-proven', false],
    ['fenced in standby', 'fenced fencing-proven standby', false],
    ['lost', 'lost gone-unfenced', false],
    ['unknown', 'unknown no-cluster-state', false],
  ];
  for (const [title, state, isExpectedHealthy] of cases) {
    it(`${title}: ${isExpectedHealthy ? 'healthy' : 'not healthy'}`, () => {
      assert.equal(isNodeHealthyMember(stateOf('c', state)), isExpectedHealthy);
    });
  }

  it('a member without any reason in its state does not count as healthy', () => {
    assert.equal(isNodeHealthyMember({ ...stateOf('c', 'member online'), pacemaker: undefined }), false);
  });
});

const HEALTHY = ['a'];

function observe(previous: NodeHealthySinceTimes | undefined, atMs: number, ring = 8): NodeHealthySinceTimes {
  return updateNodeHealthySinceTimes(previous, HEALTHY, ring, atMs);
}

it('an unchanged condition counts from the first observation', () => {
  const last = observe(observe(observe(undefined, 1_000), 21_000), 41_000);
  assert.equal(findNodeHealthySinceMs(last, 'a'), 1_000);
  assert.equal(findNodeHealthySinceMs(last, 'b'), undefined);
});

const breaks: readonly [string, (first: NodeHealthySinceTimes) => NodeHealthySinceTimes][] = [
  ['a node joined or left', (first) => observe(first, 21_000, 12)],
  [
    'the ring number was unknown in between',
    (first) => observe(updateNodeHealthySinceTimes(first, HEALTHY, undefined, 11_000), 21_000),
  ],
  ['the cluster was not observed for more than three minutes', (first) => observe(first, 201_001)],
  ['the clock was set back', (first) => observe(observe(first, 500), 1_500)],
  [
    'the node was not healthy in between',
    (first) => observe(updateNodeHealthySinceTimes(first, [], 8, 11_000), 21_000),
  ],
];
for (const [title, observeAgain] of breaks) {
  it(`the time of a condition starts again if ${title}`, () => {
    const last = observeAgain(observe(undefined, 1_000));
    assert.notEqual(findNodeHealthySinceMs(last, 'a'), 1_000);
    assert.ok((findNodeHealthySinceMs(last, 'a') ?? Number.POSITIVE_INFINITY) <= last.atMs);
  });
}
