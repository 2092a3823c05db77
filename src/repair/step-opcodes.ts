// The opcodes of each step of a repair.

import {
  changePrimaryIfStillOnNode,
  failOverByChangingPrimary,
  failOverIfPrimaryUnchanged,
  GUEST_WAS_PAUSED_REASON,
  startInstanceIfAdminUp,
} from '../ganeti/job-preconditions.ts';
import {
  failover,
  InvalidNameInOpcodeError,
  ignoringInstancePolicy,
  type JobReason,
  limitMemory,
  type MoveDestination,
  migrate,
  move,
  type Opcode,
  reinstall,
  replaceSecondary,
  withReasonTrailEntry,
} from '../ganeti/opcodes.ts';
import { isStorageTimeoutError } from '../ganeti/start-errors.ts';
import { breaksInstancePolicy } from '../placement/rules/broken-rules.ts';
import type { RepairAction, RepairFacts, RepairInstance } from './facts.ts';
import { getStorageKind } from './rules/diagnose.ts';
import { isStartOrFailover } from './rules/jobs.ts';
import { permitsRepairType } from './rules/policy.ts';

interface StepContext extends Pick<RepairFacts, 'iallocator' | 'limits' | 'canFailOverInSteps'> {
  readonly why: JobReason;
  /**
   * Whether a failover is split into a change of the primary node and a start, which lets several failovers
   * run in parallel.
   */
  readonly isInSteps?: boolean;
}

/**
 * Builds the opcodes of one repair step.
 *
 * @throws InvalidNameInOpcodeError
 */
export function buildStepOpcodes(
  action: RepairAction,
  instance: RepairInstance,
  context: StepContext,
): readonly Opcode[] {
  const { step, memoryLimit } = action;
  const why = { ...context.why, text: `${step} of ${instance.name}: ${context.why.text}` };

  // All failovers and starts are submitted at once, so they carry rate limits with which Ganeti caps how many
  // run in parallel.
  if (isStartOrFailover(step)) {
    why.limits = buildRateLimits(instance, findRepairTargetNode(action, instance), context);
  }

  const target = action.target ?? instance.secondary;
  let ops =
    context.isInSteps === true && target !== undefined
      ? failOverByChangingPrimary(instance.name, target, why)
      : buildPlainOpcodes(action, instance, context, why);

  if (breaksInstancePolicy(action.broken)) ops = ignoringInstancePolicy(ops);
  if (memoryLimit !== undefined) ops = [...ops, limitMemory(instance.name, memoryLimit, why)];
  return ops;
}

/**
 * Returns the node on which a step puts the guest or its new disks, or undefined if the allocator chooses.
 */
export function findRepairTargetNode(
  { step, target }: RepairAction,
  { template, primary, secondary }: RepairInstance,
): string | undefined {
  if (step === 'start') return primary;
  return template === 'drbd' && (step === 'failover' || step === 'migrate') ? secondary : target;
}

/**
 * Returns Ganeti's rate limits for a failover or start: one for the cluster, and one for the target node.
 *
 * Each disk template has limits of its own, so that starts which hang on one kind of storage hold up no other.
 */
function buildRateLimits(
  { template }: RepairInstance,
  target: string | undefined,
  { limits }: StepContext,
): Readonly<Record<string, number>> {
  const name = ['gnt-ha failovers', template].join(' on ');
  const rateLimits = { [name]: limits.cluster };
  if (target !== undefined) rateLimits[`${name} to ${target}`] = limits.node;
  return rateLimits;
}

function buildPlainOpcodes(
  action: RepairAction,
  instance: RepairInstance,
  { iallocator, canFailOverInSteps = false }: StepContext,
  why: JobReason,
): readonly Opcode[] {
  const { step, start, target, mirror, retry } = action;
  const { name, adminState, primary } = instance;
  const otherNode: Exclude<MoveDestination, { kind: 'secondary' }> =
    target === undefined ? { kind: 'allocated', by: iallocator } : { kind: 'node', name: target };
  const destination: MoveDestination =
    getStorageKind(instance) === 'shared' ? otherNode : { kind: 'secondary' };

  switch (step) {
    case 'start':
      return [startInstanceIfAdminUp(name, why)];
    case 'replace-secondary':
      return [replaceSecondary(name, otherNode, why)];
    case 'migrate':
      return buildMigration(action, instance, destination, why);
    case 'failover': {
      // A failover fails if the primary node cannot close the disks, and locks two nodes while storage hangs.
      // In these cases, just change the primary node in Ganeti's configuration. This would not stop a running
      // guest, so the guest must be known to be down.
      const needsReassignment =
        retry?.isStuck === true || (canFailOverInSteps && hasStorageTimedOut(instance));
      const mayReassign = needsReassignment && instance.observed.state.kind === 'down';
      if (mayReassign && target !== undefined) return changePrimaryIfStillOnNode(name, primary, target, why);
      return failOverIfPrimaryUnchanged(name, primary, destination, why);
    }
    case 'move':
      if (target === undefined) throw new InvalidNameInOpcodeError('OP_INSTANCE_MOVE', '');
      return [move(name, target, why)];
    case 'reinstall': {
      const on = target === undefined ? iallocator : [target, mirror].filter((node) => node !== undefined);
      return reinstall(name, { on, isUp: adminState === 'up', start }, why);
    }
  }
}

/**
 * Whether the last start has failed because its node gave up waiting for shared storage, as `rbd map` does.
 */
function hasStorageTimedOut(instance: RepairInstance): boolean {
  return getStorageKind(instance) === 'shared' && isStorageTimeoutError(instance.failedStart?.error ?? '');
}

function buildMigration(
  { pending }: RepairAction,
  { name, adminState, observed }: RepairInstance,
  destination: MoveDestination,
  why: JobReason,
): readonly Opcode[] {
  // Ganeti migrates only running instances. A failover moves one that is down, and starts it if it should
  // run.
  if (adminState !== 'up' || observed.state.kind === 'down') return [failover(name, destination, why)];

  const ops = [
    migrate(name, destination, { allowFailover: permitsRepairType(pending.type, 'failover') }, why),
  ];
  return observed.state.kind === 'paused' ? withReasonTrailEntry(ops, GUEST_WAS_PAUSED_REASON) : ops;
}
