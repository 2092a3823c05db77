import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  addObservation,
  type FencingEvidence,
  type FencingSnapshot,
  findFencingEvidence,
  type Observations,
  parseObservations,
} from '../../../src/core/fencing-proof.ts';

const T0 = Date.parse('2026-05-01T10:00:00Z');

interface Look {
  /** Seconds since T0. */
  readonly at: number;
  readonly ring?: number | undefined;
  readonly x: 'online' | 'pending' | 'offline';
  /** Whether x is a member in Corosync. Default: yes, unless `x` is `offline`. */
  readonly corosync?: boolean | undefined;
  /** Successful fencings of x, in seconds since T0. */
  readonly events?: readonly number[] | undefined;
  readonly historyKnown?: boolean;
  readonly notified?: boolean;
}

function snapshotOf({
  at: _,
  ring,
  x,
  corosync,
  events = [],
  historyKnown = true,
  notified,
}: Look): FencingSnapshot {
  const inCorosync = corosync ?? x !== 'offline';
  return {
    nodes: [
      { name: 'me', online: true, pending: false },
      { name: 'x', online: x === 'online', pending: x === 'pending' },
    ],
    fenceEvents: events.map((second) => ({
      id: `x|off|${second}`,
      target: 'x',
      action: 'off',
      status: 'success',
      completedMs: T0 + second * 1000,
    })),
    fenceHistoryKnown: historyKnown,
    ring,
    corosyncMembers: inCorosync ? ['me', 'x'] : ['me'],
    notifiedFenced: notified === true ? ['x'] : [],
  };
}

function look(previous: Observations | undefined, seen: Look): Observations {
  return addObservation(previous, snapshotOf(seen), T0 + seen.at * 1000);
}

function after(...looks: readonly Look[]): FencingEvidence {
  let memory: Observations | undefined;
  // Between two calls of an agent, the observations are stored as JSON.
  for (const seen of looks) memory = parseObservations(JSON.stringify(look(memory, seen)));
  return findFencingEvidence(memory, 'x');
}

describe('a fencing event proves that the node is fenced', () => {
  it('if it appears after the node was seen as a member', () => {
    const evidence = after({ at: 0, ring: 9, x: 'online' }, { at: 20, ring: 13, x: 'offline', events: [18] });
    assert.equal(evidence.kind, 'proof');
  });

  it('even a day after the last observation, if the membership changed only once', () => {
    const evidence = after(
      { at: 0, ring: 9, x: 'online' },
      { at: 86_400, ring: 13, x: 'offline', events: [86_390] },
    );
    assert.equal(evidence.kind, 'proof');
  });

  it('even after several membership changes, if the last observation is only seconds old', () => {
    const evidence = after({ at: 0, ring: 9, x: 'online' }, { at: 4, ring: 29, x: 'offline', events: [3] });
    assert.equal(evidence.kind, 'proof');
  });

  it('even after several membership changes, if a notification names the node', () => {
    const evidence = after(
      { at: 0, ring: 9, x: 'online' },
      { at: 40, ring: 29, x: 'offline', events: [30], notified: true },
      { at: 60, ring: 33, x: 'offline', events: [30] },
    );
    assert.equal(evidence.kind, 'proof');
  });

  it('even if another node failed at the same time', () => {
    const evidence = after(
      { at: 0, ring: 9, x: 'online' },
      { at: 3_600, ring: 17, x: 'offline', events: [3_590] },
    );
    assert.equal(evidence.kind, 'proof');
  });

  it('if it appears while the node still looks like a member', () => {
    const evidence = after(
      { at: 0, ring: 9, x: 'online' },
      { at: 10, ring: 9, x: 'online', events: [9] },
      { at: 20, ring: 13, x: 'offline', events: [9] },
    );
    assert.equal(evidence.kind, 'proof');
  });

  it('even after the fencing history was cleared, while the node stays away', () => {
    const evidence = after(
      { at: 0, ring: 9, x: 'online' },
      { at: 20, ring: 13, x: 'offline', events: [18] },
      { at: 40, ring: 13, x: 'offline' },
      { at: 4_000, ring: 17, x: 'offline' },
    );
    assert.equal(evidence.kind, 'proof');
  });

  it('if the node had already left cleanly', () => {
    const evidence = after(
      { at: 0, ring: 9, x: 'online' },
      { at: 10, ring: 13, x: 'offline' },
      { at: 900, ring: 13, x: 'offline', events: [890] },
    );
    assert.equal(evidence.kind, 'proof');
  });

  it('if the notification of this call names the node, even without earlier observations', () => {
    const evidence = after({ at: 0, ring: 9, x: 'offline', events: [-5], notified: true });
    assert.equal(evidence.kind, 'proof');
  });
});

describe('a fencing event proves nothing any more', () => {
  it('if the node has rejoined, even after its next clean shutdown', () => {
    const evidence = after(
      { at: 0, ring: 9, x: 'online' },
      { at: 20, ring: 13, x: 'offline', events: [18] },
      { at: 90, ring: 18, x: 'online', events: [18] },
      { at: 120, ring: 22, x: 'offline', events: [18] },
    );
    assert.equal(evidence.kind, 'none');
  });

  it('if the node is joining, or only its Corosync is up', () => {
    const dead: Look = { at: 20, ring: 13, x: 'offline', events: [18] };
    for (const back of [
      { at: 60, ring: 18, x: 'pending', events: [18] },
      { at: 60, ring: 18, x: 'offline', corosync: true, events: [18] },
    ] as const) {
      assert.equal(after({ at: 0, ring: 9, x: 'online' }, dead, back).kind, 'none');
    }
  });

  it('if the node was still a member a minute after the event was first seen', () => {
    const evidence = after(
      { at: 0, ring: 9, x: 'online', events: [-4_000] },
      { at: 61, ring: 9, x: 'online', events: [-4_000] },
      { at: 80, ring: 13, x: 'offline', events: [-4_000] },
    );
    assert.equal(evidence.kind, 'none');
  });

  it('even if the fencer lost old events and reported them again', () => {
    const evidence = after(
      { at: 0, ring: 9, x: 'online', events: [-10] },
      { at: 61, ring: 9, x: 'online', events: [-10] },
      { at: 70, ring: 9, x: 'online' },
      { at: 80, ring: 9, x: 'online', events: [-10] },
      { at: 90, ring: 13, x: 'offline', events: [-10] },
    );
    assert.equal(evidence.kind, 'none');
  });

  it('if the node rejoined while the fencer did not answer', () => {
    const evidence = after(
      { at: 0, ring: 9, x: 'online' },
      { at: 20, ring: 13, x: 'offline', events: [18] },
      { at: 60, ring: 18, x: 'online', historyKnown: false },
      { at: 70, ring: 22, x: 'offline', events: [18] },
    );
    assert.equal(evidence.kind, 'none');
  });
});

describe('it is unknown whether a fencing event proves anything', () => {
  it('if this host has just started to observe the cluster', () => {
    const evidence = after({ at: 0, ring: 9, x: 'offline', events: [-5] });
    assert.equal(evidence.kind, 'not-observed');
    assert.match(evidence.kind === 'not-observed' ? evidence.text : '', /when this host started to observe/);
  });

  it('if the fencer did not answer during the first observation', () => {
    const evidence = after(
      { at: 0, ring: 9, x: 'online', historyKnown: false },
      { at: 10, ring: 13, x: 'offline', events: [-50] },
    );
    assert.equal(evidence.kind, 'not-observed');
  });

  it('if the node may have rejoined and left during an unobserved interval', () => {
    const evidence = after(
      { at: 0, ring: 9, x: 'online' },
      { at: 200, ring: 22, x: 'offline', events: [30] },
    );
    assert.equal(evidence.kind, 'not-observed');
    assert.match(
      evidence.kind === 'not-observed' ? evidence.text : '',
      /did not observe the cluster for 200 s.*up to 3 times/,
    );
  });

  it('if the unobserved interval was only 8 seconds, but the membership changed three times', () => {
    const evidence = after({ at: 0, ring: 9, x: 'online' }, { at: 8, ring: 22, x: 'offline', events: [1] });
    assert.equal(evidence.kind, 'not-observed');
  });

  it('if a known proof is older than an unobserved interval with membership changes', () => {
    const evidence = after(
      { at: 0, ring: 9, x: 'online' },
      { at: 20, ring: 13, x: 'offline', events: [18] },
      { at: 900, ring: 22, x: 'offline', events: [18] },
    );
    assert.equal(evidence.kind, 'not-observed');
  });

  it('if the ring number is unknown and the last observation is minutes old', () => {
    const evidence = after(
      { at: 0, ring: undefined, x: 'online' },
      { at: 300, ring: undefined, x: 'offline', events: [290] },
    );
    assert.equal(evidence.kind, 'not-observed');
  });

  it('if the event is new to this host, but old by its own time', () => {
    const evidence = after(
      { at: 0, ring: 9, x: 'online' },
      { at: 20, ring: 13, x: 'offline', events: [-400] },
    );
    assert.equal(evidence.kind, 'not-observed');
  });

  it('if the node was fenced with a quick reboot and rejoined before this host saw it gone', () => {
    // After a quick reboot, a node can rejoin Corosync's membership in the same second in which its fencing ended.
    const evidence = after(
      { at: 0, ring: 18, x: 'online' },
      { at: 5, ring: 27, x: 'online', events: [5] },
      { at: 30, ring: 31, x: 'offline', events: [5] },
    );
    assert.equal(evidence.kind, 'not-observed');
  });
});

describe('these events do not prove a fencing', () => {
  for (const [what, event] of [
    ['a failed fencing', { status: 'failed' }],
    ['a running fencing', { status: 'pending' }],
    ['power-on', { action: 'on' }],
    ['the fencing of another node', { target: 'me' }],
  ] as const) {
    it(what, () => {
      const start = look(undefined, { at: 0, ring: 9, x: 'online' });
      const seen = snapshotOf({ at: 20, ring: 13, x: 'offline', events: [18] });
      const fenceEvents = seen.fenceEvents.map((each) => ({ ...each, ...event }));
      const memory = addObservation(start, { ...seen, fenceEvents }, T0 + 20_000);
      assert.equal(findFencingEvidence(memory, 'x').kind, 'none');
    });
  }
});

describe('the saved observations', () => {
  it('keep the events of a node that Pacemaker no longer lists', () => {
    const memory = look(undefined, { at: 0, ring: 9, x: 'online', events: [-9_000] });
    const gone = addObservation(
      memory,
      { ...snapshotOf({ at: 9, ring: 9, x: 'online' }), nodes: [] },
      T0 + 9_000,
    );
    assert.deepEqual(gone.nodes.x?.events, memory.nodes.x?.events);
  });

  for (const text of [
    '',
    'null',
    '{"version":2,"atMs":1,"nodes":{}}',
    '{"version":1,"atMs":"now","nodes":{}}',
    '{"version":1,"atMs":1e20,"nodes":{}}',
    '{"version":1,"atMs":1,"ring":-1,"nodes":{}}',
    '{"version":1,"atMs":1,"nodes":{"x":{"member":true,"olderEvents":[],"events":[{"id":"e","action":"off","firstSeenMs":1e20,"witnessed":true,"absentSince":true}]}}}',
    '{"version":1,"atMs":1,"nodes":{"x":{"member":true}}}',
    '{"version":1,"atMs":1,"nodes":{"x":{"member":true,"olderEvents":[],"events":[{"id":"e"}]}}}',
  ]) {
    it(`are not read from ${text === '' ? 'an empty file' : text}`, () => {
      assert.equal(parseObservations(text), undefined);
    });
  }
});

describe('many changes of the ring between two observations', () => {
  const fenceEvents = [{ id: 'e', target: 'r', action: 'off', status: 'success', completedMs: 50_000 }];
  for (const [type, kind] of [
    ['member', 'not-observed'],
    ['remote', 'proof'],
  ] as const)
    it(`make the fencing of a ${type} node "${kind}"`, () => {
      const seen = (online: boolean) => ({
        nodes: [{ name: 'r', type, online, pending: false }],
        fenceHistoryKnown: true,
        corosyncMembers: [],
      });
      const before = addObservation(undefined, { ...seen(true), fenceEvents: [], ring: 4 }, 0);
      const after = addObservation(before, { ...seen(false), fenceEvents, ring: 40 }, 60_000);
      assert.equal(findFencingEvidence(after, 'r').kind, kind);
    });
});
