// Tests the state of a node and its evidence, on a table of facts and on recorded output.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { collectNodeStateEvidence } from '../../../../src/cluster/rules/evidence.ts';
import { addSnapshotToFencingHistory } from '../../../../src/cluster/rules/fencing-proof.ts';
import {
  type ClusterWideNodeStateFacts,
  collectNodeFacts,
  determineNodeState,
  determineNodeStates,
  type FenceHistoryEntry,
  isGoneWithoutFencingProof,
  isLostOrFenced,
  markAnsweringNodesUnknown,
  type NodeFacts,
  type NodeStateInput,
  type ObservedNodeState,
} from '../../../../src/cluster/rules/node-state.ts';
import { mapGanetiToPacemakerNames } from '../../../../src/ganeti/names.ts';
import { SHUTTING_DOWN_ATTRIBUTE } from '../../../../src/pacemaker/attributes.ts';
import { FENCING_DELAY_REASON_TEXTS } from '../../../../src/pacemaker/fencing-delays.ts';
import { parseNodeList } from '../../../../src/pacemaker/membership.ts';
import { capture, recordedState } from '../../pacemaker/fixtures.ts';
import { goneNode, HEALTHY_CLUSTER } from './offline-node.ts';
import { stateOf } from './small-snapshot.ts';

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

/** Returns what a host knows soon after the last fencing in a recorded state of the cluster. */
async function inputFrom(recording: string, scene: Scene = {}): Promise<NodeStateInput & { nowMs: number }> {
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
      ? addSnapshotToFencingHistory(undefined, snapshot, nowMs)
      : addSnapshotToFencingHistory(
          addSnapshotToFencingHistory(undefined, healthy, nowMs - 120_000),
          healthy,
          nowMs - 10_000,
        );
  return {
    nowMs: nowMs + 1_000,
    ganetiNodes: GANETI,
    names: mapGanetiToPacemakerNames(state.nodes, GANETI).byGaneti,
    cluster: { kind: 'ok', value: state },
    corosyncMembers,
    observations: addSnapshotToFencingHistory(before, { ...snapshot, notifiedFenced }, nowMs),
    notifiedFenced,
    simulatedUnproven,
  };
}

const NO_ANSWER = {
  cluster: { kind: 'unavailable', message: 'exit 102' },
  corosyncMembers: undefined,
} as const;

describe('the node state from recorded output of a real cluster', () => {
  const OLD: Scene = { fencing: 'old' };
  /** The recording, the state of h3 with its first rule, and a text of its reasons. */
  const cases: readonly [string, Scene, string, RegExp?][] = [
    ['fenced', {}, 'fenced fencing-proven'],
    ['fenced', { fencing: 'unobserved' }, 'unknown fencing-not-observed'],
    ['fenced', { fencing: 'unobserved', notifiedFenced: ['h3'] }, 'fenced fencing-proven'],
    ['fenced', { simulatedUnproven: true }, 'lost simulated-unproven', /SIMULATED fencing-unproven/],
    ['confirmed-by-hand', {}, 'fenced confirmed-off'],
    ['clean-shutdown', OLD, 'left clean-stop'],
    ['fencing-pending', OLD, 'lost fencing-under-way', /^.*its fencing is under way/],
    ['fencing-failed', OLD, 'lost gone-unfenced', /^.*its fencing has failed and is tried again/],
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
  for (const [recording, scene, expected, text = /./] of cases) {
    it(`is ${expected} in ${recording}.xml with ${JSON.stringify(scene)}`, async () => {
      const states = determineNodeStates(await inputFrom(recording, scene));
      const { state, reasons } = states[2] ?? assert.fail('h3 has no state');
      assert.equal(`${state} ${reasons[0]?.rule}`, expected);
      assert.match(reasons.map((reason) => reason.text).join('\n'), text);
    });
  }

  it('is known only for members if there is no quorum', async () => {
    const states = determineNodeStates(await inputFrom('no-quorum', OLD)).map(({ state }) => state);
    assert.deepEqual(states, ['unknown', 'member', 'unknown']);
  });

  it('is unknown for all nodes if Pacemaker does not answer', async () => {
    const input = await inputFrom('fenced', { notifiedFenced: ['h3'] });
    const states = determineNodeStates({
      ...input,
      ...NO_ANSWER,
      names: mapGanetiToPacemakerNames([], GANETI).byGaneti,
    });
    const shown = states.map(({ state, reasons }) => `${state} ${reasons[0]?.rule}`);
    assert.deepEqual(shown, Array(3).fill('unknown no-cluster-state'));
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
function provenBy(...actions: readonly string[]): Partial<NodeFacts> {
  const events = actions.map((action) => ({
    id: action,
    action,
    firstSeenMs: 0,
    wasObserved: true,
    goneSince: true,
  }));
  return { fencing: { kind: 'proof', events, text: 'x was fenced' } };
}

const PROOF = provenBy('off');

type Case = readonly [string, Partial<NodeFacts>, string, Partial<ClusterWideNodeStateFacts['value']>?];

function table(title: string, base: Partial<NodeFacts>, cases: readonly Case[]): void {
  describe(title, () => {
    for (const [title, facts, expected, cluster] of cases) {
      it(`${title} is ${expected}`, () => {
        const found = determineNodeState(
          { ...FACTS, ...base, ...facts },
          { kind: 'ok', value: { ...HEALTHY_CLUSTER, ...cluster } },
        );
        assert.equal(`${found.state} ${found.reasons[0]?.rule}`, expected);
        assert.ok(found.reasons.every(({ text }) => text !== ''));
      });
    }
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
  ['that was a power cycle', provenBy('power cycle'), 'fenced power-cycled'],
  ['after its power cycle', provenBy('power cycle', 'off'), 'fenced fencing-proven'],
  [
    'that a simulation hides, without quorum,',
    { simulatedUnproven: true },
    'unknown simulated-unproven',
    { quorum: false },
  ],
]);

const FAILING = { openFencing: { kind: 'failing', text: 'its fencing has failed' } } as const;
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

table(
  'a node that has answered since its fencing',
  { fencing: { kind: 'contradicted', events: [], text: 'x is up' } },
  [['and is silent again', {}, 'unknown gone-but-answers']],
);

table('a member that is offline', {}, [
  ['without fencing', {}, 'left clean-stop', { stonithEnabled: false }],
]);

table('a remote node without a connection', shown({ type: 'remote' }), [
  ['that Pacemaker would have fenced', {}, 'left clean-stop'],
  ['without fencing', {}, 'unknown remote-disconnected', { stonithEnabled: false }],
  ['without quorum', {}, 'unknown remote-disconnected', { quorum: false }],
  ['in maintenance mode', {}, 'unknown remote-disconnected', { maintenanceMode: true }],
  ['in its own maintenance', shown({ type: 'remote', maintenance: true }), 'unknown remote-disconnected'],
]);

it('a node has a further reason for each of its flags, and for no other', () => {
  const rulesOf = (flags: Partial<typeof SEEN>): string =>
    determineNodeState({ ...FACTS, ...shown(flags) }, { kind: 'ok', value: HEALTHY_CLUSTER })
      .reasons.map(({ rule }) => String(rule))
      .join(' ');
  assert.equal(rulesOf({ online: true }), 'online');
  assert.equal(rulesOf({ pending: true, standby: true }), 'pending');
  assert.equal(
    rulesOf({ online: true, shutdown: true, attributes: { [SHUTTING_DOWN_ATTRIBUTE]: '' } }),
    'online shutting-down going-down',
  );
});

it('a node in maintenance mode is unproven only if it is gone', () =>
  assert.deepEqual(
    [stateOf('x', 'member maintenance'), stateOf('x', 'unknown maintenance')].map(isGoneWithoutFencingProof),
    [false, true],
  ));

describe('the facts about a node', () => {
  const event = { id: '', action: 'off', firstSeenMs: 0, wasObserved: true, goneSince: true };
  const factsOf = (
    flags: Partial<typeof SEEN>,
    fenceEvents: readonly FenceHistoryEntry[],
    events = [event],
  ): NodeFacts =>
    collectNodeFacts('x', {
      ganetiNodes: ['x'],
      names: mapGanetiToPacemakerNames([{ name: 'x', attributes: {} }], ['x']).byGaneti,
      cluster: { kind: 'ok', value: { ...HEALTHY_CLUSTER, nodes: [{ ...SEEN, ...flags }], fenceEvents } },
      corosyncMembers: [],
      observations: { version: 1, atMs: 0, nodes: { x: { member: false, olderEvents: [], events } } },
      notifiedFenced: [],
      simulatedUnproven: false,
    });

  it('prove the fencing of a remote node only if no member has connected to it since', () => {
    const kinds = [
      factsOf({ type: 'remote', fencedSinceConnected: true }, []),
      factsOf({ type: 'remote' }, []),
      factsOf({ type: 'remote' }, [], []),
      factsOf({ name: 'other' }, []),
    ].map(({ fencing }) => fencing.kind);
    assert.deepEqual(kinds, ['proof', 'not-observed', 'none', 'proof']);
  });

  const FAILED = { status: 'failed' };
  const PENDING = { status: 'pending' };
  const SUCCESS = { status: 'success' };
  for (const [title, events, expected] of [
    ['have no fencing of another node', [{ ...PENDING, target: 'y' }], undefined],
    ['have no failure from before the last success', [SUCCESS, FAILED], undefined],
    [
      'have a failure since then',
      [{ ...FAILED, exitReason: 'no BMC' }, SUCCESS],
      'failing: its fencing has failed: no BMC',
    ],
    ['have the only failure', [FAILED], 'failing: its fencing has failed'],
  ] as const) {
    it(title, () => {
      const { openFencing } = factsOf(
        {},
        events.map((own) => ({ id: '', target: 'x', action: 'off', ...own })),
      );
      assert.equal(openFencing && `${openFencing.kind}: ${openFencing.text}`, expected);
    });
  }

  it('count a fencing that is held back as the first try, and name the reason', () => {
    const events = [FAILED, { ...PENDING, heldFor: 'pause' } as const];
    const { openFencing } = factsOf(
      {},
      events.map((own) => ({ id: '', target: 'x', action: 'off', ...own })),
    );
    assert.equal(openFencing?.kind, 'first-try');
    assert.ok(openFencing.text.endsWith(FENCING_DELAY_REASON_TEXTS.pause), openFencing.text);
  });
});

// The scenarios gnt-ha-why-* have the texts and times for a member and for a fenced node.
describe('the evidence for a node', () => {
  /** Returns the evidence for h3, as lines of `SOURCE: TEXT`. */
  async function evidenceIn(recording: string, scene: Scene, change: Partial<NodeStateInput> = {}) {
    const chain = collectNodeStateEvidence({ ...(await inputFrom(recording, scene)), ...change }).get(
      'h3.lab.test',
    );
    return (chain ?? []).map(({ source, what }) => `${source}: ${what}`).join('\n');
  }

  it('lists each source, oldest first', async () => {
    const evidence = await evidenceIn('fenced', { notifiedFenced: ['h3'] });
    const [olderFencing, ...sources] = evidence.match(/^[^:]+/gm) ?? [];
    assert.equal(olderFencing, 'own-memory');
    assert.deepEqual(sources, ['fencing-history', 'own-memory', 'pacemaker', 'notification', 'corosync']);
  });

  it('names the doubt if the fencing was already in the history at the first observation', async () => {
    const doubt = /^own-memory: .*but: it was already in the history when this host started to observe/m;
    assert.match(await evidenceIn('fenced', { fencing: 'unobserved' }), doubt);
  });

  it('contains a fencing that failed', async () => {
    assert.match(await evidenceIn('fencing-failed', { fencing: 'old' }), /^fencing-history: .*failed/m);
  });

  it('is only the missing name if Pacemaker has no such node', async () => {
    assert.match(await evidenceIn('healthy', {}, { names: new Map() }), /^names: .*$/);
  });

  it('is only the error message if Pacemaker does not answer', async () => {
    const evidence = await evidenceIn('healthy', {}, { ...NO_ANSWER, observations: undefined });
    assert.equal(evidence, 'pacemaker: no answer: exit 102');
  });
});

describe('an answer over the network', () => {
  const state = (kind: ObservedNodeState['state']) => stateOf('h3', `${kind} fencing-proven`);

  for (const [kind, expected, besideStranger] of [
    ['fenced', 'unknown', 'fenced'],
    ['lost', 'unknown', 'unknown'],
    ['member', 'member', 'member'],
    ['left', 'left', 'left'],
    ['unknown', 'unknown', 'unknown'],
  ] as const) {
    it(`from a ${kind} node gives ${expected}, or ${besideStranger} if it is not authenticated`, () => {
      const after = (answers: true | 'stranger'): ObservedNodeState['state'] | undefined =>
        markAnsweringNodesUnknown([state(kind)], [{ node: 'h3', answers }])[0]?.state;
      assert.deepEqual([after(true), after('stranger')], [expected, besideStranger]);
    });
  }

  it('replaces the first reason, and says what it contradicts', () => {
    const textsAfter = (kind: ObservedNodeState['state'], answers: true | 'shunned') =>
      markAnsweringNodesUnknown(
        [stateOf('h3', `${kind} gone-unfenced standby`)],
        [{ node: 'h3', answers }],
      )[0]?.reasons.map(({ text }) => text);
    assert.deepEqual(textsAfter('fenced', true), [
      'h3 answers over the network, although it was fenced',
      'h3: standby',
    ]);
    assert.match(
      String(textsAfter('lost', 'shunned')),
      /^h3 was up when it was shunned, although h3: gone-unfenced/,
    );
  });

  it('does not contradict a power cycle if the node has rebooted, and runs no guest', () => {
    const cycled = [stateOf('h3', 'fenced power-cycled')];
    assert.deepEqual(markAnsweringNodesUnknown(cycled, [{ node: 'h3', answers: 'rebooted' }]), cycled);
  });

  it('does not change other nodes', () => {
    const states = markAnsweringNodesUnknown([state('fenced')], [{ node: 'h2', answers: true }]);
    assert.deepEqual(states, [state('fenced')]);
  });
});

it('only a fenced or a lost node has vanished', () => {
  const states = ['member', 'left', 'fenced', 'lost', 'unknown', undefined] as const;
  assert.deepEqual(states.filter(isLostOrFenced), ['fenced', 'lost']);
});

it('a doubtful fencing leaves a node unproven only if its watchdog is known not to work', async () => {
  const input = await inputFrom('fenced', { fencing: 'unobserved' });
  const listUnproven = (broken: string): readonly string[] =>
    determineNodeStates({ ...input, brokenWatchdogs: [broken] })
      .filter(isGoneWithoutFencingProof)
      .map(({ node }) => node);

  assert.deepEqual(listUnproven('h3'), ['h3.lab.test']);
  assert.deepEqual(listUnproven('h2'), []);
});
