// Chooses the nodes for instances. Failovers, evacuations, maintenances and predictions all choose here.

import { findLack } from '../../ganeti/needs.ts';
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
  let order = requests;
  let last = best;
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
  return shareMemory(facts, requests, best);
}

/** Free memory changes each second, so the guests get only this share of what is left beyond their `minmem`. */
const SPARE_SHARE = 0.9;

/**
 * Ganeti checks `minmem`, but starts a guest with all free memory up to its `maxmem` (hv_base.py,
 * _InstanceStartupMemory). The memory beyond the `minmem` of all guests that start on a node goes to the most important
 * ones, and the others get a limit. Scenario: `a-guest-with-a-range-of-memory-leaves-room-for-the-next`.
 */
function shareMemory(facts: PlacementFacts, requests: readonly PlacementRequest[], placements: Placements) {
  const limited = new Map(placements);
  const starts = requests.flatMap(({ instance, move, needs: [need] }) => {
    const fit = placements.get(instance);
    if (move !== 'cold' || fit?.kind !== 'fits' || !need?.memory) return [];
    const { memory } = demandOn(facts, fit.node ?? '', instance, need);
    const most = facts.layout?.residents.get(instance)?.memory ?? memory;
    return [
      { instance, fit, memory, range: facts.survey?.needs.preallocating.has(instance) ? 0 : most - memory },
    ];
  });
  for (const { name, free } of facts.targets) {
    const guests = starts.filter(({ fit }) => fit.node === name);
    if (free === undefined || guests.length < 2) continue;
    let spare = Math.floor(SPARE_SHARE * guests.reduce((rest, { memory }) => rest - memory, free.memory));
    for (const { instance, fit, memory, range } of guests) {
      if (range > spare) limited.set(instance, { ...fit, memoryLimit: memory + spare });
      spare = Math.max(0, spare - range);
    }
  }
  return limited;
}

const RESOURCES = ['memory', 'hugeMemory', 'disk'] as const;

/** MiB of ordinary memory, of huge pages, and of disk space. */
type Resources = Record<(typeof RESOURCES)[number], number>;

/** A guest with a `mem_path` takes its whole `maxmem`, from the huge pages of the node if that path has some. */
function demandOn({ survey, layout }: PlacementFacts, node: string, instance: string, need: Need): Resources {
  const { memory, disk } = need;
  if (memory === 0 || survey?.needs.preallocating.has(instance) !== true) {
    return { memory, hugeMemory: 0, disk };
  }
  const whole = layout?.residents.get(instance)?.memory ?? memory;
  const hasHugePages = survey.answers.get(node)?.hugeMemory !== undefined;
  return hasHugePages ? { memory: 0, hugeMemory: whole, disk } : { memory: whole, hugeMemory: 0, disk };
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
    const there = assess(home);
    const here = assess(facts.layout?.residents.get(instance)?.primary ?? '');
    const lack = facts.survey?.mayBePrepared ? undefined : findLack(facts.survey, instance, home, true);
    const objection = lack ?? (compareBroken(there, here) > 0 ? describeBroken(there) : undefined);
    if (objection === undefined) {
      placer.move(instance, home);
    } else {
      objections.set(instance, objection);
    }
  }
  return objections;
}

/** A target, without what more important instances have taken. */
interface Room extends Target {
  readonly free: Resources | undefined;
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
    this.#rooms = facts.targets.map((target) => {
      const hugeMemory = facts.survey?.answers.get(target.name)?.hugeMemory ?? 0;
      return { ...target, free: target.free && { ...target.free, hugeMemory } };
    });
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
    const { instance, group, needs, move, tried = [] } = request;
    const chosen: (Choice & { readonly demand: Resources })[] = [];
    for (const need of needs) {
      const choice = this.#choose(request, need, chosen);
      if ('kind' in choice) {
        this.move(instance, undefined);
        return choice;
      }
      chosen.push({ ...choice, demand: demandOn(this.#facts, choice.room.name, instance, need) });
    }
    for (const { room, demand } of chosen) {
      if (move !== 'none') room.instances += 1;
      if (room.free !== undefined) for (const resource of RESOURCES) room.free[resource] -= demand[resource];
    }
    const [first] = chosen;
    const isNamed =
      tried.length > 0 ||
      this.#rooms.some((room) => room.group === group && this.#findLack(request, room.name));
    const node = isNamed || first?.room.free !== undefined ? first?.room.name : undefined;
    if (move !== 'none' && node !== undefined) this.move(instance, node);
    const named = isNamed ? { named: chosen.map(({ room }) => room.name) } : {};
    return { kind: 'fits', node, broken: first?.broken ?? [], ...named };
  }

  /** Returns the best node, or why there is none. */
  #choose(request: PlacementRequest, need: Need, taken: readonly Choice[]): Choice | NoPlace {
    const { instance, group, move, isCopied = false } = request;
    const { layout, survey, advice } = this.#facts;
    const resident = layout?.residents.get(instance);
    const onAnyNode = resident === undefined ? [] : checkPolicy(resident);
    const assess = move === 'none' ? () => onAnyNode : this.createAssessor(instance, group);
    const possible = this.#rooms.filter(
      (room) =>
        (need.on === undefined ? room.group === group : room.name === need.on) &&
        !need.not.includes(room.name),
    );
    if (possible[0] === undefined) return noPlace('its group has too few other online nodes');
    // Scenario: `a-failover-avoids-nodes-that-lack-a-bridge-a-file-or-the-storage`.
    const able = possible.filter(({ name }) => survey?.mayBePrepared || !this.#findLack(request, name));
    if (able.length === 0) {
      return { ...noPlace(this.#findLack(request, possible[0].name) ?? ''), isLacking: true };
    }
    const assessed = able.map((room) => ({ room, broken: assess(room.name) }));
    // A live migration against the migration tags would fail, or crash the guest. A guest that boots anew is not
    // affected.
    const allowed = assessed.filter(({ broken }) => move !== 'live' || broken[0]?.rule !== 'migration-tag');
    if (allowed.length === 0) return noPlace(`it cannot migrate: ${assessed[0]?.broken[0]?.text}`);
    const open = allowed.filter(({ room }) => !taken.some((choice) => choice.room === room));
    const fitting = open.filter(({ room }) => this.#hasRoom(room, instance, need));
    const best = selectBest(this.#prefer(fitting, request), need, advice?.get(instance));
    if (best !== undefined) return best;
    const unreported = open.filter(({ room }) => room.free === undefined);
    const [next] = isCopied ? [] : this.#prefer(unreported, request);
    if (next !== undefined) return need.on === undefined ? { room: next.room, broken: onAnyNode } : next;
    if (unreported.length === allowed.length) return noPlace('no possible node reports its free resources');
    return noPlace(describeShortage(demandOn(this.#facts, able[0]?.name ?? '', instance, need)));
  }

  #findLack({ instance, needs }: PlacementRequest, node: string): string | undefined {
    const getsDisks = needs.some(({ disk }) => disk > 0);
    return findLack(this.#facts.survey, instance, node, getsDisks);
  }

  /** Ganeti wants `minmem` of ordinary memory to be free, even for a guest on huge pages. */
  #hasRoom({ name, free }: Room, instance: string, need: Need): boolean {
    const demand = demandOn(this.#facts, name, instance, need);
    return (
      free !== undefined && free.memory >= need.memory && RESOURCES.every((key) => free[key] >= demand[key])
    );
  }

  /** Keeps the nodes on which the job is most likely to succeed, and to do so at once. That outranks all soft rules. */
  #prefer(choices: readonly Choice[], request: PlacementRequest): readonly Choice[] {
    const { move, tried = [] } = request;
    const { survey } = this.#facts;
    const drawbacks: readonly ((room: Room) => number | boolean)[] = [
      // Scenario: `a-guest-that-is-down-tries-each-node-before-it-waits`.
      ({ name }) => tried.indexOf(name),
      ({ name }) => this.#findLack(request, name) !== undefined,
      // Scenario: `a-failover-avoids-a-node-with-a-full-run`.
      ({ isSick }) => isSick === true,
      ({ name }) => survey?.answers.has(name) === false,
      // The guest is down meanwhile. Scenario: `a-failover-avoids-a-node-that-a-long-job-has-locked`.
      ({ isLocked }) => move === 'cold' && isLocked === true,
    ];
    return drawbacks.reduce((left, rate) => {
      const least = Math.min(...left.map(({ room }) => Number(rate(room))));
      return left.filter(({ room }) => Number(rate(room)) === least);
    }, choices);
  }
}

type NoPlace = Extract<Placement, { kind: 'no-place' }>;

function noPlace(because: string): NoPlace {
  return { kind: 'no-place', because };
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

function describeShortage({ memory, hugeMemory, disk }: Resources): string {
  const needs = [
    ...(memory > 0 ? [`${memory} MiB of memory`] : []),
    ...(hugeMemory > 0 ? [`${hugeMemory} MiB of huge pages`] : []),
    ...(disk > 0 ? [`${disk} MiB of disk`] : []),
  ];
  return `no online node of its group has ${needs.join(' and ')} free, apart from what more important instances need`;
}
