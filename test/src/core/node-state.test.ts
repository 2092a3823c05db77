import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { addObservation, type Observations } from '../../../src/core/fencing-proof.ts';
import { mapNames } from '../../../src/core/names.ts';
import {
  type ClusterFacts,
  determineNodeState,
  determineNodeStates,
  type NodeFacts,
  type ObservedNodeState,
} from '../../../src/core/node-state.ts';
import type { ClusterState } from '../../../src/pacemaker/crm-mon.ts';
import { parseNodeList } from '../../../src/pacemaker/membership.ts';
import { capture, recordedState } from '../pacemaker/fixtures.ts';
import { goneNode, HEALTHY_CLUSTER } from './gone.ts';

const GANETI = ['h1.lab.test', 'h2.lab.test', 'h3.lab.test'];
const RING_BEFORE = 9;
const RING_AFTER = 13;

interface Scene {
  readonly state: ClusterState;
  /** Members in Corosync. Default: the nodes that are online in crm_mon. */
  readonly members?: readonly string[];
  /** What this host observed before. Default: see `watchedBefore`. */
  readonly before?: Observations;
  readonly notifiedFenced?: readonly string[];
  readonly simulatedUnproven?: boolean;
}

/** Determines the node states from a recorded state of the cluster, as a host that also observed it before. */
function judged(scene: Scene): readonly ObservedNodeState[] {
  const { state, notifiedFenced = [], simulatedUnproven = false } = scene;
  const corosyncMembers = scene.members ?? state.nodes.filter(({ online }) => online).map(({ name }) => name);
  const nowMs = Math.max(Date.parse('2026-11-21T02:00:00Z'), ...times(state)) + 5_000;
  const snapshot = { ...state, ring: RING_AFTER, corosyncMembers, notifiedFenced };
  const before = scene.before ?? watchedBefore(state, nowMs);
  return determineNodeStates({
    ganetiNodes: GANETI,
    names: mapNames(state.nodes, GANETI).byGaneti,
    cluster: { kind: 'ok', state },
    corosyncMembers,
    observations: addObservation(before, snapshot, nowMs),
    notifiedFenced,
    simulatedUnproven,
  });
}

function times(state: ClusterState): readonly number[] {
  return state.fenceEvents.map(({ completedMs = 0 }) => completedMs);
}

/** Two minutes of observations in which all nodes are members. The newest successful fencing is not in them yet. */
function watchedBefore(state: ClusterState, nowMs: number): Observations {
  const newest = state.fenceEvents.find(({ status }) => status === 'success');
  const healthy = {
    nodes: state.nodes.map(({ name }) => ({ name, online: true, pending: false })),
    fenceEvents: state.fenceEvents.filter((event) => event !== newest),
    fenceHistoryKnown: true,
    ring: RING_BEFORE,
  };
  return addObservation(addObservation(undefined, healthy, nowMs - 120_000), healthy, nowMs - 10_000);
}

/** Like `watchedBefore`, but the host already knows all fencing events. So none of them proves anything new. */
function watchedSince(state: ClusterState): Observations {
  const nowMs = Math.max(Date.parse('2026-11-21T02:00:00Z'), ...times(state)) + 5_000;
  const healthy = {
    nodes: state.nodes.map(({ name }) => ({ name, online: true, pending: false })),
    fenceEvents: state.fenceEvents,
    fenceHistoryKnown: true,
    ring: RING_BEFORE,
  };
  return addObservation(addObservation(undefined, healthy, nowMs - 120_000), healthy, nowMs - 10_000);
}

function ofH3(states: readonly ObservedNodeState[]): readonly [string, string | undefined] {
  const state = states.find(({ node }) => node === 'h3.lab.test');
  return [state?.state ?? 'none', state?.reasons[0]?.rule];
}

describe('the node state from recorded output of a real cluster', () => {
  it('fenced: the node failed, and its fencing succeeded', async () => {
    assert.deepEqual(ofH3(judged({ state: await recordedState('fenced') })), ['fenced', 'fencing-proven']);
  });

  it('fenced: an administrator confirmed the fencing', async () => {
    const state = await recordedState('confirmed-by-hand');
    assert.deepEqual(ofH3(judged({ state })), ['fenced', 'fencing-proven']);
  });

  it('left: clean shutdown, with older fencing events in the history', async () => {
    const state = await recordedState('clean-shutdown');
    const before = watchedSince(state);
    assert.deepEqual(ofH3(judged({ state, before })), ['left', 'clean-stop']);
  });

  it('lost: the fencing still runs, although an older one succeeded', async () => {
    const state = await recordedState('fencing-pending');
    const states = judged({ state, before: watchedSince(state) });
    assert.deepEqual(ofH3(states), ['lost', 'fencing-under-way']);
    assert.match(states[2]?.reasons[0]?.text ?? '', /its fencing \(off\) is under way/);
  });

  it('lost: the fencing fails', async () => {
    const state = await recordedState('fencing-failed');
    const states = judged({ state, before: watchedSince(state) });
    assert.deepEqual(ofH3(states), ['lost', 'gone-unfenced']);
    assert.match(states[2]?.reasons[0]?.text ?? '', /its fencing \(off\) has failed and is tried again/);
  });

  it('lost: fencing is disabled', async () => {
    const states = judged({ state: await recordedState('lost-no-fencing') });
    assert.deepEqual(ofH3(states), ['lost', 'gone-unfenced']);
    assert.match(states[2]?.reasons[0]?.text ?? '', /fencing is off/);
  });

  it('unknown: the node is gone, and this partition has no quorum', async () => {
    const state = await recordedState('no-quorum');
    const states = judged({ state, before: watchedSince(state) });
    assert.deepEqual(
      states.map(({ state }) => state),
      ['unknown', 'member', 'unknown'],
    );
    assert.deepEqual(ofH3(states)[1], 'gone-without-quorum');
  });

  for (const [name, rule] of [
    ['healthy', 'online'],
    ['standby', 'online'],
    ['maintenance', 'online'],
    ['rebooted', 'online'],
    ['pacemaker-stopped', 'online'],
    ['pacemaker-killed', 'online'],
  ] as const) {
    it(`member: ${name}`, async () => {
      assert.deepEqual(ofH3(judged({ state: await recordedState(name) })), ['member', rule]);
    });
  }

  it('member: a fenced node boots, with Corosync up and Pacemaker not yet', async () => {
    const state = await recordedState('joining');
    const members = parseNodeList(capture('crm_node/joining.txt')) ?? [];
    assert.deepEqual(ofH3(judged({ state, members })), ['member', 'corosync-member']);
  });

  it('member: standby, maintenance and unclean are named as further reasons', async () => {
    for (const [name, text] of [
      ['standby', 'h3 is in standby'],
      ['maintenance', 'h3 is in maintenance mode'],
      ['pacemaker-killed', 'h3 is unclean: Pacemaker wants to fence it'],
    ] as const) {
      const reasons = judged({ state: await recordedState(name) })[2]?.reasons.map((reason) => reason.text);
      assert.ok(reasons?.includes(text), `${name}: ${reasons?.join('; ')}`);
    }
  });

  it('unknown: the history shows a fencing, but this host has no earlier observations', async () => {
    const state = await recordedState('fenced');
    const nowMs = Math.max(...times(state)) + 5_000;
    const fresh = addObservation(
      undefined,
      { ...state, ring: RING_AFTER, corosyncMembers: ['h1', 'h2'] },
      nowMs,
    );
    assert.deepEqual(ofH3(judged({ state, before: fresh })), ['unknown', 'fencing-not-observed']);
  });

  it('fenced: this host has no earlier observations, but a notification confirms the fencing', async () => {
    const state = await recordedState('fenced');
    const nowMs = Math.max(...times(state)) + 5_000;
    const fresh = addObservation(
      undefined,
      { ...state, ring: RING_AFTER, corosyncMembers: ['h1', 'h2'] },
      nowMs,
    );
    const states = judged({ state, before: fresh, notifiedFenced: ['h3'] });
    assert.deepEqual(ofH3(states), ['fenced', 'fencing-proven']);
  });

  it('lost: a simulation hides the proof of the fencing, and the reason says so', async () => {
    const states = judged({ state: await recordedState('fenced'), simulatedUnproven: true });
    assert.deepEqual(ofH3(states), ['lost', 'simulated-unproven']);
    assert.match(states[2]?.reasons[0]?.text ?? '', /^SIMULATED/);
  });

  it('unknown: all nodes, because Pacemaker does not answer', () => {
    const states = determineNodeStates({
      ganetiNodes: GANETI,
      names: mapNames([], GANETI).byGaneti,
      cluster: { kind: 'unavailable', message: 'crm_mon: exit code 102' },
      corosyncMembers: undefined,
      observations: undefined,
      notifiedFenced: ['h3'],
      simulatedUnproven: false,
    });
    assert.deepEqual(
      states.map(({ state, reasons }) => [state, reasons[0]?.rule]),
      GANETI.map(() => ['unknown', 'no-cluster-state']),
    );
  });
});

const SEEN = goneNode('x');
const FACTS: NodeFacts = {
  node: 'x.example.com',
  mapping: { kind: 'mapped', pacemaker: 'x', how: 'short' },
  seen: SEEN,
  corosyncMember: false,
  fencing: { kind: 'none' },
  openFencing: undefined,
  notifiedFenced: false,
  simulatedUnproven: false,
};
const CLUSTER: ClusterFacts = HEALTHY_CLUSTER;
const PROOF: NodeFacts['fencing'] = { kind: 'proof', events: [], text: 'x was fenced' };

describe('the node state if facts are missing or contradict each other', () => {
  const cases: readonly [string, Partial<NodeFacts>, Partial<typeof CLUSTER>, string, string][] = [
    [
      'proven fencing, but still unclean',
      { fencing: PROOF, seen: { ...SEEN, unclean: true } },
      {},
      'unknown',
      'fenced-but-unclean',
    ],
    [
      'proven fencing, but expected up',
      { fencing: PROOF, seen: { ...SEEN, expectedUp: true } },
      {},
      'unknown',
      'fenced-but-unclean',
    ],
    [
      'proven fencing, but the members in Corosync are unknown',
      { fencing: PROOF, corosyncMember: undefined },
      {},
      'unknown',
      'membership-not-known',
    ],
    [
      'proven fencing, but a member in Corosync',
      { fencing: PROOF, corosyncMember: true },
      {},
      'member',
      'corosync-member',
    ],
    [
      'proven fencing, but joining',
      { fencing: PROOF, seen: { ...SEEN, pending: true } },
      {},
      'member',
      'pending',
    ],
    [
      'a notification, but no fencing event',
      { notifiedFenced: true },
      {},
      'unknown',
      'notified-without-event',
    ],
    [
      'a notification, but only a failed fencing',
      { notifiedFenced: true, openFencing: { kind: 'failing', text: 'its fencing (off) failed' } },
      {},
      'unknown',
      'notified-without-event',
    ],
    [
      'offline, and the fencing history is unknown',
      {},
      { fenceHistoryKnown: false },
      'unknown',
      'fence-history-not-known',
    ],
    ['no Pacemaker name found', { mapping: { kind: 'none', text: 'nobody' } }, {}, 'unknown', 'not-mapped'],
    [
      'an ambiguous Pacemaker name',
      { mapping: { kind: 'ambiguous', text: 'two' } },
      {},
      'unknown',
      'ambiguous-name',
    ],
    ['not listed by Pacemaker', { seen: undefined, fencing: PROOF }, {}, 'unknown', 'not-in-pacemaker'],
    [
      'a guest node',
      { seen: { ...SEEN, type: 'guest' }, fencing: PROOF },
      {},
      'unknown',
      'not-a-cluster-node',
    ],
    [
      'fenced in maintenance',
      { fencing: PROOF, seen: { ...SEEN, maintenance: true } },
      {},
      'fenced',
      'fencing-proven',
    ],
    [
      'gone while the cluster is in maintenance mode',
      { seen: { ...SEEN, unclean: true } },
      { maintenanceMode: true },
      'unknown',
      'maintenance',
    ],
    [
      'gone while the node was in maintenance',
      { seen: { ...SEEN, unclean: true, maintenance: true } },
      { stonithEnabled: false },
      'unknown',
      'maintenance',
    ],
    [
      'proven fencing hidden by a simulation, without quorum',
      { fencing: PROOF, simulatedUnproven: true },
      { quorum: false },
      'unknown',
      'simulated-unproven',
    ],
  ];
  for (const [what, facts, cluster, state, rule] of cases) {
    it(`${what}: ${state}`, () => {
      const found = determineNodeState({ ...FACTS, ...facts }, { ...CLUSTER, ...cluster });
      assert.deepEqual([found.state, found.reasons[0]?.rule], [state, rule]);
      assert.ok(found.reasons.every(({ text }) => text !== ''));
    });
  }
});
