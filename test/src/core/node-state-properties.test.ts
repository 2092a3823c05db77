import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import fc from 'fast-check';
import { addObservation, type FencingSnapshot, type Observations } from '../../../src/core/fencing-proof.ts';
import type { ObservedNodeState } from '../../../src/core/node-state.ts';
import { determineNodeStates, type PacemakerSnapshot } from '../../../src/core/node-state.ts';
import {
  hasQuorum,
  members,
  newWorld,
  picture,
  type Step,
  snapshot,
  take,
  type World,
} from './observed-world.ts';

const START = Date.parse('2026-05-01T10:00:00Z');
const COUNT = 4;

/** How a host observes the cluster. The faulty versions below replace one part of it. */
interface Judge {
  readonly observe: typeof addObservation;
  readonly corosyncMembers: (world: World) => readonly string[] | undefined;
}

const SOUND: Judge = { observe: addObservation, corosyncMembers: members };

const node = fc.nat({ max: COUNT - 1 });
const anyStep: fc.Arbitrary<Step> = fc.oneof(
  { weight: 3, arbitrary: fc.record({ kind: fc.constantFrom('crash' as const), node }) },
  { weight: 3, arbitrary: fc.record({ kind: fc.constantFrom('fence' as const), node }) },
  { weight: 4, arbitrary: fc.record({ kind: fc.constantFrom('boot' as const), node }) },
  { weight: 3, arbitrary: fc.record({ kind: fc.constantFrom('leave' as const), node }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constantFrom('fencing-fails' as const), node }) },
  { weight: 1, arbitrary: fc.constant<Step>({ kind: 'clear-history' }) },
  {
    weight: 2,
    arbitrary: fc.record({ kind: fc.constant('wait' as const), seconds: fc.integer({ min: 1, max: 400 }) }),
  },
);
/** After a step the host may fail to observe the cluster, because its agent hangs or its Pacemaker restarts. */
const story = fc.array(fc.record({ step: anyStep, look: fc.boolean() }), { maxLength: 25 });

function lookAt(world: World, memory: Observations | undefined, judge: Judge): Observations {
  const seen: FencingSnapshot = { ...snapshot(world), corosyncMembers: judge.corosyncMembers(world) };
  return judge.observe(memory, seen, world.nowMs);
}

function statesOf(
  world: World,
  memory: Observations | undefined,
  judge: Judge,
): readonly ObservedNodeState[] {
  const state: PacemakerSnapshot = {
    quorum: hasQuorum(world),
    stonithEnabled: true,
    maintenanceMode: false,
    fenceHistoryKnown: true,
    nodes: picture(world),
    fenceEvents: world.history,
  };
  const names = world.nodes.map(({ name }) => name);
  return determineNodeStates({
    ganetiNodes: names,
    names: new Map(names.map((name) => [name, { kind: 'mapped', pacemaker: name, how: 'exact' }])),
    cluster: { kind: 'ok', state },
    corosyncMembers: judge.corosyncMembers(world),
    observations: memory,
    notifiedFenced: [],
    simulatedUnproven: false,
  });
}

/** Invariant 1: a node gets the state `fenced` only if it was really fenced and has not rejoined since. */
function neverFalselyFenced(judge: Judge): fc.RunDetails<[{ step: Step; look: boolean }[]]> {
  return fc.check(
    fc.property(story, (steps) => {
      const world = newWorld(COUNT, START);
      let memory: Observations | undefined;
      for (const { step, look } of steps) {
        take(world, step);
        if (!look) continue;
        memory = lookAt(world, memory, judge);
        for (const state of statesOf(world, memory, judge)) {
          const truth = world.nodes.find(({ name }) => name === state.node)?.truth;
          if (state.state === 'fenced') assert.equal(truth, 'fenced', state.node);
          if (truth === 'member') assert.equal(state.state, 'member', state.node);
        }
      }
    }),
    { numRuns: 3_000, seed: 42 },
  );
}

/** Invariant 2: a host that observes the cluster after every step recognises every fenced node. */
function alwaysRecognised(judge: Judge): fc.RunDetails<[Step[]]> {
  return fc.check(
    fc.property(fc.array(anyStep, { maxLength: 25 }), (steps) => {
      const world = newWorld(COUNT, START);
      let memory: Observations | undefined = lookAt(world, undefined, judge);
      for (const step of steps) {
        take(world, step);
        memory = lookAt(world, memory, judge);
        for (const state of statesOf(world, memory, judge)) {
          const truth = world.nodes.find(({ name }) => name === state.node)?.truth;
          if (truth === 'fenced') assert.equal(state.state, 'fenced', state.node);
          if (truth === 'left') assert.equal(state.state, 'left', state.node);
          if (truth === 'crashed') assert.equal(state.state, hasQuorum(world) ? 'lost' : 'unknown');
        }
      }
    }),
    { numRuns: 3_000, seed: 42 },
  );
}

function holds(details: { readonly failed: boolean }, say: () => string): void {
  assert.ok(!details.failed, say());
}

/** Faulty: accepts every successful fencing in the history as proof, however old it is. */
const believesTheHistory: Judge = {
  ...SOUND,
  observe: (_previous, seen, nowMs) => wasObserved(addObservation(undefined, seen, nowMs)),
};

/** Faulty: keeps its observations, but ignores intervals in which it did not observe the cluster. */
const ignoresGaps: Judge = {
  ...SOUND,
  observe: (previous, seen, nowMs) => {
    const next = addObservation(previous, seen, nowMs);
    return previous === undefined ? next : wasObserved(next);
  },
};

/** Faulty: forgets a proof when the fencing history is cleared. */
const forgetsWithTheHistory: Judge = {
  ...SOUND,
  observe: (previous, seen, nowMs) => {
    const known = new Set(seen.fenceEvents.map(({ id }) => id));
    const next = addObservation(previous, seen, nowMs);
    const nodes = Object.entries(next.nodes).map(
      ([name, memory]) =>
        [name, { ...memory, events: memory.events.filter(({ id }) => known.has(id)) }] as const,
    );
    return { ...next, nodes: Object.fromEntries(nodes) };
  },
};

function wasObserved(memory: Observations): Observations {
  const nodes = Object.entries(memory.nodes).map(([name, each]) => {
    const events = each.events.map((event) => ({ ...event, wasObserved: true }));
    return [name, { ...each, events }] as const;
  });
  return { ...memory, nodes: Object.fromEntries(nodes) };
}

describe('after any history of a cluster', () => {
  it('a node is called fenced only if it was fenced, even if the host missed some events', () => {
    const details = neverFalselyFenced(SOUND);
    holds(details, () => fc.defaultReportMessage(details) ?? '');
  });

  it('a node is called fenced only if it was fenced, even if the ring number is unknown', () => {
    const details = neverFalselyFenced({
      ...SOUND,
      observe: (previous, seen, nowMs) => addObservation(previous, { ...seen, ring: undefined }, nowMs),
    });
    holds(details, () => fc.defaultReportMessage(details) ?? '');
  });

  it('every fenced node is recognised by a host that observes the cluster after each step', () => {
    const details = alwaysRecognised(SOUND);
    holds(details, () => fc.defaultReportMessage(details) ?? '');
  });
});

describe('these properties fail for a host', () => {
  it('that accepts every successful fencing in the history as proof', () => {
    assert.ok(neverFalselyFenced(believesTheHistory).failed);
  });

  it('that ignores unobserved intervals', () => {
    assert.ok(neverFalselyFenced(ignoresGaps).failed);
  });

  it('that forgets a proof when the fencing history is cleared', () => {
    assert.ok(alwaysRecognised(forgetsWithTheHistory).failed);
  });

  it('that does not know the members in Corosync', () => {
    assert.ok(alwaysRecognised({ ...SOUND, corosyncMembers: () => undefined }).failed);
  });
});
