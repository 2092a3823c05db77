// Chooses the target nodes for instances. Failovers, evacuations, node maintenance and the predictions of
// `gnt-ha check` all use this module.

import {
  findUnmetRequirement,
  hasAnsweredForInstance,
  type SpaceByVolumeGroup,
} from '../../ganeti/node-requirements.ts';
import type {
  InstanceResourceNeed,
  NodeLoad,
  PlacedInstance,
  PlacementFacts,
  PlacementRequest,
  PlacementResult,
  SuccessfulPlacement,
  TargetNode,
  ViolatedPlacementRule,
} from '../facts.ts';
import {
  checkInstancePolicy,
  compareBrokenRules,
  createPlacementRuleChecker,
  describeBrokenRules,
} from './broken-rules.ts';
import { addOrSubtractInstanceLoad, copyInstanceWithNewPrimary } from './layout.ts';

/** The placement of each instance, by its name. */
export type Placements = ReadonlyMap<string, PlacementResult>;

/**
 * How often the placement is retried with the instances in a different order, to find a better result. The
 * number is small, because each retry repeats the whole computation.
 */
const MAX_REORDERINGS = 3;

/** The most instances for which the placement is retried in a different order. More would take too long. */
const MAX_REORDERED = 200;

/**
 * Chooses nodes for several instances together.
 *
 * Soft rules, such as N+1 and exclusion tags, are broken only if no better node is available. The advice of
 * `hail` decides between equally good nodes.
 *
 * @param requests The requests in the order in which they get free resources, the most important first.
 */
export function placeInstances(facts: PlacementFacts, requests: readonly PlacementRequest[]): Placements {
  if (requests.length === 0) return new Map();

  let best = new Placer(facts).placeInOrder(requests);
  let order = requests;
  let last = best;

  // An instance that could go anywhere may have taken the only good place of another. Try again, and let the
  // badly placed instances choose first.
  const rounds = requests.length <= MAX_REORDERED ? MAX_REORDERINGS : 0;
  for (let round = 0; round < rounds; round++) {
    const badlyPlaced = order.filter(
      (request) => (request.move !== 'none' || isStart(request)) && !isWellPlaced(last.get(request.instance)),
    );
    const isOrderUnchanged = badlyPlaced.every((request, index) => order[index] === request);
    if (isOrderUnchanged) break;

    // Migrations stay last, because their demand depends on which guests have yet to boot on a node.
    order = [...new Set([...badlyPlaced, ...order])].sort(
      (left, right) => Number(left.move === 'live') - Number(right.move === 'live'),
    );
    last = new Placer(facts).placeInOrder(order);
    if (isBetter(last, best)) best = last;
  }

  return shareMemory(facts, requests, best);
}

/** Whether a request is for a guest that boots on the node where it already is. */
function isStart({ move, needs }: PlacementRequest): boolean {
  return move === 'none' && needs[0]?.on !== undefined;
}

/** Whether a request is for a guest that boots with its existing disks, on any node. */
function isBoot(request: PlacementRequest): boolean {
  return (request.move === 'cold' || isStart(request)) && request.needs.some(({ memory }) => memory > 0);
}

/**
 * The fraction of a node's spare memory that is shared among the guests that start there. Spare memory is
 * what remains after each guest has got its `minmem`.
 *
 * The fraction is below 1 because free memory fluctuates.
 */
const SPARE_SHARE = 0.9;

/**
 * Adds memory limits to the placements, so that all guests that start on one node fit.
 *
 * Ganeti checks only `minmem`, but starts a guest with all free memory up to its `maxmem` (hv_base.py,
 * _InstanceStartupMemory), so the first guest could leave too little for the next. The limits reserve
 * `minmem` for every guest, and give the remaining memory to the most important guests first.
 * Scenario: `a-guest-with-a-range-of-memory-leaves-room-for-the-next`.
 */
function shareMemory(
  facts: PlacementFacts,
  requests: readonly PlacementRequest[],
  placements: Placements,
): Placements {
  const limited = new Map(placements);
  const guestsByNode = Map.groupBy(listStartingGuests(facts, requests, placements), ({ fit }) => fit.node);

  for (const { name, free } of facts.targets) {
    const guests = guestsByNode.get(name) ?? [];
    if (free === undefined || guests.length < 2) continue;

    const required = guests.reduce((sum, { memory }) => sum + memory, 0);
    let spare = Math.floor(SPARE_SHARE * (free.memory - required));
    for (const { instance, fit, memory, extraMemory } of guests) {
      if (extraMemory > spare) limited.set(instance, { ...fit, memoryLimit: memory + spare });
      spare = Math.max(0, spare - extraMemory);
    }
  }
  return limited;
}

/** A guest that boots on its new node. */
interface StartingGuest {
  readonly instance: string;
  readonly fit: SuccessfulPlacement;
  /** The memory that the guest needs to start, in MiB, not counting huge pages. */
  readonly memory: number;
  /** The additional memory, up to its `maxmem`, that the guest takes if the node has it free, in MiB. */
  readonly extraMemory: number;
}

function listStartingGuests(
  facts: PlacementFacts,
  requests: readonly PlacementRequest[],
  placements: Placements,
): readonly StartingGuest[] {
  const guests: StartingGuest[] = [];

  for (const { instance, needs } of requests.filter(isBoot)) {
    const [need] = needs;
    const fit = placements.get(instance);
    if (fit?.kind !== 'fits' || need === undefined) continue;

    const { memory } = computeDemand(facts, fit.node ?? '', instance, need);
    const maxMemory = facts.layout?.instances.get(instance)?.memory ?? memory;
    const extraMemory = facts.survey?.needs.preallocating.has(instance) ? 0 : maxMemory - memory;
    guests.push({ instance, fit, memory, extraMemory });
  }
  return guests;
}

const MEMORY_KINDS = ['memory', 'hugeMemory'] as const;

/** Amounts of ordinary memory, huge pages and disk space, in MiB. */
interface Resources extends Record<(typeof MEMORY_KINDS)[number], number> {
  disk: SpaceByVolumeGroup;
}

/** Returns the resources that an instance takes on this node. */
function computeDemand(
  { survey, layout }: PlacementFacts,
  node: string,
  instance: string,
  need: InstanceResourceNeed,
): Resources {
  const { memory } = need;
  const disk = (need.disk > 0 && survey?.needs.volumes?.get(instance)) || {};
  if (memory === 0 || survey?.needs.preallocating.has(instance) !== true) {
    return { memory, hugeMemory: 0, disk };
  }

  // A guest with a `mem_path` preallocates its whole `maxmem`. That memory comes from the node's huge pages
  // if the path is backed by them, and otherwise from normal memory.
  const maxMemory = layout?.instances.get(instance)?.memory ?? memory;
  const hasHugePages = survey.answers.get(node)?.hugeMemory !== undefined;
  return hasHugePages
    ? { memory: 0, hugeMemory: maxMemory, disk }
    : { memory: maxMemory, hugeMemory: 0, disk };
}

/**
 * Whether an instance has been placed without breaking a placement rule. A violation of the instance policy
 * is ignored, because no other node of the group would avoid it.
 */
function isWellPlaced(placement: PlacementResult | undefined): boolean {
  return placement?.kind === 'fits' && placement.broken.every(({ rule }) => rule === 'instance-policy');
}

/** Whether the new placements are better than the old ones. They are not if any instance loses its place. */
function isBetter(next: Placements, before: Placements): boolean {
  const gains = [...before].map(
    ([name, placement]) => ratePlacement(next.get(name)) - ratePlacement(placement),
  );
  if (gains.some((gain) => gain !== 0)) return gains.every((gain) => gain >= 0);

  return compareBrokenRules(listBrokenRules(next), listBrokenRules(before)) < 0;
}

/** Returns 0 for no place, 1 for a place that is left to Ganeti's allocator, and 2 for a chosen node. */
function ratePlacement(placement: PlacementResult | undefined): number {
  if (placement?.kind !== 'fits') return 0;
  return placement.node === undefined ? 1 : 2;
}

function listBrokenRules(placements: Placements): readonly ViolatedPlacementRule[] {
  return [...placements.values()]
    .filter((placement) => placement.kind === 'fits')
    .flatMap(({ broken }) => broken);
}

/**
 * Finds the instances that should not move back to their original node, `home`. There are three reasons:
 * - That node lacks something that the instance needs, such as a bridge.
 * - The instance would take memory that is reserved for a guest that is down.
 * - The instance would break the placement rules more seriously there than on its current node.
 *
 * Each instance that may move back adds to the load of `home` before the next one is checked.
 *
 * @returns The objection for each such instance, by its name.
 */
export function findReasonsNotToMigrateBack(
  facts: PlacementFacts,
  instances: readonly string[],
  home: string,
): ReadonlyMap<string, string> {
  const placer = new Placer(facts);
  const group = facts.targets.find(({ name }) => name === home)?.group ?? '';
  const objections = new Map<string, string>();

  for (const instance of instances) {
    const assess = placer.createAssessor(instance, group);
    const brokenAtHome = assess(home);
    const brokenNow = assess(facts.layout?.instances.get(instance)?.primary ?? '');
    const lack = facts.survey?.mayBePrepared
      ? undefined
      : findUnmetRequirement(facts.survey, instance, home, true);

    if (lack !== undefined) {
      objections.set(instance, lack);
    } else if (compareBrokenRules(brokenAtHome, brokenNow) > 0) {
      objections.set(instance, describeBrokenRules(brokenAtHome));
    } else {
      const returned = placer.moveBack(instance, home);
      if (returned.kind === 'no-place') objections.set(instance, returned.because);
    }
  }
  return objections;
}

/** A target node, with the resources that are still free after the placements made so far. */
interface Room extends TargetNode {
  readonly free: Resources | undefined;
  instances: number;
  /** Whether memory is reserved here for a guest that has yet to boot. */
  hasReservedMemory?: boolean;
}

/** A possible node for an instance, and the soft rules that the instance would break there. */
interface Choice {
  readonly room: Room;
  readonly broken: readonly ViolatedPlacementRule[];
}

interface Reservation extends Choice {
  readonly demand: Resources;
}

type NoPlace = Extract<PlacementResult, { kind: 'no-place' }>;

/** Places instances one after the other, and remembers what each has taken. */
class Placer {
  readonly #facts: PlacementFacts;
  readonly #rooms: readonly Room[];
  /** The nodes that lack a bridge, file or storage of some instance. */
  readonly #lacking: readonly Room[];
  readonly #loads: Map<string, NodeLoad>;
  readonly #moved = new Map<string, PlacedInstance>();

  constructor(facts: PlacementFacts) {
    this.#facts = facts;
    this.#rooms = facts.targets.map((target) => {
      const { hugeMemory = 0, freeSpace: disk = {} } = facts.survey?.answers.get(target.name) ?? {};
      return { ...target, free: target.free && { ...target.free, hugeMemory, disk } };
    });
    this.#lacking = this.#rooms.filter(({ name }) => facts.survey?.answers.get(name)?.missing.length);
    this.#loads = new Map(facts.layout?.nodes);
    this.placeInOrder(facts.reserved ?? []);
  }

  /** Moves an instance to `home` in this plan, unless it would take reserved memory there. */
  moveBack(instance: string, home: string): PlacementResult {
    const room = this.#rooms.find(({ name }) => name === home);
    const original = this.#facts.layout?.instances.get(instance);

    if (room?.hasReservedMemory && room.free !== undefined && original?.adminState === 'up') {
      if (room.free.memory < original.memory) {
        return toNoPlace(`the memory of ${home} is reserved for an instance that is down`);
      }
      room.free.memory -= original.memory;
    }

    this.move(instance, home);
    return { kind: 'fits', node: home, broken: [] };
  }

  placeInOrder(requests: readonly PlacementRequest[]): Placements {
    // A DRBD instance can move only to its secondary node. Add its load there in advance, so that the
    // instances that are placed before it take that load into account.
    for (const { instance, move, needs } of requests) {
      if (move !== 'none') this.move(instance, needs[0]?.on);
    }

    return new Map(requests.map((request) => [request.instance, this.#place(request)]));
  }

  /**
   * Moves the instance's load to `node` in this plan, or back to its original node if `node` is undefined.
   */
  move(instance: string, node: string | undefined): void {
    const original = this.#facts.layout?.instances.get(instance);
    if (original === undefined) return;

    const moved = node === undefined ? original : copyInstanceWithNewPrimary(original, node);
    addOrSubtractInstanceLoad(this.#loads, this.#moved.get(instance) ?? original, -1);
    addOrSubtractInstanceLoad(this.#loads, moved, 1);
    this.#moved.set(instance, moved);
  }

  /** Returns a function that lists the soft rules that the instance would break on a node. */
  createAssessor(instance: string, group: string): (node: string) => readonly ViolatedPlacementRule[] {
    const original = this.#facts.layout?.instances.get(instance);
    if (original === undefined) return () => [];

    // Subtract the instance from a copy of its nodes' loads, so that its own memory and exclusion tags are
    // not counted against it.
    const current = this.#moved.get(instance) ?? original;
    const ownLoads = new Map<string, NodeLoad>();
    for (const name of [current.primary, current.secondary ?? '']) {
      const load = this.#loads.get(name);
      if (load !== undefined) ownLoads.set(name, load);
    }
    addOrSubtractInstanceLoad(ownLoads, current, -1);

    const loadOf = (name: string): NodeLoad | undefined => ownLoads.get(name) ?? this.#loads.get(name);
    const groupLoads = this.#rooms
      .filter((room) => room.group === group)
      .map((room) => loadOf(room.name))
      .filter((load) => load !== undefined);
    const assess = createPlacementRuleChecker(original, {
      source: loadOf(original.primary),
      group: groupLoads,
    });

    return (name) => {
      const load = loadOf(name);
      return load === undefined ? [] : assess(load);
    };
  }

  /** Reserves room on all nodes that the request needs, or on none of them. */
  #place(request: PlacementRequest): PlacementResult {
    const { instance, group, needs, move, tried = [] } = request;

    const chosen: Reservation[] = [];
    for (const need of needs) {
      const choice = this.#choose(request, need, chosen);
      if ('kind' in choice) {
        this.move(instance, undefined);
        return choice;
      }
      chosen.push({ ...choice, demand: this.#computeDemandOn(choice.room, request, need) });
    }
    for (const reservation of chosen) reserve(reservation, request);

    // Do not leave the choice to Ganeti's allocator if it might pick a node on which an earlier attempt has
    // failed, or one that lacks a bridge, file or storage. The allocator knows about neither.
    const mustNameNodes =
      tried.length > 0 ||
      this.#lacking.some((room) => room.group === group && this.#findLack(request, room.name));
    const [first] = chosen;
    const node = mustNameNodes || first?.room.free !== undefined ? first?.room.name : undefined;
    if (move !== 'none' && node !== undefined) this.move(instance, node);

    const fit: SuccessfulPlacement = { kind: 'fits', node, broken: first?.broken ?? [] };
    return mustNameNodes ? { ...fit, named: chosen.map(({ room }) => room.name) } : fit;
  }

  /** Returns the best node with the memory and disk space in `need`, or the reason why no node fits. */
  #choose(request: PlacementRequest, need: InstanceResourceNeed, taken: readonly Choice[]): Choice | NoPlace {
    const { instance, group, move, isCopied = false } = request;
    const { layout, advice } = this.#facts;
    const capable = this.#listCapableNodes(request, need);
    if ('kind' in capable) return capable;

    const original = layout?.instances.get(instance);
    const brokenEverywhere = original === undefined ? [] : checkInstancePolicy(original);
    const assess = move === 'none' ? () => brokenEverywhere : this.createAssessor(instance, group);
    const assessed = capable.map((room) => ({ room, broken: assess(room.name) }));

    // For a live migration, exclude the nodes that the migration tags forbid, because the migration would
    // fail or crash the guest. A guest that reboots on its new node may still go there.
    const allowed = assessed.filter(({ broken }) => move !== 'live' || broken[0]?.rule !== 'migration-tag');
    if (allowed.length === 0) return toNoPlace(`it cannot migrate: ${assessed[0]?.broken[0]?.text}`);

    const available = allowed.filter(({ room }) => !taken.some((choice) => choice.room === room));
    const fitting = available.filter(({ room }) => this.#hasRoom(room, request, need));
    const demand = this.#computeDemandOn(capable[0], request, need);
    const best = selectBest(this.#prefer(fitting, request), demand, advice?.get(instance));
    if (best !== undefined) return best;

    // No node is known to have room, but one that has not reported its free resources may have some.
    const unreported = available.filter(({ room }) => room.free === undefined);
    const [fallback] = isCopied ? [] : this.#prefer(unreported, request);
    if (fallback !== undefined) {
      return need.on === undefined ? { room: fallback.room, broken: brokenEverywhere } : fallback;
    }

    if (unreported.length === allowed.length) return toNoPlace('no possible node reports its free resources');
    return toNoPlace(describeShortage(demand));
  }

  /**
   * Returns the permitted target nodes that have the bridges, files and storage that the instance needs, or
   * the reason why there are none.
   * Scenario: `a-failover-avoids-nodes-that-lack-a-bridge-a-file-or-the-storage`.
   */
  #listCapableNodes(request: PlacementRequest, need: InstanceResourceNeed): readonly Room[] | NoPlace {
    const { on, not } = need;
    const possible = this.#rooms.filter(
      ({ name, group }) => (on === undefined ? group === request.group : name === on) && !not.includes(name),
    );
    if (possible[0] === undefined) return toNoPlace('its group has too few other online nodes');

    const { survey } = this.#facts;
    const capable = possible.filter(({ name }) => survey?.mayBePrepared || !this.#findLack(request, name));
    if (capable.length > 0) return capable;

    return { ...toNoPlace(this.#findLack(request, possible[0].name) ?? ''), isLacking: true };
  }

  #findLack({ instance, needs }: PlacementRequest, node: string): string | undefined {
    const getsDisks = needs.some(({ disk }) => disk > 0);
    return findUnmetRequirement(this.#facts.survey, instance, node, getsDisks);
  }

  #hasRoom(room: Room, request: PlacementRequest, need: InstanceResourceNeed): boolean {
    // Ganeti requires `minmem` of ordinary memory to be free, even for a guest on huge pages.
    const { free } = room;
    if (free === undefined || free.memory < need.memory) return false;

    // Ganeti stops an instance before it creates the volumes for a move, so that space must be known.
    const demand = this.#computeDemandOn(room, request, need);
    const spaceLeft = computeSpaceLeft(room, demand.disk);
    if (request.isCopied && need.disk > 0 && spaceLeft === Infinity) return false;

    return spaceLeft >= 0 && MEMORY_KINDS.every((kind) => free[kind] >= demand[kind]);
  }

  #computeDemandOn(
    room: Room | undefined,
    { instance, move }: PlacementRequest,
    need: InstanceResourceNeed,
  ): Resources {
    // Ganeti shrinks a migrating guest only to the target's free memory, which includes what we have reserved.
    const maxMemory = this.#facts.layout?.instances.get(instance)?.memory ?? need.memory;
    const memory = move === 'live' && room?.hasReservedMemory ? maxMemory : need.memory;
    return computeDemand(this.#facts, room?.name ?? '', instance, { ...need, memory });
  }

  /**
   * Narrows the possible targets to the nodes on which the instance's job is most likely to succeed at once.
   * This matters more than soft placement rules such as N+1.
   */
  #prefer(choices: readonly Choice[], request: PlacementRequest): readonly Choice[] {
    const { move, tried = [] } = request;
    const { survey } = this.#facts;
    const drawbacks: readonly ((room: Room) => number | boolean)[] = [
      // Prefer the nodes on which no earlier attempt has failed.
      // Scenario: `a-guest-that-is-down-tries-each-node-before-it-waits`.
      ({ name }) => tried.indexOf(name),
      ({ name }) => this.#findLack(request, name) !== undefined,
      // Avoid nodes that cannot write their files, for example because /run is full.
      // Scenario: `a-failover-avoids-a-node-with-a-full-run`.
      ({ isSick }) => isSick === true,
      // Scenario: `a-failover-avoids-a-node-whose-mount-hangs`.
      ({ name }) => survey !== undefined && !hasAnsweredForInstance(survey, request.instance, name),
      // Avoid nodes that another job has locked, but only if the guest is down while its job waits for the
      // lock.
      // Scenario: `a-failover-avoids-a-node-that-a-long-job-has-locked`.
      ({ isLocked }) => move === 'cold' && isLocked === true,
    ];

    // For each drawback, the most serious first, keep the nodes that have the least of it.
    let remaining = choices;
    for (const rate of drawbacks) {
      const least = Math.min(...remaining.map(({ room }) => Number(rate(room))));
      remaining = remaining.filter(({ room }) => Number(rate(room)) === least);
    }
    return remaining;
  }
}

/** Subtracts what an instance needs from the free resources of its chosen node. */
function reserve({ room, demand }: Reservation, request: PlacementRequest): void {
  if (request.move !== 'none') room.instances += 1;
  if (isBoot(request)) room.hasReservedMemory = true;
  if (room.free === undefined) return;

  for (const kind of MEMORY_KINDS) room.free[kind] -= demand[kind];
  room.free.disk = Object.fromEntries(
    Object.entries(room.free.disk).map(([group, space]) => [group, space - (demand.disk[group] ?? 0)]),
  );
}

/**
 * Returns the space that the fullest of these volume groups would have left. A group whose space the node has
 * not reported is left to Ganeti's own check.
 */
function computeSpaceLeft({ free }: Room, demand: SpaceByVolumeGroup): number {
  return Math.min(...Object.entries(demand).map(([group, space]) => (free?.disk[group] ?? Infinity) - space));
}

function toNoPlace(because: string): NoPlace {
  return { kind: 'no-place', because };
}

/**
 * The tolerance for comparing the free resources of nodes. For example, if the best node has 100 GiB free, a
 * node with 90 GiB is just as good.
 *
 * Small fluctuations could otherwise make a failover choose another node than `gnt-ha check` has predicted.
 */
const ROOMY_SHARE = 0.9;

/**
 * Chooses the best target node. The criteria are, in this order:
 * - the least serious violations of placement rules
 * - the advice of `hail`
 * - the most free memory or disk space
 * - the fewest instances
 */
function selectBest(
  fitting: readonly Choice[],
  { disk }: Resources,
  advised: string | undefined,
): Choice | undefined {
  const [leastBroken] = fitting.toSorted((left, right) => compareBrokenRules(left.broken, right.broken));
  const equallyGood = fitting.filter(
    ({ broken }) => compareBrokenRules(broken, leastBroken?.broken ?? []) === 0,
  );

  const advisedChoice = equallyGood.find(({ room }) => room.name === advised);
  if (advisedChoice !== undefined) return advisedChoice;

  const freeOf = ({ room }: Choice): number =>
    Object.keys(disk).length > 0 ? computeSpaceLeft(room, disk) : (room.free?.memory ?? 0);
  const mostFree = Math.max(...equallyGood.map(freeOf));
  const roomy = equallyGood.filter((choice) => freeOf(choice) >= ROOMY_SHARE * mostFree);
  return roomy.toSorted((left, right) => left.room.instances - right.room.instances)[0];
}

function describeShortage({ memory, hugeMemory, disk }: Resources): string {
  const needs: string[] = [];
  if (memory > 0) needs.push(`${memory} MiB of memory`);
  if (hugeMemory > 0) needs.push(`${hugeMemory} MiB of huge pages`);
  for (const [group, space] of Object.entries(disk)) needs.push(`${space} MiB of disk in ${group}`);

  return `no online node of its group has ${needs.join(' and ')} free, apart from what more important instances need`;
}
