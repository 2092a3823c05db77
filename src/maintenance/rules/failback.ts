// Decides how instances return to a node after its failure or its maintenance, and which of its old volumes may be removed.

import { quoteWord, shell } from '../../env/quote.ts';
import { describeInstanceState, isStopped } from '../../instances/rules/health.ts';
import { describeAcceptedDataLoss } from '../../instances/rules/mirror.ts';
import type { PlacementFacts } from '../../placement/facts.ts';
import { findReasonsNotToMigrateBack } from '../../placement/rules/place.ts';
import { readRepairTagState } from '../../repair/tags.ts';
import {
  formatReplacedDrbdCopyTag,
  KEEP_VOLUMES_TAG,
  listTagsObsoleteOnReturnToNode,
} from '../../state/former-node-tags.ts';
import type { InstanceMaintenanceFacts, InstanceMove, MaintenanceFacts } from './facts.ts';
import { describeResyncs } from './resync.ts';
import { hasInstanceStoppedTag, listTagsOfTemporaryMove } from './tags.ts';

/** An instance that may return to a readmitted node, or may have left volumes there. */
export interface FailbackInstance extends InstanceMaintenanceFacts {
  /** Whether the instance's primary node is in the same group as the readmitted node. */
  readonly isInGroup: boolean;
  /**
   * The leftover volumes on the readmitted node that are named like the instance's disks, if they are known.
   */
  readonly oldVolumes: readonly string[] | undefined;
}

/** The input of `planInstanceFailbacks`. */
export interface InstanceFailbackFacts {
  readonly node: string;
  readonly instances: readonly FailbackInstance[];
  readonly places: PlacementFacts;
  readonly bringsBack: boolean;
  readonly removesVolumes: boolean;
}

/** One step of an instance's return to a readmitted node. */
export type InstanceFailbackStep =
  | { readonly kind: 'remove-volumes'; readonly volumes: readonly string[] }
  /**
   * An operation that brings the instance back to the readmitted node:
   * - `mirror`: make that node the DRBD secondary.
   * - `connect`: reconnect the DRBD copy that the node already has.
   * - `migrate`: migrate the running instance.
   * - `move`: fail over the stopped instance.
   */
  | { readonly kind: 'mirror' | 'connect' | 'migrate' | 'move' }
  | { readonly kind: 'untag'; readonly tags: readonly string[] };

/** The remaining steps for one instance. Only the first is taken, and then everything is observed again. */
export interface InstanceFailbackPlan {
  readonly instance: string;
  readonly steps: readonly InstanceFailbackStep[];
  /** A description of the job, repair or resync that has to end before anything is done to the instance. */
  readonly wait?: string;
  /**
   * Messages on what cannot be done for the instance and why, such as "stays on node2: ...". The caller
   * prepends the instance's name.
   */
  readonly left: readonly string[];
}

/** Plans the moves back to the node, and the removal of old volumes. Unaffected instances get no plan. */
export function planInstanceFailbacks(facts: InstanceFailbackFacts): readonly InstanceFailbackPlan[] {
  const { node, instances, places, bringsBack } = facts;
  const departed = instances.filter(
    ({ tags }) => bringsBack && listTagsObsoleteOnReturnToNode(tags, node).length > 0,
  );
  const movable = departed
    .filter((instance) => instance.primary !== node && findObstacle(instance, facts) === undefined)
    .map(({ name }) => name);
  const objections = findReasonsNotToMigrateBack(places, movable, node);

  const plans: InstanceFailbackPlan[] = [];
  for (const instance of instances) {
    const { name } = instance;
    const isReturning = departed.includes(instance);
    const isRemoving = facts.removesVolumes && mayHaveLeftovers(instance, node);
    if (!isReturning && !isRemoving) continue;

    const wait = findWait(instance, isReturning);
    if (wait !== undefined) {
      plans.push({ ...NOTHING, instance: name, wait });
      continue;
    }

    const removal = isRemoving ? planRemoval(instance, node) : NOTHING;
    const moves = isReturning ? planMovesHome(instance, facts, objections.get(name)) : NOTHING;
    plans.push({
      instance: name,
      steps: [...removal.steps, ...moves.steps],
      left: [...removal.left, ...moves.left],
    });
  }
  return plans;
}

/**
 * Plans the moves that undo a maintenance: migrations back to the node, restarts, and reconnected mirrors. An
 * instance that a migration alone cannot bring back stays where it is.
 */
export function planMovesBackToNode({
  node,
  places,
  instances,
  settled,
}: MaintenanceFacts): readonly InstanceMove[] {
  const ready = instances.filter(
    ({ name, state }) => !settled.has(name) && (state.kind === 'running' || isStopped(state)),
  );

  // The job of a migration connects the mirror itself, and its resync is awaited beforehand.
  const returning = ready
    .filter(
      (instance) => instance.state.kind === 'running' && listTagsOfTemporaryMove(instance, node).length > 0,
    )
    .map(
      (instance): FailbackInstance => ({
        ...instance,
        mirror: 'in-sync',
        isInGroup: true,
        oldVolumes: [],
      }),
    );
  const plans = planInstanceFailbacks({
    node: node.name,
    instances: returning,
    places,
    bringsBack: !node.drained,
    removesVolumes: false,
  });

  return ready.flatMap((instance): readonly InstanceMove[] => {
    const { name, storage, state, primary, secondary } = instance;
    const remove = listTagsOfTemporaryMove(instance, node);
    const connects =
      state.kind === 'running' && storage === 'mirrored' && [primary, secondary].includes(node.name);
    const move = { instance: name, target: undefined, connects, set: [], remove };

    // Scenario: `an-instance-that-a-second-maintenance-has-stopped-starts-again`.
    const wasStoppedHere =
      isStopped(state) && primary === node.name && hasInstanceStoppedTag(node.tags, name);
    if (wasStoppedHere) return [{ ...move, kind: 'start', text: 'starts again' }];
    if (remove.length === 0) {
      return connects ? [{ ...move, kind: 'connect', text: 'connects its mirror' }] : [];
    }

    const { steps = [], left = [] } = plans.find((plan) => plan.instance === name) ?? {};
    if (steps[0]?.kind !== 'migrate') {
      return [{ ...move, kind: 'forget', text: left[0] ?? 'stays where it is' }];
    }

    const ignoresPolicy = places.layout?.instances.get(name)?.policyViolation !== undefined;
    const target = storage === 'shared' ? node.name : undefined;
    return [
      { ...move, kind: 'migrate', text: describeFailbackStep(steps[0], node.name), target, ignoresPolicy },
    ];
  });
}

type PlanPart = Pick<InstanceFailbackPlan, 'steps' | 'left'>;

const NOTHING: PlanPart = { steps: [], left: [] };

/**
 * Whether anything may need cleaning up after the instance has left the node:
 * - old volumes on the node
 * - the instance tag that says "the DRBD copy on this node was replaced"
 */
function mayHaveLeftovers({ oldVolumes, tags }: FailbackInstance, node: string): boolean {
  return oldVolumes === undefined || oldVolumes.length > 0 || tags.includes(formatReplacedDrbdCopyTag(node));
}

/** Returns what has to end before any step is taken for the instance. */
function findWait(instance: FailbackInstance, isReturning: boolean): string | undefined {
  const { state, mirror, tags } = instance;
  if (state.kind === 'busy' || state.kind === 'interrupted') return describeInstanceState(state);

  // If the instance is down and being repaired, wait. The repair is about to start it on the readmitted node.
  // Scenario: `a-guest-returns-to-the-only-node-that-has-its-disk`.
  const isUnderRepair = state.kind === 'down' && readRepairTagState(tags).active !== undefined;
  if (isReturning && isUnderRepair) return 'its repair has not started it yet. See: gnt-ha status --all';

  if (mirror === 'syncing') return describeResyncs([instance]) ?? 'its mirror is resyncing';
  return undefined;
}

function planRemoval(instance: FailbackInstance, node: string): PlanPart {
  const volumes = instance.oldVolumes ?? [];
  const doubt = findDoubtAboutVolumes(instance, node);
  if (doubt !== undefined) {
    return { steps: [], left: [`keeps its old volumes: ${addRemovalCommand(doubt, instance, node)}`] };
  }

  const steps: InstanceFailbackStep[] = [];
  if (volumes.length > 0) steps.push({ kind: 'remove-volumes', volumes });
  steps.push({ kind: 'untag', tags: instance.tags.filter((tag) => tag === formatReplacedDrbdCopyTag(node)) });
  return { steps, left: [] };
}

/** Appends the command with which an administrator removes volumes that ganeti-ha does not dare to remove. */
function addRemovalCommand(doubt: string, { oldVolumes = [] }: FailbackInstance, node: string): string {
  if (oldVolumes.length === 0) return doubt;
  return `${doubt}. If you do not need them: ${shell`ssh ${node} lvremove -f ${oldVolumes.map(quoteWord)}`}`;
}

/**
 * Returns why the instance's old volumes must not be removed, or undefined if that is safe.
 *
 * The volumes may hold the only copy of some data. For example, a reinstalled instance has new volumes with
 * the same names, but without the old data.
 * Scenario: `old-volumes-stay-if-a-repair-has-given-up-their-data`.
 */
function findDoubtAboutVolumes(
  { tags, state, mirror, oldVolumes }: FailbackInstance,
  node: string,
): string | undefined {
  if (oldVolumes === undefined) return `${node} does not list its volumes`;
  if (oldVolumes.length === 0) return undefined;

  if (tags.includes(KEEP_VOLUMES_TAG)) {
    return `they may have data that a repair has given up (${KEEP_VOLUMES_TAG})`;
  }
  if (!tags.includes(formatReplacedDrbdCopyTag(node))) {
    return 'no repair has recorded that it made a new copy of them';
  }

  if (state.kind !== 'running') return describeInstanceState(state);
  return mirror === 'in-sync' ? undefined : 'it does not have two other copies that are in sync';
}

function planMovesHome(
  instance: FailbackInstance,
  facts: InstanceFailbackFacts,
  objection: string | undefined,
): PlanPart {
  const { storage, state, primary, secondary, mirror, tags } = instance;
  const { node } = facts;
  const untag = { kind: 'untag', tags: listTagsObsoleteOnReturnToNode(tags, node) } as const;

  if (primary === node) {
    const isSettled = state.kind === 'running' || state.kind === 'stopped' || state.kind === 'user-down';
    if (isSettled) return { steps: [untag], left: [] };
    return { steps: [], left: [`is back, but ${describeInstanceState(state)}`] };
  }

  const obstacle = findObstacle(instance, facts) ?? objection;
  if (obstacle !== undefined) return { steps: [], left: [`stays on ${primary}: ${obstacle}`] };

  const steps: InstanceFailbackStep[] = [];
  const hasCurrentDataOnNode = storage === 'shared' || (secondary === node && mirror === 'in-sync');
  if (!hasCurrentDataOnNode) steps.push({ kind: secondary === node ? 'connect' : 'mirror' });
  steps.push({ kind: state.kind === 'running' ? 'migrate' : 'move' }, untag);
  return { steps, left: [] };
}

/** Returns why the instance cannot move back to the node, or undefined if it can. */
function findObstacle(
  instance: FailbackInstance,
  { node, removesVolumes }: InstanceFailbackFacts,
): string | undefined {
  const { storage, state, secondary, mirror, isInGroup, oldVolumes } = instance;
  if (!isInGroup) return 'that is another node group';
  if (storage === 'local') return 'it has only local disks';

  // A mirrored instance has to be running, because only a mirror in use shows whether it is in sync.
  const isMovable = state.kind === 'running' || (state.kind === 'stopped' && storage === 'shared');
  if (!isMovable) return describeInstanceState(state);

  if (instance.givenUp?.node === node) {
    return `${describeAcceptedDataLoss(instance.givenUp)}. See: gnt-ha status --all`;
  }

  const needsNewMirror = storage !== 'shared' && secondary !== node;
  if (!needsNewMirror) return undefined;
  if (mirror !== 'in-sync') return 'its mirror is not in sync';
  if (oldVolumes?.length === 0) return undefined;

  const obstacle = `its old volumes on ${node} are in the way of a new mirror`;
  const doubt = findDoubtAboutVolumes(instance, node);
  if (removesVolumes) return doubt && obstacle;
  if (doubt === undefined) return `${obstacle}. Add: --remove-old-volumes`;
  return `${obstacle}, and ${addRemovalCommand(doubt, instance, node)}`;
}

/**
 * Describes the step in a clause that follows the instance's name. Steps that are not printed get an empty
 * text.
 */
export function describeFailbackStep(step: InstanceFailbackStep, node: string): string {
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
