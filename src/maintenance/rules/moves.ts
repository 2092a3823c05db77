// Plans where the instances of a node go during its maintenance, and how they return afterwards.

import type {
  FailedTargets,
  PlacementFacts,
  PlacementRequest,
  PlacementResult,
} from '../../placement/facts.ts';
import { breaksInstancePolicy, describeBrokenRules } from '../../placement/rules/broken-rules.ts';
import { isNextTargetReady, orderFailedTargets } from '../../placement/rules/next-target.ts';
import { placeInstances } from '../../placement/rules/place.ts';
import { planFormerNodeTags } from '../../state/former-node-tags.ts';
import type { InstanceMaintenanceFacts, InstanceMove, MaintenanceFacts } from './facts.ts';

/** The moves that empty a node as far as possible. */
interface DeparturePlan {
  readonly moves: readonly InstanceMove[];
  /** The name of each instance that cannot leave, with the reason. */
  readonly left: readonly string[];
}

function listRunningOnNode({ node, instances }: MaintenanceFacts): readonly InstanceMaintenanceFacts[] {
  return instances.filter(({ state, primary }) => state.kind === 'running' && primary === node.name);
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
  { places }: MaintenanceFacts,
): InstanceMove {
  const { name, storage, primary, tags } = instance;
  const place = placement?.kind === 'fits' ? placement : undefined;
  const broken = place?.broken ?? [];

  const move = {
    instance: name,
    ignoresPolicy: breaksInstancePolicy(broken),
    target: storage === 'shared' ? place?.node : undefined,
    connects: storage === 'mirrored',
    isDeparture: true,
    ...planFormerNodeTags(tags, primary),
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
