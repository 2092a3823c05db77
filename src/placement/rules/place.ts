// Chooses the nodes for instances. Failovers, evacuations, maintenances and predictions all choose here.

import type {
  BrokenRule,
  Need,
  NodeLoad,
  Placement,
  PlacementFacts,
  PlacementRequest,
  Resident,
  Target,
} from '../facts.ts';
import { checkPolicy, compareBroken, createAssessor, describeBroken } from './broken.ts';
import { count, movedTo } from './layout.ts';

/** Key: name of the instance. */
export type Placements = ReadonlyMap<string, Placement>;

/** How many other orders of the instances are tried. Each try takes as long as the first placement. */
const MAX_REORDERINGS = 3;

/** More instances than a node has are placed only once, so that a plan for a whole cluster stays quick. */
const MAX_REORDERED = 200;

/**
 * Places the instances together. `requests`: the most important first, because it gets the free resources. A soft rule
 * is broken only if each node with room breaks one that is at least as important. Among equal nodes `advice` decides.
 */
export function placeAll(facts: PlacementFacts, requests: readonly PlacementRequest[]): Placements {
  if (requests.length === 0) return new Map();
  let best = new Placer(facts).placeInOrder(requests);
  let [order, last] = [requests, best];
  // An instance that could go anywhere may have taken the only good place of another. So try again, and let the badly
  // placed instances choose first.
  for (let round = 0; round < MAX_REORDERINGS && requests.length <= MAX_REORDERED; round++) {
    const unlucky = order.filter(
      ({ instance, move }) => move !== 'none' && !isWellPlaced(last.get(instance)),
    );
    if (unlucky.every((request, index) => order[index] === request)) break;
    order = [...new Set([...unlucky, ...order])];
    last = new Placer(facts).placeInOrder(order);
    if (isBetter(last, best)) best = last;
  }
  return best;
}

function isWellPlaced(placement: Placement | undefined): boolean {
  return placement?.kind === 'fits' && placement.broken.every(({ rule }) => rule === 'instance-policy');
}

/** Whether the new placements are better than the old ones. They are not if any instance loses its place. */
function isBetter(next: Placements, before: Placements): boolean {
  const rate = (placement: Placement | undefined): number =>
    placement?.kind === 'fits' ? 1 + Number(placement.node !== undefined) : 0;
  const gains = [...before].map(([name, placement]) => rate(next.get(name)) - rate(placement));
  if (gains.some((gain) => gain !== 0)) return gains.every((gain) => gain >= 0);
  const listBroken = (placements: Placements): readonly BrokenRule[] =>
    [...placements.values()].flatMap((placement) => (placement.kind === 'fits' ? placement.broken : []));
  return compareBroken(listBroken(next), listBroken(before)) < 0;
}

/**
 * Finds the instances that are better off where they are than on their old node, and says why. All others count as
 * returned. Key: name of the instance.
 */
export function findObjectionsToReturn(
  facts: PlacementFacts,
  instances: readonly string[],
  home: string,
): ReadonlyMap<string, string> {
  const placer = new Placer(facts);
  const group = facts.targets.find(({ name }) => name === home)?.group ?? '';
  const objections = new Map<string, string>();
  for (const instance of instances) {
    const assess = placer.createAssessor(instance, group);
    const [there, here] = [assess(home), assess(facts.layout?.residents.get(instance)?.primary ?? '')];
    if (compareBroken(there, here) > 0) objections.set(instance, describeBroken(there));
    else placer.move(instance, home);
  }
  return objections;
}

/** A target, without what more important instances have taken. */
interface Room extends Target {
  readonly free: { memory: number; disk: number } | undefined;
  instances: number;
}

interface Choice {
  readonly room: Room;
  readonly broken: readonly BrokenRule[];
}

/**
 * Without advice, nodes with nearly the most free memory count as equal, and the one with the fewest instances wins.
 * Free memory changes each second, and the prediction of `gnt-ha check` must come true.
 */
const NEARLY = 0.9;

/** Places instances one after the other, and remembers what each has taken. */
class Placer {
  readonly #facts: PlacementFacts;
  readonly #rooms: readonly Room[];
  readonly #loads: Map<string, NodeLoad>;
  readonly #moved = new Map<string, Resident>();

  constructor(facts: PlacementFacts) {
    this.#facts = facts;
    this.#rooms = facts.targets.map((target) => ({ ...target, free: target.free && { ...target.free } }));
    this.#loads = new Map(facts.layout?.nodes);
  }

  placeInOrder(requests: readonly PlacementRequest[]): Placements {
    // A DRBD instance has no choice. So the others avoid its secondary node, even if they come first.
    for (const { instance, move, needs } of requests) if (move !== 'none') this.move(instance, needs[0]?.on);
    return new Map(requests.map((request) => [request.instance, this.#place(request)]));
  }

  /** Counts the instance on this node. Undefined: where the layout has it. */
  move(instance: string, node: string | undefined): void {
    const original = this.#facts.layout?.residents.get(instance);
    if (original === undefined) return;
    const moved = node === undefined ? original : movedTo(original, node);
    count(this.#loads, this.#moved.get(instance) ?? original, -1);
    count(this.#loads, moved, 1);
    this.#moved.set(instance, moved);
  }

  createAssessor(instance: string, group: string): (node: string) => readonly BrokenRule[] {
    const resident = this.#facts.layout?.residents.get(instance);
    if (resident === undefined) return () => [];
    const current = this.#moved.get(instance) ?? resident;
    const others = new Map(
      [current.primary, current.secondary ?? ''].flatMap((name) => {
        const load = this.#loads.get(name);
        return load === undefined ? [] : [[name, load] as const];
      }),
    );
    count(others, current, -1);
    const loadOf = (name: string): NodeLoad | undefined => others.get(name) ?? this.#loads.get(name);
    const assess = createAssessor(resident, {
      source: loadOf(resident.primary),
      group: this.#rooms.flatMap((room) => (room.group === group ? (loadOf(room.name) ?? []) : [])),
    });
    return (name) => {
      const load = loadOf(name);
      return load === undefined ? [] : assess(load);
    };
  }

  /** Reserves room on all nodes that the request needs, or on none of them. */
  #place(request: PlacementRequest): Placement {
    const { instance, needs, move } = request;
    const chosen: Choice[] = [];
    for (const need of needs) {
      const choice = this.#choose(request, need, chosen);
      if (typeof choice !== 'string') chosen.push(choice);
      else {
        this.move(instance, undefined);
        return { kind: 'no-place', because: choice };
      }
    }
    for (const [index, { room }] of chosen.entries()) {
      if (move !== 'none') room.instances += 1;
      if (room.free === undefined) continue;
      room.free.memory -= needs[index]?.memory ?? 0;
      room.free.disk -= needs[index]?.disk ?? 0;
    }
    const [first] = chosen;
    const node = first?.room.free === undefined ? undefined : first.room.name;
    if (move !== 'none' && node !== undefined) this.move(instance, node);
    return { kind: 'fits', node, broken: first?.broken ?? [] };
  }

  /** Returns the best node, or why there is none. */
  #choose(request: PlacementRequest, need: Need, taken: readonly Choice[]): Choice | string {
    const { instance, group, move, isCopied = false } = request;
    const resident = this.#facts.layout?.residents.get(instance);
    const onAnyNode = resident === undefined ? [] : checkPolicy(resident);
    const assess = move === 'none' ? () => onAnyNode : this.createAssessor(instance, group);
    const possible = this.#rooms.filter((room) =>
      need.on === undefined ? room.group === group && !need.not.includes(room.name) : room.name === need.on,
    );
    if (possible.length === 0) return 'its group has too few other online nodes';
    const assessed = possible.map((room) => ({ room, broken: assess(room.name) }));
    // A live migration against the migration tags would fail, or crash the guest. A guest that boots anew is not
    // affected.
    const allowed = assessed.filter(({ broken }) => move !== 'live' || broken[0]?.rule !== 'migration-tag');
    if (allowed.length === 0) return `it cannot migrate: ${assessed[0]?.broken[0]?.text}`;
    const open = allowed.filter(({ room }) => !taken.some((choice) => choice.room === room));
    const fitting = open.filter(
      ({ room: { free } }) => free && free.memory >= need.memory && free.disk >= need.disk,
    );
    // The guest is down meanwhile. Scenario: `a-failover-avoids-a-node-that-a-long-job-has-locked`.
    const unlocked = fitting.filter(({ room }) => move !== 'cold' || room.isLocked !== true);
    const best = selectBest(
      unlocked.length > 0 ? unlocked : fitting,
      need,
      this.#facts.advice?.get(instance),
    );
    if (best !== undefined) return best;
    const unreported = open.filter(({ room }) => room.free === undefined);
    if (unreported[0] !== undefined && !isCopied)
      return need.on === undefined ? { room: unreported[0].room, broken: onAnyNode } : unreported[0];
    return unreported.length === allowed.length
      ? 'no possible node reports its free resources'
      : describeShortage(need);
  }
}

function selectBest(fitting: readonly Choice[], need: Need, advised: string | undefined): Choice | undefined {
  const [least] = fitting.toSorted((left, right) => compareBroken(left.broken, right.broken));
  const equal = fitting.filter(({ broken }) => compareBroken(broken, least?.broken ?? []) === 0);
  // The resource that is usually scarce: disk space if the step creates disks, otherwise memory.
  const freeOf = ({ room }: Choice): number => room.free?.[need.disk > 0 ? 'disk' : 'memory'] ?? 0;
  const most = Math.max(...equal.map(freeOf));
  const roomy = equal.filter((choice) => freeOf(choice) >= NEARLY * most);
  return (
    equal.find(({ room }) => room.name === advised) ??
    roomy.toSorted((left, right) => left.room.instances - right.room.instances)[0]
  );
}

function describeShortage({ memory, disk }: Need): string {
  const needs = [
    ...(memory > 0 ? [`${memory} MiB of memory`] : []),
    ...(disk > 0 ? [`${disk} MiB of disk`] : []),
  ];
  return `no online node of its group has ${needs.join(' and ')} free, apart from what more important instances need`;
}
