// Plans where the instances of a node go during its maintenance, and how they return afterwards.

import type { ConfiguredNode } from '../../ganeti/instances.ts';
import { isAwaitingStart, isStopped } from '../../instances/rules/health.ts';
import type {
  FailedTargets,
  PlacementFacts,
  PlacementRequest,
  PlacementResult,
} from '../../placement/facts.ts';
import { breaksInstancePolicy, describeBrokenRules } from '../../placement/rules/broken-rules.ts';
import { isNextTargetReady, orderFailedTargets } from '../../placement/rules/next-target.ts';
import { findReasonsNotToMigrateBack, placeInstances } from '../../placement/rules/place.ts';
import { readRepairTagState } from '../../repair/tags.ts';
import type {
  InstanceMaintenanceFacts,
  InstanceMove,
  MaintenanceFacts,
  NodeUnderMaintenance,
} from './facts.ts';
import {
  findTemporaryMoveTags,
  formatTemporaryMoveTags,
  hasInstanceStoppedTag,
  parseTemporaryMoveTags,
} from './tags.ts';

/** The moves that empty a node as far as possible. */
interface DeparturePlan {
  readonly moves: readonly InstanceMove[];
  /** The name of each instance that cannot leave, with the reason. */
  readonly left: readonly string[];
}

function listRunningOnNode({ node, instances }: MaintenanceFacts): readonly InstanceMaintenanceFacts[] {
  return instances.filter(({ state, primary }) => state.kind === 'running' && primary === node.name);
}

/**
 * Returns the requests that keep planned moves from taking the memory of guests that are down. Such a guest
 * needs its own node, or the target of its failover if that node is offline.
 * Scenario: `no-migration-takes-the-memory-of-a-guest-that-is-retried`.
 */
export function listReservations(
  instances: readonly InstanceMaintenanceFacts[],
  nodes: readonly Pick<ConfiguredNode, 'name' | 'group' | 'offline'>[],
): readonly PlacementRequest[] {
  const down = instances.filter(({ shouldRun, state }) => shouldRun && isAwaitingStart(state));
  const requests: PlacementRequest[] = [];

  for (const { name: instance, storage, state, primary, secondary, memory, tags } of down) {
    const { group = '', offline = false } = nodes.find(({ name }) => name === primary) ?? {};
    const isUnderRepair = state.kind === 'busy' || readRepairTagState(tags).active !== undefined;
    const need = { memory, disk: 0, not: [] };

    if (!offline) {
      requests.push({ instance, group, move: 'none', needs: [{ ...need, on: primary }] });
    } else if (isUnderRepair && storage !== 'local') {
      requests.push({ instance, group, move: 'cold', needs: [{ ...need, on: secondary }] });
    }
  }
  return requests;
}

/** Returns a placement request for each running instance that still has to migrate off the node. */
export function listMigrationRequests(facts: MaintenanceFacts): readonly PlacementRequest[] {
  return listRunningOnNode(facts)
    .filter(({ name, storage }) => storage !== 'local' && mayTryTarget(name, facts))
    .map(({ name, storage, primary, secondary, memory }) => {
      const { tried, resting } = findFailedTargets(name, facts);
      const on = storage === 'mirrored' ? secondary : undefined;
      const needs = [{ memory, disk: 0, on, not: [primary, ...resting] }];
      return { instance: name, group: facts.node.group, move: 'live', needs, tried };
    });
}

/**
 * Whether this command has yet to move the instance, or its last migration has failed in Ganeti. A job that
 * somebody has canceled is not repeated.
 */
function mayTryTarget(instance: string, { settled, tried }: MaintenanceFacts): boolean {
  const result = settled.get(instance);
  if (result === undefined) return true;

  const lastTarget = result.targets?.at(-1);
  return lastTarget !== undefined && tried?.get(instance)?.includes(lastTarget) === true;
}

/**
 * Returns the failed targets of an instance. A node that this command has tried rests until the next command,
 * because an administrator or a shutdown is waiting for the result.
 * Scenario: `a-maintenance-tries-each-target-once`.
 */
function findFailedTargets(instance: string, { settled, tried }: MaintenanceFacts): FailedTargets {
  const inQueue = tried?.get(instance) ?? [];
  const own = settled.get(instance)?.targets ?? [];
  return orderFailedTargets([...inQueue, ...own].map((node) => ({ node, isResting: own.includes(node) })));
}

/**
 * Plans to migrate or stop the node's running instances. Instances with a running resync are left for later.
 */
export function planMovesOffNode(facts: MaintenanceFacts): DeparturePlan {
  const { places, settled, mayStop } = facts;
  const placements = placeInstances(places, listMigrationRequests(facts));
  const moves: InstanceMove[] = [];
  const left: string[] = [];

  for (const instance of listRunningOnNode(facts)) {
    const placement = placements.get(instance.name);
    const hasTarget = isNextTargetReady(placement, findFailedTargets(instance.name, facts));

    const attempt = settled.get(instance.name);
    if (attempt !== undefined && !hasTarget) {
      const why = attempt.kind === 'done' ? 'its job has not moved it' : attempt.message;
      left.push(`${instance.name} (${why})`);
      continue;
    }
    if (instance.resyncPercent !== undefined) continue;

    if (hasTargetNode(placement) || mayStop) {
      moves.push(planDeparture(instance, placement, facts));
    } else {
      left.push(`${instance.name} (${explainWhyInstanceCannotMigrate(instance, placement, places)})`);
    }
  }
  return { moves, left };
}

/** Whether an instance has a node to migrate to, or may have one when its current job has ended. */
export function mayAnyInstanceMigrate(facts: MaintenanceFacts): boolean {
  const isAnyBusy = facts.instances.some(
    ({ primary, storage, state }) =>
      primary === facts.node.name && storage !== 'local' && state.kind === 'busy',
  );
  return (
    isAnyBusy || [...placeInstances(facts.places, listMigrationRequests(facts)).values()].some(hasTargetNode)
  );
}

function hasTargetNode(placement: PlacementResult | undefined): boolean {
  return placement?.kind === 'fits' && placement.node !== undefined;
}

/**
 * Returns the move that migrates the instance to its chosen target node, or stops it if no target was found.
 */
function planDeparture(
  instance: InstanceMaintenanceFacts,
  placement: PlacementResult | undefined,
  { places, settled }: MaintenanceFacts,
): InstanceMove {
  const { name, storage, primary, tags } = instance;
  const place = placement?.kind === 'fits' ? placement : undefined;
  const broken = place?.broken ?? [];

  // Keep the instance's original node across several maintenances. After moving from A to B and on to C, the
  // instance returns to A. After a failed attempt, the tags name that attempt's target instead of B.
  const earlier = parseTemporaryMoveTags(tags);
  const expectedAt = [primary, settled.get(name)?.targets?.at(-1)];
  const home = earlier?.at !== undefined && expectedAt.includes(earlier.at) ? earlier.home : primary;
  const set = formatTemporaryMoveTags({ home, at: place?.node ?? primary });

  const move = {
    instance: name,
    ignoresPolicy: breaksInstancePolicy(broken),
    target: storage === 'shared' ? place?.node : undefined,
    connects: storage === 'mirrored',
    set,
    remove: findTemporaryMoveTags(tags).filter((tag) => !set.includes(tag)),
  };
  if (place?.node === undefined) {
    return {
      ...move,
      kind: 'stop',
      text: `stops (${explainWhyInstanceCannotMigrate(instance, placement, places)})`,
    };
  }

  const caveat =
    broken.length === 0 ? '' : `; GNH460 nothing fits better, although ${describeBrokenRules(broken)}`;
  return { ...move, kind: 'migrate', text: `migrates to ${place.node}${caveat}` };
}

/** Returns why the instance cannot migrate. */
export function explainWhyInstanceCannotMigrate(
  { storage, secondary }: InstanceMaintenanceFacts,
  placement: PlacementResult | undefined,
  { targets }: PlacementFacts,
): string {
  if (storage === 'mirrored' && !targets.some(({ name }) => name === secondary)) {
    return `its other node ${secondary} cannot take it`;
  }
  return placement?.kind === 'no-place' ? placement.because : 'it has only local disks';
}

/**
 * Plans the moves that undo a maintenance: migrations back to the node, restarts, and reconnected mirrors.
 */
export function planMovesBackToNode({
  node,
  places,
  instances,
  settled,
}: MaintenanceFacts): readonly InstanceMove[] {
  const moves = instances
    .filter(({ name }) => !settled.has(name))
    .map((instance) => planMoveBack(instance, node))
    .filter((move) => move !== undefined);

  // Check that the instances still fit on their original node. Other instances may have been placed there
  // meanwhile, or the node's tags may have changed.
  const migrating = moves.filter(({ kind }) => kind === 'migrate').map(({ instance }) => instance);
  const objections = findReasonsNotToMigrateBack(places, migrating, node.name);

  return moves.map((move) => {
    const objection = objections.get(move.instance);
    if (objection !== undefined) {
      return { ...move, kind: 'forget', text: `stays where it is: ${objection}`, target: undefined };
    }

    const ignoresPolicy = places.layout?.instances.get(move.instance)?.policyViolation !== undefined;
    return { ...move, ignoresPolicy };
  });
}

/** Returns the move that undoes the maintenance for one instance, or undefined if none is needed or safe. */
function planMoveBack(
  instance: InstanceMaintenanceFacts,
  node: NodeUnderMaintenance,
): InstanceMove | undefined {
  const { name, storage, state, primary, secondary, tags } = instance;
  const isRunning = state.kind === 'running';
  if (!isRunning && !isStopped(state)) return undefined;

  const isHomeNode = parseTemporaryMoveTags(tags)?.home === node.name;
  const hasMirrorOnNode = storage === 'mirrored' && [primary, secondary].includes(node.name);
  const connects = hasMirrorOnNode && isRunning;
  const move = {
    instance: name,
    target: undefined,
    connects,
    set: [],
    remove: isHomeNode ? findTemporaryMoveTags(tags) : [],
  };

  // Scenario: `an-instance-that-a-second-maintenance-has-stopped-starts-again`.
  const wasStoppedHere = !isRunning && primary === node.name && hasInstanceStoppedTag(node.tags, name);
  if (wasStoppedHere) return { ...move, kind: 'start', text: 'starts again' };

  if (!isHomeNode) return connects ? { ...move, kind: 'connect', text: 'connects its mirror' } : undefined;
  if (!mayMigrateBack(instance, node)) return { ...move, kind: 'forget', text: 'stays where it is' };

  const target = storage === 'shared' ? node.name : undefined;
  return { ...move, kind: 'migrate', text: `migrates back to ${node.name}`, target };
}

/** Whether the instance still runs where the maintenance has put it, and its home node can take it. */
function mayMigrateBack(instance: InstanceMaintenanceFacts, home: NodeUnderMaintenance): boolean {
  const { storage, state, primary, secondary, tags } = instance;
  const isWhereItWasPut = primary === parseTemporaryMoveTags(tags)?.at && primary !== home.name;
  const hasMirrorMoved = storage === 'mirrored' && secondary !== home.name;
  return state.kind === 'running' && isWhereItWasPut && !hasMirrorMoved && !home.drained;
}
