import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { collectEvidence } from '../../../src/core/evidence.ts';
import { addObservation } from '../../../src/core/fencing-proof.ts';
import { mapNames } from '../../../src/core/names.ts';
import {
  applyNetworkAnswers,
  type ClusterFacts,
  determineNodeState,
  determineNodeStates,
  type NodeFacts,
  type NodeStateInput,
  type ObservedNodeState,
} from '../../../src/core/node-state.ts';
import { parseNodeList } from '../../../src/pacemaker/membership.ts';
import { capture, recordedState } from '../pacemaker/fixtures.ts';
import { goneNode, HEALTHY_CLUSTER } from './gone.ts';

const GANETI = ['h1.lab.test', 'h2.lab.test', 'h3.lab.test'];
const RING_BEFORE = 9;
const RING_AFTER = 13;

interface Scene {
  /** Members in Corosync. Default: the nodes that are online in crm_mon. */
  readonly members?: readonly string[];
  /** The newest successful fencing is new, or known for two minutes, or was there at the first observation. */
  readonly fencing?: 'new' | 'old' | 'unobserved';
  readonly notifiedFenced?: readonly string[];
  readonly simulatedUnproven?: boolean;
}

/** Determines the node states from a recorded state of the cluster. */
async function statesIn(recording: string, scene: Scene = {}): Promise<readonly ObservedNodeState[]> {
  const state = await recordedState(recording);
  const { fencing = 'new', notifiedFenced = [], simulatedUnproven = false } = scene;
  const corosyncMembers = scene.members ?? state.nodes.filter(({ online }) => online).map(({ name }) => name);
  const times = state.fenceEvents.map(({ completedMs = 0 }) => completedMs);
  const nowMs = Math.max(Date.parse('2026-11-21T02:00:00Z'), ...times) + 5_000;
  const snapshot = { ...state, ring: RING_AFTER, corosyncMembers };
  const newest = state.fenceEvents.find(({ status }) => status === 'success');
  const healthy = {
    nodes: state.nodes.map(({ name }) => ({ name, online: true, pending: false })),
    fenceEvents: state.fenceEvents.filter((event) => fencing === 'old' || event !== newest),
    fenceHistoryKnown: true,
    ring: RING_BEFORE,
  };
  const before =
    fencing === 'unobserved'
      ? addObservation(undefined, snapshot, nowMs)
      : addObservation(addObservation(undefined, healthy, nowMs - 120_000), healthy, nowMs - 10_000);
  return determineNodeStates({
    ganetiNodes: GANETI,
    names: mapNames(state.nodes, GANETI).byGaneti,
    cluster: { kind: 'ok', state },
    corosyncMembers,
    observations: addObservation(before, { ...snapshot, notifiedFenced }, nowMs),
    notifiedFenced,
    simulatedUnproven,
  });
}

describe('the node state from recorded output of a real cluster', () => {
  const OLD: Scene = { fencing: 'old' };
  /** The recording, the state of h3 with its first rule, and a text of its reasons. */
  const cases: readonly [string, Scene, string, RegExp?][] = [
    ['fenced', {}, 'fenced fencing-proven'],
    ['fenced', { fencing: 'unobserved' }, 'unknown fencing-not-observed'],
    ['fenced', { fencing: 'unobserved', notifiedFenced: ['h3'] }, 'fenced fencing-proven'],
    ['fenced', { simulatedUnproven: true }, 'lost simulated-unproven', /^SIMULATED/],
    ['confirmed-by-hand', {}, 'fenced fencing-proven'],
    ['clean-shutdown', OLD, 'left clean-stop'],
    ['fencing-pending', OLD, 'lost fencing-under-way', /^.*its fencing \(off\) is under way/],
    ['fencing-failed', OLD, 'lost gone-unfenced', /^.*its fencing \(off\) has failed and is tried again/],
    ['lost-no-fencing', {}, 'lost gone-unfenced', /^.*fencing is off/],
    ['no-quorum', OLD, 'unknown gone-without-quorum'],
    ['healthy', {}, 'member online'],
    ['standby', {}, 'member online', /^h3 is in standby$/m],
    ['maintenance', {}, 'member online', /^h3 is in maintenance mode$/m],
    ['rebooted', {}, 'member online'],
    ['pacemaker-stopped', {}, 'member online'],
    ['pacemaker-killed', {}, 'member online', /^h3 is unclean: Pacemaker wants to fence it$/m],
    ['joining', { members: parseNodeList(capture('crm_node/joining.txt')) ?? [] }, 'member corosync-member'],
  ];
  for (const [recording, scene, expected, text = /./] of cases)
    it(`is ${expected} in ${recording}.xml with ${JSON.stringify(scene)}`, async () => {
      const { state, reasons } = (await statesIn(recording, scene))[2] ?? assert.fail('h3 has no state');
      assert.equal(`${state} ${reasons[0]?.rule}`, expected);
      assert.match(reasons.map((reason) => reason.text).join('\n'), text);
    });

  it('is known only for members if there is no quorum', async () => {
    const states = (await statesIn('no-quorum', OLD)).map(({ state }) => state);
    assert.deepEqual(states, ['unknown', 'member', 'unknown']);
  });

  it('is unknown for all nodes if Pacemaker does not answer', () => {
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
const PROOF: Partial<NodeFacts> = { fencing: { kind: 'proof', events: [], text: 'x was fenced' } };

type Case = readonly [string, Partial<NodeFacts>, string, Partial<ClusterFacts & { kind: 'ok' }>?];

function table(title: string, base: Partial<NodeFacts>, cases: readonly Case[]): void {
  describe(title, () => {
    for (const [what, facts, expected, cluster] of cases)
      it(`${what} is ${expected}`, () => {
        const found = determineNodeState({ ...FACTS, ...base, ...facts }, { ...HEALTHY_CLUSTER, ...cluster });
        assert.equal(`${found.state} ${found.reasons[0]?.rule}`, expected);
        assert.ok(found.reasons.every(({ text }) => text !== ''));
      });
  });
}

const shown = (flags: Partial<typeof SEEN>): Partial<NodeFacts> => ({ seen: { ...SEEN, ...flags } });

table('a node with a confirmed fencing', PROOF, [
  ['that is still unclean', shown({ unclean: true }), 'unknown fenced-but-unclean'],
  ['that is expected up', shown({ expectedUp: true }), 'unknown fenced-but-unclean'],
  ['and an unknown membership', { corosyncMember: undefined }, 'unknown membership-not-known'],
  ['that is a member in Corosync', { corosyncMember: true }, 'member corosync-member'],
  ['that is joining', shown({ pending: true }), 'member pending'],
  ['that Pacemaker does not list', { seen: undefined }, 'unknown not-in-pacemaker'],
  ['that is a guest node', shown({ type: 'guest' }), 'unknown not-a-cluster-node'],
  ['in maintenance', shown({ maintenance: true }), 'fenced fencing-proven'],
  [
    'that a simulation hides, without quorum,',
    { simulatedUnproven: true },
    'unknown simulated-unproven',
    { quorum: false },
  ],
]);

const FAILING = { openFencing: { kind: 'failing', text: 'its fencing (off) failed' } } as const;
table('a node that is gone without a confirmed fencing', {}, [
  ['after a notification', { notifiedFenced: true }, 'unknown notified-without-event'],
  [
    'after a notification and a failure',
    { ...FAILING, notifiedFenced: true },
    'unknown notified-without-event',
  ],
  ['without a fencing history', {}, 'unknown fence-history-not-known', { fenceHistoryKnown: false }],
  ['without a Pacemaker name', { mapping: { kind: 'none', text: 'nobody' } }, 'unknown not-mapped'],
  ['with an ambiguous name', { mapping: { kind: 'ambiguous', text: 'two' } }, 'unknown ambiguous-name'],
  ['in maintenance mode', shown({ unclean: true }), 'unknown maintenance', { maintenanceMode: true }],
  [
    'in its own maintenance',
    shown({ unclean: true, maintenance: true }),
    'unknown maintenance',
    { stonithEnabled: false },
  ],
]);

const NOW = Date.parse('2026-11-21T12:00:00Z');

async function seen(fixture: string, change: Partial<NodeStateInput> = {}): Promise<NodeStateInput> {
  const state = await recordedState(fixture);
  const members = state.nodes.filter(({ online }) => online).map(({ name }) => name);
  const healthy = state.nodes.map((node) => ({ ...node, online: true, pending: false }));
  const [newest] = state.fenceEvents;
  const older = state.fenceEvents.filter((event) => event !== newest);
  const known = { fenceHistoryKnown: true, ring: 9 };
  const at = newest?.completedMs ?? NOW;
  const before = addObservation(undefined, { nodes: healthy, fenceEvents: older, ...known }, at - 10_000);
  return {
    ganetiNodes: GANETI,
    names: mapNames(state.nodes, GANETI).byGaneti,
    cluster: { kind: 'ok', state },
    corosyncMembers: members,
    observations: addObservation(before, { ...state, corosyncMembers: members, ring: 13 }, at + 1_000),
    notifiedFenced: [],
    simulatedUnproven: false,
    ...change,
  };
}

describe('the evidence for a fenced node', () => {
  it('lists each source with its text and time, oldest first', async () => {
    const input = await seen('fenced', { notifiedFenced: ['h3'] });
    const chain = collectEvidence({ ...input, nowMs: NOW * 2 }).get('h3.lab.test') ?? [];
    assert.deepEqual(
      chain.map(({ source }) => source),
      ['fencing-history', 'own-memory', 'pacemaker', 'notification', 'corosync'],
    );
    const [history, memory, pacemaker] = chain;
    assert.match(history?.what ?? '', /^off of h3 succeeded, done by .*fencer's clock\)$/);
    assert.equal((memory?.atMs ?? 0) - (history?.atMs ?? 0), 1_000);
    assert.match(memory?.what ?? '', /^this host observed the fencing/);
    assert.equal(pacemaker?.what, 'h3 is offline, not unclean, not expected up');
    assert.equal(pacemaker?.atMs, NOW * 2);
  });

  it('names the doubt if the fencing was already in the history at the first observation', async () => {
    const input = await seen('fenced');
    const state = input.cluster.kind === 'ok' ? input.cluster.state : assert.fail();
    const unobserved = addObservation(undefined, { ...state, corosyncMembers: ['h1', 'h2'] }, NOW);
    const chain =
      collectEvidence({ ...input, observations: unobserved, nowMs: NOW }).get('h3.lab.test') ?? [];
    const memory = chain.find(({ source }) => source === 'own-memory');
    assert.match(memory?.what ?? '', /but: it was already in the history when this host started to observe/);
  });
});

describe('the evidence for', () => {
  it('a node whose fencing fails contains that failure', async () => {
    const chain = collectEvidence({ ...(await seen('fencing-failed')), nowMs: NOW }).get('h3.lab.test') ?? [];
    assert.ok(
      chain.some(({ source, what }) => source === 'fencing-history' && what.includes('failed')),
      JSON.stringify(chain),
    );
  });

  it('a Ganeti node without a Pacemaker node is only the missing name', async () => {
    const input = await seen('healthy', { names: new Map() });
    const chain = collectEvidence({ ...input, nowMs: NOW }).get('h1.lab.test') ?? [];
    assert.deepEqual(
      chain.map(({ source }) => source),
      ['names'],
    );
  });

  it('a node is only the error message if Pacemaker does not answer', async () => {
    const input = await seen('healthy', {
      cluster: { kind: 'unavailable', message: 'exit 102' },
      corosyncMembers: undefined,
    });
    const [link, ...more] = collectEvidence({ ...input, nowMs: NOW }).get('h1.lab.test') ?? [];
    assert.deepEqual([link?.source, link?.what, more], ['pacemaker', 'no answer: exit 102', []]);
  });
});

describe('an answer over the network', () => {
  const state = (kind: ObservedNodeState['state']): ObservedNodeState => ({
    node: 'h3',
    state: kind,
    reasons: [{ rule: 'fencing-proven', text: 'h3 was fenced' }],
  });

  for (const [kind, expected, besideStranger] of [
    ['fenced', 'unknown', 'fenced'],
    ['lost', 'unknown', 'unknown'],
    ['member', 'member', 'member'],
    ['left', 'left', 'left'],
    ['unknown', 'unknown', 'unknown'],
  ] as const) {
    it(`from a ${kind} node gives ${expected}, or ${besideStranger} if it is not authenticated`, () => {
      const after = (answers: true | 'stranger'): ObservedNodeState['state'] | undefined =>
        applyNetworkAnswers([state(kind)], [{ node: 'h3', answers }])[0]?.state;
      assert.deepEqual([after(true), after('stranger')], [expected, besideStranger]);
    });
  }

  it('replaces the reason, names what it contradicts, and does not change other nodes', () => {
    const [changed] = applyNetworkAnswers([state('fenced')], [{ node: 'h3', answers: true }]);
    assert.deepEqual(changed?.reasons, [
      { rule: 'gone-but-answers', text: 'h3 answers over the network, although h3 was fenced' },
    ]);
    assert.deepEqual(applyNetworkAnswers([state('fenced')], [{ node: 'h2', answers: true }]), [
      state('fenced'),
    ]);
  });
});
