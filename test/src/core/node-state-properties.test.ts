import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import fc from 'fast-check';
import { addObservation, type FencingSnapshot, type Observations } from '../../../src/core/fencing-proof.ts';
import {
  type CrmMonNode,
  determineNodeStates,
  type ObservedNodeState,
  type PacemakerSnapshot,
} from '../../../src/core/node-state.ts';

/**
 * A simulated cluster that knows the real state of each node, and the facts that an observer would read. As in
 * Pacemaker, fencing clears the flags of its target, and the fencing history does not show when a node joined. Each
 * join and each departure creates a new ring. Unlike in Pacemaker, fencing also works without quorum.
 */
interface World {
  nowMs: number;
  ring: number;
  readonly nodes: readonly WorldNode[];
  history: readonly WorldEvent[];
}

type Truth = 'member' | 'crashed' | 'fenced' | 'left';

interface WorldNode {
  readonly name: string;
  truth: Truth;
}

interface WorldEvent {
  readonly id: string;
  readonly target: string;
  readonly action: string;
  readonly status: 'success' | 'failed';
  readonly completedMs: number;
}

type Step =
  | { readonly kind: 'crash' | 'fence' | 'fencing-fails' | 'boot' | 'leave'; readonly node: number }
  | { readonly kind: 'clear-history' }
  | { readonly kind: 'wait'; readonly seconds: number };

const RING_STEP = 4;
/** Shorter than any real boot: even network namespaces need 6 s from their fencing until they rejoin. */
const BOOT_MS = 5_000;

function newWorld(count: number, startMs: number): World {
  const nodes = Array.from(
    { length: count },
    (_, index): WorldNode => ({
      name: `n${index + 1}`,
      truth: 'member',
    }),
  );
  return { nowMs: startMs, ring: 100, nodes, history: [] };
}

/** Applies one step. A step that is not possible in the current state changes nothing. */
function take(world: World, step: Step): void {
  switch (step.kind) {
    case 'wait':
      world.nowMs += step.seconds * 1000;
      return;
    case 'clear-history':
      world.history = [];
      return;
    case 'crash':
      if (change(world, step.node, ['member'], 'crashed')) world.nowMs += 8_000;
      return;
    case 'leave':
      if (change(world, step.node, ['member'], 'left')) world.nowMs += 1_000;
      return;
    case 'boot':
      if (change(world, step.node, ['crashed', 'fenced', 'left'], 'member')) world.nowMs += BOOT_MS;
      return;
    case 'fencing-fails':
      record(world, step.node, 'failed');
      return;
    case 'fence': {
      const node = world.nodes[step.node];
      if (node === undefined) return;
      if (node.truth === 'member') change(world, step.node, ['member'], 'fenced');
      else node.truth = 'fenced';
      record(world, step.node, 'success');
    }
  }
}

function change(world: World, index: number, from: readonly Truth[], to: Truth): boolean {
  const node = world.nodes[index];
  if (node === undefined || !from.includes(node.truth)) return false;
  node.truth = to;
  // A joining Corosync has already formed rings of its own, so the number grows by more than one step.
  world.ring += RING_STEP + (to === 'member' ? 1 : 0);
  return true;
}

function record(world: World, index: number, status: WorldEvent['status']): void {
  const target = world.nodes[index]?.name ?? '';
  world.nowMs += 1_000;
  const id = `${target}|off|${world.nowMs}`;
  world.history = [{ id, target, action: 'off', status, completedMs: world.nowMs }, ...world.history];
}

/** Returns the nodes as Pacemaker would show them. */
function crmMonNodes(world: World): readonly CrmMonNode[] {
  return world.nodes.map(({ name, truth }) => ({
    name,
    type: 'member',
    online: truth === 'member',
    pending: false,
    unclean: truth === 'crashed',
    standby: false,
    maintenance: false,
    shutdown: false,
    expectedUp: truth === 'member' || truth === 'crashed',
  }));
}

function members(world: World): readonly string[] {
  return world.nodes.filter(({ truth }) => truth === 'member').map(({ name }) => name);
}

function hasQuorum(world: World): boolean {
  return members(world).length * 2 > world.nodes.length;
}

function snapshot(world: World): FencingSnapshot {
  return {
    nodes: crmMonNodes(world),
    fenceEvents: world.history,
    fenceHistoryKnown: true,
    ring: world.ring,
    corosyncMembers: members(world),
  };
}

const START = Date.parse('2026-05-01T10:00:00Z');
const COUNT = 4;

/** How a host observes the cluster. The faulty versions below replace one part of it. */
interface Observer {
  readonly observe: typeof addObservation;
  readonly corosyncMembers: (world: World) => readonly string[] | undefined;
}

const CORRECT: Observer = { observe: addObservation, corosyncMembers: members };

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
const anyHistory = fc.array(fc.record({ step: anyStep, isObserved: fc.boolean() }), { maxLength: 25 });

function observeWorld(world: World, memory: Observations | undefined, observer: Observer): Observations {
  const seen: FencingSnapshot = { ...snapshot(world), corosyncMembers: observer.corosyncMembers(world) };
  return observer.observe(memory, seen, world.nowMs);
}

function statesOf(
  world: World,
  memory: Observations | undefined,
  observer: Observer,
): readonly ObservedNodeState[] {
  const state: PacemakerSnapshot = {
    quorum: hasQuorum(world),
    stonithEnabled: true,
    maintenanceMode: false,
    fenceHistoryKnown: true,
    nodes: crmMonNodes(world),
    fenceEvents: world.history,
  };
  const names = world.nodes.map(({ name }) => name);
  return determineNodeStates({
    ganetiNodes: names,
    names: new Map(names.map((name) => [name, { kind: 'mapped', pacemaker: name, how: 'exact' }])),
    cluster: { kind: 'ok', state },
    corosyncMembers: observer.corosyncMembers(world),
    observations: memory,
    notifiedFenced: [],
    simulatedUnproven: false,
  });
}

/** Invariant 1: a node gets the state `fenced` only if it was really fenced and has not rejoined since. */
function neverFalselyFenced(observer: Observer): fc.RunDetails<[{ step: Step; isObserved: boolean }[]]> {
  return fc.check(
    fc.property(anyHistory, (steps) => {
      const world = newWorld(COUNT, START);
      let memory: Observations | undefined;
      for (const { step, isObserved } of steps) {
        take(world, step);
        if (!isObserved) continue;
        memory = observeWorld(world, memory, observer);
        for (const state of statesOf(world, memory, observer)) {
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
function alwaysRecognised(observer: Observer): fc.RunDetails<[Step[]]> {
  return fc.check(
    fc.property(fc.array(anyStep, { maxLength: 25 }), (steps) => {
      const world = newWorld(COUNT, START);
      let memory: Observations | undefined = observeWorld(world, undefined, observer);
      for (const step of steps) {
        take(world, step);
        memory = observeWorld(world, memory, observer);
        for (const state of statesOf(world, memory, observer)) {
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

function holds<T>(details: fc.RunDetails<T>): void {
  assert.ok(!details.failed, fc.defaultReportMessage(details) ?? '');
}

/** Faulty: accepts every successful fencing in the history as proof, however old it is. */
const believesTheHistory: Observer = {
  ...CORRECT,
  observe: (_previous, seen, nowMs) => wasObserved(addObservation(undefined, seen, nowMs)),
};

/** Faulty: keeps its observations, but ignores intervals in which it did not observe the cluster. */
const ignoresIntervals: Observer = {
  ...CORRECT,
  observe: (previous, seen, nowMs) => {
    const next = addObservation(previous, seen, nowMs);
    return previous === undefined ? next : wasObserved(next);
  },
};

/** Faulty: forgets a proof when the fencing history is cleared. */
const forgetsWithTheHistory: Observer = {
  ...CORRECT,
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
    holds(neverFalselyFenced(CORRECT));
  });

  it('a node is called fenced only if it was fenced, even if the ring number is unknown', () => {
    holds(
      neverFalselyFenced({
        ...CORRECT,
        observe: (previous, seen, nowMs) => addObservation(previous, { ...seen, ring: undefined }, nowMs),
      }),
    );
  });

  it('every fenced node is recognised by a host that observes the cluster after each step', () => {
    holds(alwaysRecognised(CORRECT));
  });
});

describe('these properties fail for a host', () => {
  it('that accepts every successful fencing in the history as proof', () => {
    assert.ok(neverFalselyFenced(believesTheHistory).failed);
  });

  it('that ignores unobserved intervals', () => {
    assert.ok(neverFalselyFenced(ignoresIntervals).failed);
  });

  it('that forgets a proof when the fencing history is cleared', () => {
    assert.ok(alwaysRecognised(forgetsWithTheHistory).failed);
  });

  it('that does not know the members in Corosync', () => {
    assert.ok(alwaysRecognised({ ...CORRECT, corosyncMembers: () => undefined }).failed);
  });
});
