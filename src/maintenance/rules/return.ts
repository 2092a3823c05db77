// Decides how instances return to a node that had failed, and which of its old volumes may be removed.

import type { MirrorState, ObservedMirror } from '../../instances/facts.ts';
import { describeState } from '../../instances/rules/health.ts';
import { describeGivenUp } from '../../instances/rules/mirror.ts';
import type { PlacementFacts } from '../../placement/facts.ts';
import { findObjectionsToReturn } from '../../placement/rules/place.ts';
import { readRepairTagState } from '../../repair/tags.ts';
import { findDeparturesSince, KEEP_VOLUMES, replacedTag } from '../../state/departure-tags.ts';
import { describeResyncs } from './resync.ts';
import type { MaintainedInstance } from './steps.ts';

export interface ReturningInstance extends MaintainedInstance {
  readonly mirror: MirrorState;
  readonly givenUp?: ObservedMirror['givenUp'];
  /** Its primary node is in the group of the node. */
  readonly isInGroup: boolean;
  /** Volumes on the node that have the names of its disks, although it has no disk there. Undefined if not known. */
  readonly oldVolumes: readonly string[] | undefined;
}

export interface ReturnFacts {
  readonly node: string;
  readonly instances: readonly ReturningInstance[];
  readonly places: PlacementFacts;
  readonly bringsBack: boolean;
  readonly removesVolumes: boolean;
}

export type ReturnStep =
  | { readonly kind: 'remove-volumes'; readonly volumes: readonly string[] }
  /** `mirror`: the node becomes its secondary node. `connect`: it is that already. `move`: the instance is stopped. */
  | { readonly kind: 'mirror' | 'connect' | 'migrate' | 'move' }
  | { readonly kind: 'untag'; readonly tags: readonly string[] };

/** What is still to do for one instance. Only the first step is taken; then everything is observed again. */
export interface ReturnPlan {
  readonly instance: string;
  readonly steps: readonly ReturnStep[];
  /** What has to end before any step. */
  readonly wait?: string;
  /** What these steps will not achieve, and why. Each is a clause without the name of the instance. */
  readonly left: readonly string[];
}

/** Has only the instances for which something is to do, or to tell. */
export function planReturns(facts: ReturnFacts): readonly ReturnPlan[] {
  const { node, instances, places, bringsBack, removesVolumes } = facts;
  const away = instances.filter(({ tags }) => bringsBack && findDeparturesSince(tags, node).length > 0);
  const movable = away.filter(
    (instance) => instance.primary !== node && findObstacle(instance, facts) === undefined,
  );
  const objections = findObjectionsToReturn(
    places,
    movable.map(({ name }) => name),
    node,
  );
  return instances.flatMap((instance): readonly ReturnPlan[] => {
    const { name, state, mirror, tags, oldVolumes } = instance;
    const isRemoving = removesVolumes && (oldVolumes?.length !== 0 || tags.includes(replacedTag(node)));
    if (!isRemoving && !away.includes(instance)) return [];
    const wait = (text: string) => [{ ...NOTHING, instance: name, wait: text }];
    if (state.kind === 'busy' || state.kind === 'interrupted') return wait(describeState(state));
    // The repair tries this node next. Scenario: `a-guest-returns-to-the-only-node-that-has-its-disk`.
    if (state.kind === 'down' && away.includes(instance) && readRepairTagState(tags).active !== undefined) {
      return wait('its repair has not started it yet. See: gnt-ha status --all');
    }
    if (mirror === 'syncing') return wait(describeResyncs([instance]) ?? 'its mirror is resyncing');
    const removal = isRemoving ? planRemoval(instance, node) : NOTHING;
    const moves = away.includes(instance) ? planMovesHome(instance, facts, objections.get(name)) : NOTHING;
    return [
      { instance: name, steps: [...removal.steps, ...moves.steps], left: [...removal.left, ...moves.left] },
    ];
  });
}

type PlanPart = Pick<ReturnPlan, 'steps' | 'left'>;

const NOTHING: PlanPart = { steps: [], left: [] };

function planRemoval(instance: ReturningInstance, node: string): PlanPart {
  const { tags, oldVolumes: volumes = [] } = instance;
  const doubt = findDoubtAboutVolumes(instance, node);
  if (doubt !== undefined) {
    const remedy =
      volumes.length === 0 ? '' : `. If you do not need them: ssh ${node} lvremove -f ${volumes.join(' ')}`;
    return { steps: [], left: [`keeps its old volumes: ${doubt}${remedy}`] };
  }
  const removal: readonly ReturnStep[] = volumes.length === 0 ? [] : [{ kind: 'remove-volumes', volumes }];
  return {
    steps: [...removal, { kind: 'untag', tags: tags.filter((tag) => tag === replacedTag(node)) }],
    left: [],
  };
}

/**
 * The name of a volume proves whose it is, but not that its data is anywhere else. A reinstalled instance has volumes of
 * the same names. Scenario: `old-volumes-stay-if-a-repair-has-given-up-their-data`.
 */
function findDoubtAboutVolumes(
  { tags, state, mirror, oldVolumes }: ReturningInstance,
  node: string,
): string | undefined {
  if (oldVolumes === undefined) return `${node} does not list its volumes`;
  if (oldVolumes.length === 0) return undefined;
  if (tags.includes(KEEP_VOLUMES)) return `they may have data that a repair has given up (${KEEP_VOLUMES})`;
  if (!tags.includes(replacedTag(node))) return 'no repair has recorded that it made a new copy of them';
  if (state.kind !== 'running') return describeState(state);
  return mirror === 'in-sync' ? undefined : 'it does not have two other copies that are in sync';
}

function planMovesHome(
  instance: ReturningInstance,
  facts: ReturnFacts,
  objection: string | undefined,
): PlanPart {
  const { storage, state, primary, secondary, mirror, tags } = instance;
  const { node } = facts;
  const untag = { kind: 'untag', tags: findDeparturesSince(tags, node) } as const;
  if (primary === node) {
    return ['running', 'stopped', 'user-down'].includes(state.kind)
      ? { steps: [untag], left: [] }
      : { steps: [], left: [`is back, but ${describeState(state)}`] };
  }
  const obstacle = findObstacle(instance, facts) ?? objection;
  if (obstacle !== undefined) return { steps: [], left: [`stays on ${primary}: ${obstacle}`] };
  const last = [{ kind: state.kind === 'running' ? 'migrate' : 'move' }, untag] as const;
  if (storage === 'shared' || (secondary === node && mirror === 'in-sync')) return { steps: last, left: [] };
  return { steps: [{ kind: secondary === node ? 'connect' : 'mirror' }, ...last], left: [] };
}

function findObstacle(
  instance: ReturningInstance,
  { node, removesVolumes }: ReturnFacts,
): string | undefined {
  const { storage, state, secondary, mirror, isInGroup, oldVolumes } = instance;
  if (!isInGroup) return 'that is another node group';
  if (storage === 'local') return 'it has only local disks';
  // Only a mirror that is in use shows whether it is in sync.
  if (state.kind !== 'running' && !(state.kind === 'stopped' && storage === 'shared')) {
    return describeState(state);
  }
  if (instance.givenUp?.node === node) {
    return `${describeGivenUp(instance.givenUp)}. See: gnt-ha status --all`;
  }
  if (storage === 'shared' || secondary === node) return undefined;
  if (mirror !== 'in-sync') return 'its mirror is not in sync';
  if (oldVolumes?.length === 0) return undefined;
  const obstacle = `its old volumes on ${node} are in the way of a new mirror`;
  const doubt = findDoubtAboutVolumes(instance, node);
  if (removesVolumes) return doubt && obstacle;
  return doubt === undefined ? `${obstacle}. Add: --remove-old-volumes` : `${obstacle}, and ${doubt}`;
}

/** A clause without the name of the instance. Empty for a step that is not worth a line. */
export function describeReturnStep(step: ReturnStep, node: string): string {
  switch (step.kind) {
    case 'remove-volumes':
      return `loses its old volumes on ${node}: ${step.volumes.join(' ')}`;
    case 'mirror':
      return `gets a new mirror on ${node}`;
    case 'connect':
      return `updates its copy on ${node}`;
    case 'migrate':
      return `migrates back to ${node}`;
    case 'move':
      return `moves back to ${node}, and stays stopped`;
    case 'untag':
      return '';
  }
}
