// When a node counts as dead, what observe-only then allows, and how many more nodes the quorum can lose.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  describeProofOfPowerOff,
  hasRebootedWithoutGuests,
  isDead,
} from '../../../../src/cluster/rules/dead.ts';
import {
  countTolerableFailures,
  keepsQuorumWithout,
  listNodesUnderMaintenance,
} from '../../../../src/cluster/rules/quorum.ts';
import type { QuorumVotes } from '../../../../src/pacemaker/quorum.ts';
import { findOperatingMode, OBSERVE_ONLY_TAG } from '../../../../src/permissions/rules/observe-only.ts';
import { MAINTENANCE_TAG } from '../../../../src/state/maintenance-tags.ts';
import { clusterOf, pacemakerNode, snapshotOf, stateOf } from './small-snapshot.ts';

describe('a silent node', () => {
  const OFFLINE = { isOffline: true };
  const NO_FENCING = { isOffline: true, needsFencingProof: false };
  const PROVEN = { ...OFFLINE, isOfflineSinceProof: true };
  for (const [title, state, given, expected] of [
    ['is dead after its fencing', 'fenced fencing-proven', {}, true],
    ['is not dead after a power cycle, because it has been on since', 'fenced power-cycled', OFFLINE, false],
    ['is not dead because it is offline', 'lost gone-unfenced', OFFLINE, false],
    [
      'is dead if it has been offline since an old fencing',
      'unknown standby fencing-not-observed',
      PROVEN,
      true,
    ],
    ['is not dead if somebody has changed it since', 'unknown fencing-not-observed', OFFLINE, false],
    [
      'is not dead if it is online again',
      'unknown fencing-not-observed',
      { isOfflineSinceProof: true },
      false,
    ],
    ['is not dead if it has rejoined and left since', 'left clean-stop', PROVEN, false],
    ['is not dead if Pacemaker says nothing', undefined, PROVEN, false],
    ['is dead without fencing if it is offline', undefined, NO_FENCING, true],
    ['is not dead without fencing while it is a member', 'member online', NO_FENCING, false],
  ] as const) {
    it(title, () => {
      const node = {
        state: state && stateOf('b', state),
        isOffline: false,
        needsFencingProof: true,
        ...given,
      };
      assert.equal(isDead(node), expected);
    });
  }
});

it('only a new boot ID without a guest shows that a power cycle has ended the guests', () => {
  const empty = { kind: 'ok', value: { bootId: 'new', guests: [] } } as const;
  assert.equal(hasRebootedWithoutGuests('old', empty), true);
  assert.equal(hasRebootedWithoutGuests('new', empty), false);
  assert.equal(hasRebootedWithoutGuests(undefined, empty), false);
  assert.equal(
    hasRebootedWithoutGuests('old', { ...empty, value: { bootId: 'new', guests: ['web'] } }),
    false,
  );
  assert.equal(hasRebootedWithoutGuests('old', { kind: 'failed', message: 'timed out' }), false);
});

const STATES = [
  stateOf('a', 'member online'),
  stateOf('b', 'fenced fencing-proven'),
  stateOf('c', 'lost online'),
];
const ARMED = { clusterTags: [] };
const OBSERVING = { clusterTags: [OBSERVE_ONLY_TAG] };

it('the mode follows from the tag, and otherwise from what Pacemaker says about fencing', () => {
  const modes = [{}, { stonithEnabled: false }, 'silent' as const].map((given) =>
    findOperatingMode({ ssconf: ARMED, cluster: clusterOf(STATES, given) }),
  );
  assert.deepEqual(modes, ['armed', 'no-fencing', 'armed']);
  assert.equal(findOperatingMode({ ssconf: OBSERVING, cluster: clusterOf(STATES) }), 'observe');
});

describe('the quorum', () => {
  const cluster = clusterOf(STATES);
  const votesOf = (total: number, needed: number, ...votes: readonly number[]): QuorumVotes => {
    return {
      total,
      needed,
      byNode: new Map(votes.map((own, index) => ['abc'.charAt(index), own])),
    };
  };

  it('does not depend on a node that Pacemaker does not know', () => {
    const withUnknownNode = {
      ...cluster,
      states: [...cluster.states, stateOf('x', 'unknown not-in-pacemaker')],
    };

    assert.equal(keepsQuorumWithout(votesOf(3, 2, 1, 1, 1), withUnknownNode, ['b', 'x']), true);
  });

  it('of three nodes survives the loss of one, but not of two', () => {
    const keeps = (...off: string[]) => keepsQuorumWithout(votesOf(3, 2, 1, 1, 1), cluster, off);
    assert.deepEqual([keeps('b'), keeps('b', 'c')], [true, false]);
  });

  for (const [title, votes, off, expected] of [
    ['tolerates one failure among three nodes', { kind: 'ok', value: votesOf(3, 2, 1, 1, 1) }, [], 1],
    ['tolerates none if one of them may be off', { kind: 'ok', value: votesOf(3, 2, 1, 1, 1) }, ['b'], 0],
    ['does not count a node twice that is off already', { kind: 'ok', value: votesOf(3, 2, 1, 1) }, ['c'], 1],
    [
      'expects the node with the most votes to fail first',
      { kind: 'ok', value: votesOf(5, 3, 1, 3, 1) },
      [],
      0,
    ],
    ['needs one node beside a quorum device', { kind: 'ok', value: votesOf(6, 3, 1, 1, 1) }, [], 2],
    ['needs one node that is not switched off', { kind: 'ok', value: votesOf(6, 3, 1, 1, 1) }, ['b'], 1],
    ['is not known without the votes', { kind: 'unknown', message: '' }, [], null],
  ] as const) {
    it(title, () => assert.equal(countTolerableFailures(votes, cluster, off), expected));
  }

  it('is not known without Pacemaker', () =>
    assert.equal(
      countTolerableFailures({ kind: 'ok', value: votesOf(3, 2, 1, 1, 1) }, clusterOf(STATES, 'silent'), []),
      null,
    ));

  it('counts a node in maintenance as off, and without the tags a node in standby', () => {
    const nodes = [pacemakerNode('a'), pacemakerNode('c', { standby: true })];
    const { ganeti } = snapshotOf({ node: { tags: [MAINTENANCE_TAG] } });
    assert.deepEqual(listNodesUnderMaintenance({ ganeti, cluster: clusterOf(STATES, { nodes }) }), ['b']);
    assert.deepEqual(
      listNodesUnderMaintenance({ ganeti: undefined, cluster: clusterOf(STATES, { nodes }) }),
      ['c'],
    );
    assert.deepEqual(
      listNodesUnderMaintenance({ ganeti: undefined, cluster: clusterOf(STATES, 'silent') }),
      [],
    );
  });
});

describe('the proof that a node is off', () => {
  for (const [title, reason, expected] of [
    ['names a fencing', 'fencing-proven', /^was fenced$/],
    ['names an administrator', 'confirmed-off', /confirmed/],
    ['names a power cycle', 'power-cycled', /power cycle/],
  ] as const) {
    it(title, () => assert.match(describeProofOfPowerOff(stateOf('b', `fenced ${reason}`)), expected));
  }
});
