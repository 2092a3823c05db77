// The opcodes of each step of a repair.

import {
  failOverIfUnmoved,
  failOverInSteps,
  PAUSED_REASON,
  reassignIfUnmoved,
  startIfUp,
} from '../ganeti/conditions.ts';
import {
  type Destination,
  failover,
  ignoringInstancePolicy,
  type JobReason,
  limitMemory,
  migrate,
  move,
  type Opcode,
  OpcodeRefusedError,
  reinstall,
  replaceSecondary,
  withReasonElement,
} from '../ganeti/opcodes.ts';
import { breaksPolicy } from '../placement/rules/broken.ts';
import type { Action, RepairFacts, RepairInstance, RepairLimits } from './facts.ts';
import { storageOf } from './rules/diagnose.ts';
import { isUrgent } from './rules/jobs.ts';
import { permits } from './rules/policy.ts';

export type RepairAction = Extract<Action, { kind: 'repair' }>;

/** Ganeti enforces the limits for failovers, because all failovers are submitted at once. */
interface StepContext extends Pick<RepairFacts, 'iallocator' | 'limits'> {
  readonly why: JobReason;
  /** A failover that lets others run beside it. */
  readonly isInSteps?: boolean;
}

/** The opcodes of one step. Throws OpcodeRefusedError. */
export function buildStepOpcodes(
  action: RepairAction,
  instance: RepairInstance,
  context: StepContext,
): readonly Opcode[] {
  const { step, target, memoryLimit } = action;
  const why: JobReason = {
    ...context.why,
    text: `${step} of ${instance.name}: ${context.why.text}`,
    ...(isUrgent(step) ? { limits: failoverLimits(findChosenNode(action, instance), context.limits) } : {}),
  };
  const to = target ?? instance.secondary;
  const strict =
    context.isInSteps === true && to !== undefined
      ? failOverInSteps(instance.name, to, why)
      : opcodesOf(action, instance, context.iallocator, why);
  return [
    ...(breaksPolicy(action.broken) ? ignoringInstancePolicy(strict) : strict),
    ...(memoryLimit === undefined ? [] : [limitMemory(instance.name, memoryLimit, why)]),
  ];
}

/** The node on which a step puts the guest or its new disks. Undefined if Ganeti's allocator chooses it. */
export function findChosenNode(
  { step, target }: RepairAction,
  { template, primary, secondary }: RepairInstance,
) {
  if (step === 'start') return primary;
  return template === 'drbd' && (step === 'failover' || step === 'migrate') ? secondary : target;
}

/** Ganeti's rate limits for failovers and starts: in the whole cluster, and to the node that takes the instance. */
function failoverLimits(
  to: string | undefined,
  { cluster, node }: RepairLimits,
): Readonly<Record<string, number>> {
  return {
    'gnt-ha failovers': cluster,
    ...(to === undefined ? {} : { [`gnt-ha failovers to ${to}`]: node }),
  };
}

function opcodesOf(
  { step, pending, start, target, mirror, retry }: RepairAction,
  instance: RepairInstance,
  iallocator: string,
  why: JobReason,
): readonly Opcode[] {
  const { name, adminState, primary } = instance;
  const isShared = storageOf(instance) === 'shared';
  const otherNode: Exclude<Destination, { kind: 'secondary' }> =
    target === undefined ? { kind: 'allocated', by: iallocator } : { kind: 'node', name: target };
  const to: Destination = isShared ? otherNode : { kind: 'secondary' };
  switch (step) {
    case 'start':
      return [startIfUp(name, why)];
    case 'replace-secondary':
      return [replaceSecondary(name, otherNode, why)];
    case 'migrate': {
      // Ganeti migrates only running instances. A failover moves one that is down, and starts it if it should run.
      if (adminState !== 'up' || instance.observed.state.kind === 'down') return [failover(name, to, why)];
      const ops = [migrate(name, to, { allowFailover: permits(pending.type, 'failover') }, why)];
      return instance.observed.state.kind === 'paused' ? withReasonElement(ops, PAUSED_REASON) : ops;
    }
    case 'failover':
      // A reassignment stops nothing, so the nodes must have said that the guest has no process.
      return retry?.isStuck === true && instance.observed.state.kind === 'down' && target !== undefined
        ? reassignIfUnmoved(name, primary, target, why)
        : failOverIfUnmoved(name, primary, to, why);
    case 'move':
      if (target === undefined) throw new OpcodeRefusedError('OP_INSTANCE_MOVE', '');
      return [move(name, target, why)];
    case 'reinstall': {
      const on = target === undefined ? iallocator : [target, mirror ?? []].flat();
      return reinstall(name, { on, isUp: adminState === 'up', start }, why);
    }
  }
}
