// Decides the steps that empty a node and bring it back.

import { parenthesize } from '../../env/format.ts';
import { shell } from '../../env/quote.ts';
import type { UnfinishedJob } from '../../ganeti/jobs.ts';
import { describeInstanceState } from '../../instances/rules/health.ts';
import { describeUnusableDrbdCopy, findUnusableDrbdCopy } from '../../instances/rules/mirror.ts';
import { adviseOnPermissionRefusal } from '../../permissions/rules/context.ts';
import { MASTER_MOVE_REFUSED_MESSAGE } from '../../permissions/rules/observe-only.ts';
import {
  findPermissionRefusal,
  type PermissionRefusal,
  predictPermissionRefusal,
} from '../../permissions/rules/table.ts';
import { advise, formatRemedy, formatWithRemedy } from '../../problems/remedy.ts';
import { findEvacuationMode } from '../../state/incident-tags.ts';
import {
  FENCING_REHEARSAL_TAG,
  isInMaintenance,
  SHUTDOWN_TAG,
  WAS_DRAINED_TAG,
  WAS_STANDBY_TAG,
} from '../../state/maintenance-tags.ts';
import type {
  InstanceMaintenanceFacts,
  InstanceMove,
  MaintenanceFacts,
  NodeUnderMaintenance,
} from './facts.ts';
import { planMovesBackToNode } from './failback.ts';
import { mayAnyInstanceMigrate, planMovesOffNode } from './moves.ts';
import { describeResyncs } from './resync.ts';
import { formatRollingMaintenanceTag, hasInstanceStoppedTag, listTagsOfTemporaryMove } from './tags.ts';

/** Whether the instance has disks on the node, or returns to it after the maintenance. */
export function isInstanceOnOrMovedFromNode(
  instance: InstanceMaintenanceFacts,
  node: NodeUnderMaintenance,
): boolean {
  return (
    [instance.primary, instance.secondary].includes(node.name) ||
    listTagsOfTemporaryMove(instance, node).length > 0
  );
}

/**
 * Returns why a maintenance must wait for Ganeti's job queue, if it must:
 * - The queue is drained.
 * - An unfinished job concerns a node or an instance in `names`.
 */
export function explainWaitForJobQueue(
  names: readonly string[],
  jobs: readonly UnfinishedJob[],
  queueDrained: boolean,
): string | undefined {
  if (queueDrained) {
    return 'the job queue is drained. Unless the master role moves now: gnt-cluster queue undrain';
  }

  const job = jobs.find(({ about, instances = [] }) =>
    [...about, ...instances].some((name) => names.includes(name)),
  );
  if (job === undefined) return undefined;

  return `job ${job.id} ${parenthesize(job.summary.join(', '))} has to end first`;
}

/**
 * Returns the jobs that a maintenance may have to wait for. A shutdown does not wait for a backup: it queues its
 * own jobs behind it, and the maintenance daemon then ends the backup as it does for a failover.
 * Scenario: `a-backup-is-ended-so-that-guests-migrate-before-a-reboot`.
 */
export function listAwaitedJobs(
  jobs: readonly UnfinishedJob[],
  isShutdown: boolean,
): readonly UnfinishedJob[] {
  const isBackup = ({ summary }: UnfinishedJob): boolean =>
    summary.every((op) => op.startsWith('BACKUP_EXPORT'));
  return isShutdown ? jobs.filter((job) => !isBackup(job)) : jobs;
}

/** The next step in beginning or ending the maintenance of a node. */
export type MaintenanceStep =
  /** Sets the maintenance tag, along with the `before` tags that record the node's earlier state. */
  | {
      readonly kind: 'mark';
      readonly drain: boolean;
      readonly before: readonly string[];
      readonly text: string;
    }
  | { readonly kind: 'unmark' | 'end-rehearsal' | 'undrain' | 'standby' | 'unstandby'; readonly text: string }
  | { readonly kind: 'disconnect' | 'connect'; readonly text: string }
  | { readonly kind: 'move'; readonly moves: readonly InstanceMove[] }
  | { readonly kind: 'wait' | 'refuse'; readonly text: string }
  /** No step remains. `left` describes each instance that is not where it should be. */
  | { readonly kind: 'done'; readonly left: readonly string[] };

/** Decides the next step in preparing a node to be switched off. Each step is safe to interrupt. */
export function decideEnterMaintenance(facts: MaintenanceFacts): MaintenanceStep {
  const { node, busy, isShutdown = false } = facts;
  const obstacle = findEmptyingObstacle(facts);
  if (obstacle !== undefined) return obstacle;

  // A drain costs the node its copy of Ganeti's configuration, so a shutdown avoids a useless one.
  // Scenario: `a-guest-that-cannot-migrate-is-shut-down-and-returns-with-its-node`.
  if (isShutdown && !isInMaintenance(node.tags) && !mayAnyInstanceMigrate(facts)) {
    return findNeededCopy(facts) ?? { kind: 'done', left: planMovesOffNode(facts).left };
  }

  if (busy !== undefined) return { kind: 'wait', text: busy };
  if (!isInMaintenance(node.tags) || needsDrain(facts)) return planMark(facts);

  if (node.isMaster) {
    if (node.standby) return { kind: 'wait', text: `another node becomes master instead of ${node.name}` };
    return { kind: 'standby', text: `Putting ${node.name} in standby, which moves the master role` };
  }

  const { moves, left } = planMovesOffNode(facts);
  if (moves.length > 0) return { kind: 'move', moves };

  return findUnsettledDeparture(facts) ?? findNeededCopy(facts) ?? decideStandby(facts, left);
}

/**
 * Returns the step `refuse` or `wait` if the node must not be taken out of service now, for example because
 * quorum depends on it.
 */
function findEmptyingObstacle(facts: MaintenanceFacts): MaintenanceStep | undefined {
  const { node, isNeeded, permissionContext, isShutdown } = facts;
  const { name, isMaster, problem } = node;
  if (node.offline) return { kind: 'refuse', text: `${name} is offline already` };
  if (problem !== undefined) return { kind: 'refuse', text: problem };
  if (isNeeded && !isShutdown) {
    const text = formatWithRemedy(`without ${name} the cluster has no quorum`, [
      ...advise('First return the nodes that are down or in maintenance. To list them, run', 'gnt-ha status'),
      ...advise(
        `If ${name} must go down sooner, shut all nodes down with "poweroff", and boot them together.`,
      ),
    ]);
    return { kind: 'refuse', text };
  }

  const switchoverRefusal = isMaster
    ? findPermissionRefusal(permissionContext, 'move-master-role')
    : undefined;
  const refusal = switchoverRefusal ?? findPermissionRefusal(permissionContext, 'drain');
  if (refusal !== undefined) return refuseOrWait(refusal, node);

  // Scenario: `a-maintenance-of-the-master-does-not-begin-while-a-confd-is-down`.
  const { roleObstacle } = facts;
  if (!isMaster || roleObstacle === undefined) return undefined;

  const text = formatWithRemedy(
    `${name} keeps the master role: ${roleObstacle.text}`,
    roleObstacle.remedy ?? [],
  );
  return { kind: roleObstacle.kind, text };
}

/** Decides the last steps after the instances have left: the standby, and the departure from Pacemaker. */
function decideStandby(
  { node, isShutdown, isRehearsal }: MaintenanceFacts,
  left: readonly string[],
): MaintenanceStep {
  // A node that is already shutting down gets no permanent standby and is not disconnected, because nobody
  // would undo either after its reboot.
  if (isShutdown) return { kind: 'done', left };
  if (!node.standby) return { kind: 'standby', text: `Putting ${node.name} in standby` };

  // Pacemaker would cut the power of a node in standby that is reset, or that loses its network. A node that
  // still has instances stays in Pacemaker, so that its failure is noticed.
  // Scenario: `a-node-in-maintenance-keeps-its-power-when-it-is-reset`.
  const mayDisconnect = left.length === 0 && !isRehearsal;
  const isConnected = node.connection === 'open' || node.connection === 'open-until-reboot';
  if (isConnected && mayDisconnect) {
    return { kind: 'disconnect', text: `Disconnecting Pacemaker from ${node.name}` };
  }
  if (node.connection === 'closing') {
    return { kind: 'wait', text: `the connection to ${node.name} has to end` };
  }

  return { kind: 'done', left };
}

/**
 * Decides whether a maintenance fails or waits when its next action is forbidden.
 *
 * For example, while ganeti-ha is paused, a new maintenance fails. One that has begun waits instead, so that
 * its node is not left half emptied.
 */
function refuseOrWait(refusal: PermissionRefusal, { tags, isMaster }: NodeUnderMaintenance): MaintenanceStep {
  if (refusal.kind === 'observe-only') return { kind: 'refuse', text: MASTER_MOVE_REFUSED_MESSAGE };

  // The maintenance of the master moves the role away. Other nodes may then name the new master a moment
  // before the local ssconf does. That is no error, so wait.
  const isHandingOver = isMaster && isInMaintenance(tags);
  const isReplaced = refusal.kind === 'newer-master' && !isHandingOver;
  const isPausedAtStart = refusal.kind === 'pause' && !isInMaintenance(tags);
  const isRefused = (isReplaced || isPausedAtStart) && !refusal.isUnknown;
  return {
    kind: isRefused ? 'refuse' : 'wait',
    text: `${refusal.text}. ${formatRemedy(adviseOnPermissionRefusal(refusal))}`,
  };
}

/**
 * Whether the node has yet to be drained. Ganeti cannot drain the master, so a master is only tagged, and is
 * drained after its role has moved. A shutdown does without the drain if harep would react to it.
 * Scenario: `a-reboot-drains-no-node-while-harep-is-active`.
 */
function needsDrain({ node, isShutdown, harepSuspensions = [] }: MaintenanceFacts): boolean {
  const isLeftUndrained = isShutdown === true && harepSuspensions.length > 0;
  return !node.drained && !node.isMaster && !isLeftUndrained;
}

function planMark(facts: MaintenanceFacts): MaintenanceStep {
  const { node, isShutdown = false } = facts;
  const { name, drained, standby, tags } = node;
  const before: string[] = [];
  if (!isInMaintenance(tags)) {
    if (drained) before.push(WAS_DRAINED_TAG);
    if (isShutdown) before.push(SHUTDOWN_TAG);
    if (standby && !isShutdown) before.push(WAS_STANDBY_TAG);
  }

  const drain = needsDrain(facts);
  const text = drain ? `Draining ${name}` : `Beginning the maintenance of ${name}`;
  return { kind: 'mark', drain, before, text };
}

/**
 * Returns a `wait` step if an instance has a running job or an interrupted migration. Migrating it now could
 * resume a stale guest process that the earlier migration has left behind.
 */
function findWait(instances: readonly InstanceMaintenanceFacts[]): MaintenanceStep | undefined {
  const busy = instances.find(({ state }) => state.kind === 'busy' || state.kind === 'interrupted');
  if (busy === undefined) return undefined;

  const { name, state } = busy;
  const remedy =
    state.kind === 'interrupted'
      ? `. If the maintenance daemon does not fix it: ${shell`gnt-ha repair ${name}`}`
      : '';
  return { kind: 'wait', text: `${name}: ${describeInstanceState(state)}${remedy}` };
}

/**
 * Whether the instance runs twice, is paused, or has an unknown state. Moving it is unsafe then, and waiting
 * does not help.
 */
function isInDoubt({ state }: InstanceMaintenanceFacts): boolean {
  return state.kind === 'twice' || state.kind === 'unknown' || state.kind === 'paused';
}

/**
 * Checks the guests after the migrations off the node. Returns `wait` if one is still busy, and `refuse` if
 * one is in an unexpected state, such as paused.
 */
function findUnsettledDeparture({ node, instances, settled }: MaintenanceFacts): MaintenanceStep | undefined {
  const concerned = instances.filter(
    ({ name, primary }) => primary === node.name || node.guests.includes(name) || settled.has(name),
  );
  const wait = findWait(concerned);
  if (wait !== undefined) return wait;

  const doubts: string[] = [];
  for (const instance of concerned) {
    const { name, state } = instance;
    const isDownAfterMove = state.kind === 'down' && settled.has(name);
    if (isInDoubt(instance) || isDownAfterMove) doubts.push(`${name}: ${describeInstanceState(state)}`);
  }

  const known = new Set(instances.map(({ name }) => name));
  for (const guest of node.guests) {
    if (!known.has(guest)) doubts.push(`${guest} runs on ${node.name}, but Ganeti does not know it`);
  }

  if (doubts.length === 0) return undefined;
  return { kind: 'refuse', text: `${doubts.join('; ')}. See: gnt-ha status --all` };
}

/**
 * Checks whether DRBD keeps the node from being switched off, and returns `wait` or `refuse` if so:
 * - A guest on the node is resyncing, so Ganeti cannot migrate it yet.
 * - A guest elsewhere has its only usable copy on the node.
 * Scenario: `a-node-with-the-only-usable-copy-of-a-guest-is-not-empty`.
 */
function findNeededCopy({ node, instances, settled }: MaintenanceFacts): MaintenanceStep | undefined {
  const running = instances.filter(({ state }) => state.kind === 'running');
  const leaving = running.filter(({ name, primary }) => primary === node.name && !settled.has(name));

  const dependent: InstanceMaintenanceFacts[] = [];
  const reasons: string[] = [];
  for (const instance of running.filter(({ secondary }) => secondary === node.name)) {
    const badCopy = findUnusableDrbdCopy(instance, instance.primary);
    if (badCopy !== undefined) {
      dependent.push(instance);
      reasons.push(`${instance.name} needs ${node.name}: ${describeUnusableDrbdCopy(badCopy)}`);
    }
  }

  const resyncs = describeResyncs([...leaving, ...dependent]);
  if (resyncs !== undefined) return { kind: 'wait', text: resyncs };
  return reasons.length === 0 ? undefined : { kind: 'refuse', text: reasons.join('; ') };
}

/** Returns why a rehearsal must not cut the power of the node now. */
export function findRehearsalFencingObstacle(facts: MaintenanceFacts): string | undefined {
  const { node, instances, isNeeded, busy } = facts;
  if (node.guests.length > 0) return `${node.guests.join(', ')} runs on ${node.name}`;

  // If Ganeti expects an instance on the node, the repairs would treat the fencing as a real failure of that
  // instance.
  const expected = instances.find(({ shouldRun, primary }) => shouldRun && primary === node.name);
  if (expected !== undefined) {
    return `Ganeti expects ${expected.name} to run on ${node.name}. If it may stay down: ${shell`gnt-instance shutdown ${expected.name}`}`;
  }

  // The node must still be drained, or it could get new instances or the master role just before it is
  // fenced.
  if (!node.drained) return `${node.name} is no longer drained`;
  if (isNeeded) return `without ${node.name} the cluster has no quorum`;
  return node.problem ?? busy;
}

/**
 * Decides the next step until the node is in service again, with the instances that left it for the
 * maintenance.
 */
export function decideLeaveMaintenance(facts: MaintenanceFacts): MaintenanceStep {
  const { node, busy, permissionContext } = facts;
  const { name, problem, tags } = node;
  const refusal = findPermissionRefusal(permissionContext, 'drain');

  // Connect the node even if it is offline in Ganeti, because `gnt-ha readmit` accepts only a connected node.
  const isDisconnected = node.connection !== undefined && node.connection !== 'open';
  if (isDisconnected && isInMaintenance(tags) && problem === undefined) {
    return refusal === undefined
      ? { kind: 'connect', text: `Connecting Pacemaker to ${name}` }
      : refuseOrWait(refusal, node);
  }

  if (node.offline) {
    return {
      kind: 'refuse',
      text: `${name} is offline in Ganeti. When it is healthy: ${shell`gnt-ha readmit ${name}`}`,
    };
  }
  if (problem !== undefined) return { kind: isWaitingInVain(facts) ? 'refuse' : 'wait', text: problem };
  if (busy !== undefined) return { kind: 'wait', text: busy };

  // Remove the tag of a fencing rehearsal first. While the node has that tag, a real failure would be taken
  // for the test, and its instances would not be repaired.
  if (tags.includes(FENCING_REHEARSAL_TAG)) {
    return { kind: 'end-rehearsal', text: `Ending the rehearsal of ${name}` };
  }
  if (!isInMaintenance(tags)) return { kind: 'done', left: [] };

  if (refusal !== undefined) return refuseOrWait(refusal, node);

  return decideRestore(node) ?? decideMovesBack(facts) ?? decideEnd(facts);
}

/** Returns the next step that undoes the maintenance's own standby or drain, if one is left. */
function decideRestore({ name, standby, drained, tags }: NodeUnderMaintenance): MaintenanceStep | undefined {
  if (standby && !tags.includes(WAS_STANDBY_TAG)) {
    return { kind: 'unstandby', text: `Taking ${name} out of standby` };
  }

  // Keep the node drained if it was drained before the maintenance or reports a fault, because it may be
  // broken.
  const staysDrained = tags.includes(WAS_DRAINED_TAG) || findEvacuationMode(tags) !== undefined;
  return drained && !staysDrained ? { kind: 'undrain', text: `Undraining ${name}` } : undefined;
}

/** Returns the moves back to the node that can start now, or a wait for the resyncs that delay the rest. */
function decideMovesBack(facts: MaintenanceFacts): MaintenanceStep | undefined {
  const planned = planMovesBackToNode(facts);
  const migrating = new Set(planned.filter(({ kind }) => kind === 'migrate').map(({ instance }) => instance));
  const delayed = facts.instances.filter(
    ({ name, resyncPercent }) => migrating.has(name) && resyncPercent !== undefined,
  );

  const moves = planned.filter((move) => !delayed.some(({ name }) => name === move.instance));
  if (moves.length > 0) return { kind: 'move', moves };

  const resyncs = describeResyncs(delayed);
  return resyncs === undefined ? undefined : { kind: 'wait', text: resyncs };
}

/**
 * Whether to stop waiting for a node to return to service. That is the case in Pacemaker's maintenance mode,
 * which only an administrator can end.
 *
 * A fencing rehearsal or a rolling maintenance keeps waiting, so that it leaves no node out of service.
 */
function isWaitingInVain({ permissionContext, node }: MaintenanceFacts): boolean {
  const isPartOfRun = node.tags.some(
    (tag) => tag === FENCING_REHEARSAL_TAG || tag.startsWith(formatRollingMaintenanceTag('rolling', '')),
  );
  return !isPartOfRun && predictPermissionRefusal(permissionContext, 'standby')?.kind === 'maintenance-mode';
}

/** Decides whether the maintenance tag can be removed, after all moves back to the node. */
function decideEnd({ node, instances, settled }: MaintenanceFacts): MaintenanceStep {
  const away = instances.filter(
    (instance) =>
      listTagsOfTemporaryMove(instance, node).length > 0 || hasInstanceStoppedTag(node.tags, instance.name),
  );
  const wait = findWait(away);
  if (wait !== undefined) return wait;

  const left: string[] = [];
  for (const [name, attempt] of settled) {
    if (attempt.kind === 'failed') left.push(`${name} (${attempt.message})`);
  }
  for (const { name, state } of away.filter(isInDoubt)) {
    if (!settled.has(name)) left.push(`${name} (${describeInstanceState(state)})`);
  }

  // Keep the node's maintenance tag until all instances are back, so that running the command again retries
  // the rest.
  return left.length > 0
    ? { kind: 'done', left }
    : { kind: 'unmark', text: `Ending the maintenance of ${node.name}` };
}
