// The state of a node for repairs, from Ganeti's flags, Pacemaker and its answer on the network.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { isMemberAndNotShuttingDown } from '../../../../src/cluster/rules/members.ts';
import type { ClusterNode } from '../../../../src/cluster/rules/node.ts';
import type {
  NodeLivenessAnswer,
  NodeStateName,
  NodeStateReasonId,
} from '../../../../src/cluster/rules/node-state.ts';
import { UNHEALTHY_NODE_ATTRIBUTE } from '../../../../src/pacemaker/attributes.ts';
import type { RepairNodeState } from '../../../../src/repair/facts.ts';
import {
  findInstanceStartObstacle,
  isOfflineNodeProbeNeeded,
  toRepairNode,
} from '../../../../src/repair/rules/node-state.ts';
import { MAINTENANCE_TAG, SHUTDOWN_TAG } from '../../../../src/state/maintenance-tags.ts';
import { pacemakerNode, stateOf as withRules } from '../../cluster/rules/small-snapshot.ts';

const ONLINE = {
  name: 'h2.lab.test',
  group: 'uuid',
  offline: false,
  drained: false,
  vmCapable: true,
  tags: [],
};
const OFFLINE = { ...ONLINE, offline: true };
const DRAINED = { ...ONLINE, drained: true };

function observed(state: NodeStateName, rule: NodeStateReasonId): ClusterNode {
  return {
    ...withRules('h2.lab.test', `${state} ${rule}`),
    reasons: [{ rule, text: `Pacemaker reports: ${rule}` }],
  };
}

function answer(answers: NodeLivenessAnswer['answers']): NodeLivenessAnswer {
  return { node: 'h2.lab.test', answers, what: 'the network said something', atMs: 0 };
}

function stateOf(
  node: typeof ONLINE,
  state?: ClusterNode,
  answer?: NodeLivenessAnswer,
  needsFencingProof = false,
): RepairNodeState {
  return toRepairNode(node, { state, needsFencingProof, answer }).state;
}

describe('a node without the offline flag', () => {
  it('has the state of its flags if it is a member', () => {
    assert.equal(stateOf(ONLINE, observed('member', 'online')), 'online');
    assert.equal(stateOf(DRAINED, observed('member', 'online')), 'drained');
  });

  it('is unfit as a target if it cannot write, but not if only its daemon crashes', () => {
    const isSick = (part: string) => {
      const pacemaker = pacemakerNode('h2', { attributes: { [UNHEALTHY_NODE_ATTRIBUTE]: `1:${part}` } });
      const state = { ...observed('member', 'online'), pacemaker };
      return toRepairNode(ONLINE, { state, needsFencingProof: true, answer: undefined }).isSick;
    };
    assert.deepEqual(['/run', 'ganeti-maintd'].map(isSick), [true, undefined]);
  });

  it('has the state of its flags after a clean shutdown', () => {
    assert.equal(stateOf(ONLINE, observed('left', 'clean-stop')), 'online');
  });

  it('has the state of its flags if there is no Pacemaker', () => {
    assert.equal(stateOf(ONLINE), 'online');
    assert.equal(stateOf(DRAINED), 'drained');
  });

  for (const rule of [
    'no-cluster-state',
    'not-mapped',
    'ambiguous-name',
    'not-in-pacemaker',
    'not-a-cluster-node',
  ] as const) {
    it(`has the state of its flags if its state in Pacemaker is not known: ${rule}`, () => {
      assert.equal(stateOf(ONLINE, observed('unknown', rule)), 'online');
    });
  }

  for (const [state, rule] of [
    ['lost', 'gone-unfenced'],
    ['fenced', 'fencing-proven'],
    ['unknown', 'fencing-under-way'],
    ['unknown', 'membership-not-known'],
    ['unknown', 'fence-history-not-known'],
    ['unknown', 'fencing-not-observed'],
    ['unknown', 'gone-but-answers'],
    ['unknown', 'maintenance'],
  ] as const) {
    it(`is unknown if it has left without a clean shutdown, or may have: ${state}, ${rule}`, () => {
      const node = toRepairNode(ONLINE, {
        state: observed(state, rule),
        needsFencingProof: true,
        answer: undefined,
      });
      assert.equal(node.state, 'unknown');
      assert.equal(stateOf(DRAINED, observed(state, rule)), 'unknown');
    });
  }

  it('is unknown if it is a remote node to which no member is connected', () => {
    const pacemaker = pacemakerNode('h2', { type: 'remote', online: false });
    assert.equal(stateOf(ONLINE, { ...observed('unknown', 'remote-disconnected'), pacemaker }), 'unknown');
  });
});

describe('a node with the offline flag', () => {
  it('counts as offline after its fencing, and as running if it answers', () => {
    const fenced = observed('fenced', 'fencing-proven');
    for (const unresponsive of [undefined, answer(false), answer(undefined)]) {
      assert.equal(stateOf(OFFLINE, fenced, unresponsive), 'dead');
    }
    assert.equal(isOfflineNodeProbeNeeded(OFFLINE, fenced), true);
    assert.equal(stateOf(OFFLINE, fenced, answer(true)), 'offline-running');
  });

  it('counts as running if it is a member, although it does not answer', () => {
    assert.equal(stateOf(OFFLINE, observed('member', 'online'), answer(false)), 'offline-running');
    assert.equal(isOfflineNodeProbeNeeded(OFFLINE, observed('member', 'online')), false);
  });

  for (const state of [
    undefined,
    observed('left', 'clean-stop'),
    observed('lost', 'gone-unfenced'),
    observed('unknown', 'not-in-pacemaker'),
    observed('unknown', 'fencing-not-observed'),
  ]) {
    it(`depends on its answer over the network: ${state?.reasons[0]?.rule ?? 'no Pacemaker'}`, () => {
      assert.equal(isOfflineNodeProbeNeeded(OFFLINE, state), true);
      assert.equal(stateOf(OFFLINE, state, answer(false)), 'dead');
      assert.equal(stateOf(OFFLINE, state, answer(true)), 'offline-running');
      assert.equal(stateOf(OFFLINE, state, answer(undefined)), 'unknown');
      assert.equal(stateOf(OFFLINE, state), 'unknown');
    });
  }

  it('is unknown if it does not answer and Pacemaker has not confirmed its fencing', () => {
    for (const lost of [
      observed('lost', 'gone-unfenced'),
      observed('lost', 'fencing-under-way'),
      // Somebody may be working on the node, and it may only be isolated.
      observed('unknown', 'maintenance'),
      observed('unknown', 'gone-without-quorum'),
      observed('unknown', 'fenced-but-unclean'),
      observed('unknown', 'membership-not-known'),
      observed('left', 'clean-stop'),
      observed('unknown', 'fencing-not-observed'),
      observed('unknown', 'gone-but-answers'),
      observed('unknown', 'not-in-pacemaker'),
    ]) {
      const { state } = toRepairNode(OFFLINE, {
        state: lost,
        needsFencingProof: true,
        answer: answer(false),
      });
      assert.equal(state, 'unknown');
      assert.equal(stateOf(OFFLINE, lost, answer(true), true), 'offline-running');
    }
  });
});

it('without fencing, an offline node whose address answers without its certificate may be a node that hangs', () => {
  assert.equal(stateOf(OFFLINE, observed('lost', 'gone-unfenced'), answer('stranger')), 'offline-running');
});

describe('a silent node', () => {
  for (const [title, node, state, expected] of [
    ['is noted as fenced before it is offline', ONLINE, 'fenced fencing-proven', 'isFenced'],
    ['is no longer noted as fenced when it is offline', OFFLINE, 'fenced fencing-proven', ''],
    ['is retired if it is offline and has left cleanly', OFFLINE, 'left clean-stop', 'isRetired'],
    ['is not retired while it is online', ONLINE, 'left clean-stop', ''],
    ['is not retired if it was lost', OFFLINE, 'lost gone-unfenced', ''],
    ['is not retired if Pacemaker says nothing', OFFLINE, undefined, ''],
    ['is noted while it reboots', ONLINE, 'member online going-down', 'isGoingDown'],
  ] as const) {
    it(title, () => {
      const found = toRepairNode(node, {
        state: state && withRules('h2', state),
        needsFencingProof: true,
        answer: answer(false),
      });
      assert.equal(
        Object.entries(found)
          .flatMap(([name, value]) => (value === true ? [name] : []))
          .join(),
        expected,
      );
    });
  }
});

it('only a member that does not shut down stays', () => {
  const states = [
    'member online',
    'member online going-down',
    'member online shutting-down',
    'left clean-stop',
  ] as const;
  assert.deepEqual(
    [...states.map((state) => withRules('h2', state)), undefined].map(isMemberAndNotShuttingDown),
    [true, false, false, false, false],
  );
});

describe('an instance that is down', () => {
  const REBOOTED = { ...ONLINE, tags: [MAINTENANCE_TAG, SHUTDOWN_TAG] };
  for (const [title, node, isMember, isWatcherPaused, expected] of [
    ['may start on a member', ONLINE, true, false, undefined],
    ['waits while the watcher is paused', ONLINE, true, true, 'watcher-paused'],
    ['waits for a node that has left', ONLINE, false, false, 'not-member'],
    [
      'waits for the end of a maintenance',
      { ...ONLINE, tags: [MAINTENANCE_TAG] },
      true,
      false,
      'maintenance',
    ],
    [
      'waits while its node is drained for a reboot',
      { ...REBOOTED, drained: true },
      true,
      false,
      'maintenance',
    ],
    ['may start as soon as that node is back', REBOOTED, true, false, undefined],
  ] as const) {
    it(title, () => assert.equal(findInstanceStartObstacle(node, isMember, isWatcherPaused)?.kind, expected));
  }
});

it('a node without a Pacemaker name has the state of its flags, whatever else is known', () =>
  assert.equal(stateOf(ONLINE, withRules('h2', 'unknown not-mapped standby')), 'online'));

describe('a lost node counts as booting', () => {
  it('only while its fencing waits for a boot', () => {
    const event = { id: '', target: 'h2', action: 'off', status: 'pending', client: '', origin: '' } as const;
    const flags = (['boot', 'pause'] as const).map((heldFor) => {
      const state = { ...observed('lost', 'fencing-under-way'), fencings: [{ ...event, heldFor }] };
      return toRepairNode(ONLINE, { state, needsFencingProof: true, answer: undefined }).isBooting;
    });
    assert.deepEqual(flags, [true, undefined]);
  });
});
