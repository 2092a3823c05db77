// Finds the failed nodes without which a guest stays down, so that the node agent can bring them back.

import { isGuestAbsent } from '../../instances/rules/health.ts';
import { listTagsObsoleteOnReturnToNode } from '../../state/former-node-tags.ts';
import { findUnfixedFaults } from '../../state/incident-tags.ts';
import type { NeededNodes } from '../../state/repair-state.ts';
import type { InstanceRepairPlan, RepairFacts, RepairInstance, RepairPlan } from '../facts.ts';
import { diagnoseInstance, getStorageKind } from './diagnose.ts';
import { isOwnStartOrFailoverJob, isStartOrFailover } from './jobs.ts';
import { findRepairObstacle } from './problems.ts';

/** How long a start without progress keeps the failed nodes off. A healthy start on Ceph can take a minute. */
const MAX_START_MS = 120_000;

/**
 * Returns the nodes out of service that could bring back a guest which no repair is about to start.
 *
 * @param offline The nodes that were offline in Ganeti when the plan was made.
 */
export function findNeededNodes(
  { instances }: RepairPlan,
  facts: RepairFacts,
  offline: readonly string[],
): NeededNodes {
  const { nodes } = facts;
  const failed = [...nodes.values()].filter(({ name, isFenced }) => isFenced || offline.includes(name));
  const failedNames = failed.map(({ name }) => name);
  const absent = instances.filter(
    ({ subject }) => subject.adminState === 'up' && isGuestAbsent(subject.observed.state),
  );

  // The plan lists the most important instance first, and that one is named in messages.
  const instanceByNode = new Map<string, string>();
  for (const plan of absent.filter((other) => !isBeingRecovered(other))) {
    for (const node of listNeededNodes(plan, nodes, failedNames)) {
      if (!instanceByNode.has(node)) instanceByNode.set(node, plan.instance);
    }
  }

  // Starts that hang keep no node off for long. Their file server may have its disks on that very node.
  // Scenario: `starts-that-hang-do-not-keep-the-node-of-their-file-server-off`.
  const agesMs = facts.jobs
    .filter(isOwnStartOrFailoverJob)
    .flatMap(({ runningSinceMs }) => (runningSinceMs ? [Math.abs(facts.nowMs - runningSinceMs)] : []));
  const isStuck = agesMs.length > 0 && agesMs.every((ageMs) => ageMs >= MAX_START_MS);

  return {
    offline,
    possiblyUp: offline.filter((node) => nodes.get(node)?.state !== 'dead'),
    isRecovering: absent.some(isBeingRecovered) && !isStuck,
    nodes: [...instanceByNode].map(([node, instance]) => ({ node, instance })),
  };
}

/** Whether a start or failover of the guest is under way, or only waits for its turn. */
function isBeingRecovered(plan: InstanceRepairPlan): boolean {
  const { state, diagnosis, action } = plan;
  if (state !== 'pending' && state !== 'needs-repair') return false;
  if (diagnosis.kind !== 'broken') return findRepairObstacle(plan) === 'busy';

  // While a DRBD guest starts on its new primary node, the diagnosis already names the step after the failover.
  // Scenario: `a-fenced-node-is-switched-on-only-after-the-failovers`.
  if (diagnosis.step === 'replace-secondary') return plan.subject.observed.state.kind === 'busy';
  if (!isStartOrFailover(diagnosis.step)) return false;

  return action.kind !== 'wait' || !['no-resources', 'retry-later', 'other-job'].includes(action.wait);
}

/**
 * Returns the failed nodes without which this absent guest cannot run. A guest that fails to start needs only a
 * node that it had to leave, because it is known to have run there.
 * Scenarios: `a-guest-that-fails-to-start-switches-no-other-node-on`, `a-fenced-master-is-switched-on-for-a-guest-that-starts-nowhere-else`.
 */
function listNeededNodes(
  plan: InstanceRepairPlan,
  nodes: RepairFacts['nodes'],
  failed: readonly string[],
): readonly string[] {
  const { primary, secondary, observed, tags } = plan.subject;
  const obstacle = findRepairObstacle(plan);
  const failsToStart = plan.state === 'failed' || plan.lack !== undefined;

  const lacksRoom = obstacle === 'no-resources' && !failsToStart;
  if (lacksRoom && getStorageKind(plan.subject) === 'shared') {
    return failed.filter((node) => nodes.get(node)?.group === nodes.get(primary)?.group);
  }

  const waitsForSecondary = observed.state.kind === 'down' && obstacle === 'node-unknown';
  const lacksGoodCopy = obstacle === 'old-copy' || obstacle === 'bad-copy';
  const needsOwnNodes = failed.includes(primary) || lacksRoom || waitsForSecondary || lacksGoodCopy;
  return failed.filter(
    (node) =>
      (needsOwnNodes && (node === primary || node === secondary)) ||
      (failsToStart && listTagsObsoleteOnReturnToNode(tags, node).length > 0),
  );
}

/**
 * Returns the guests without a repair policy that are down on a node which has just returned to service.
 * ganeti-watcher would start them too, but up to five minutes later.
 */
export function listGuestsToStartAfterReturn(
  { instances }: RepairPlan,
  nodes: RepairFacts['nodes'],
): readonly string[] {
  return instances
    .filter(({ state, subject }) => state === 'not-allowed' && nodes.get(subject.primary)?.hasJustReturned)
    .filter((plan) => canStartInPlace(plan, nodes))
    .map(({ instance }) => instance);
}

/** Whether a guest is down, and can start on its primary node. A drain does not keep it from starting there. */
function canStartInPlace({ subject, diagnosis }: InstanceRepairPlan, nodes: RepairFacts['nodes']): boolean {
  const primary = nodes.get(subject.primary);
  const secondary = nodes.get(subject.secondary ?? '');
  const isOnlyDrained = primary?.state === 'drained' && findUnfixedFaults(primary.tags).length === 0;
  const inPlace = isOnlyDrained
    ? diagnoseInstance(subject, { primary: { ...primary, state: 'online' }, secondary, hasOtherNode: false })
    : diagnosis;

  return inPlace.kind === 'broken' && inPlace.step === 'start';
}

/** The longest wait of a reinstallation for the other failovers, the power-on and the boot of a node. */
const RETURN_WAIT_MS = 30 * 60_000;

/**
 * Returns how long after the beginning of its repair an instance may be reinstalled. Its data is not given up
 * while ganeti-ha is bringing back a node that has it, unless an administrator has asked for the repair.
 * Scenario: `no-instance-is-reinstalled-while-its-node-is-switched-on`.
 */
export function chooseReinstallDelayMs({
  instance: { primary, secondary = primary },
  nodes,
  reinstallDelayMs = 0,
}: Pick<RepairFacts, 'nodes' | 'reinstallDelayMs'> & { readonly instance: RepairInstance }): number {
  const isDataExpectedBack = [primary, secondary].some((node) => nodes.get(node)?.isExpectedBack);
  return isDataExpectedBack && reinstallDelayMs > 0 ? RETURN_WAIT_MS : reinstallDelayMs;
}
