// Decides whether an opcode on an instance may skip the full safety check (the gate), which is expensive
// because it queries the nodes.

import { findViolatedPrecondition, type InstanceStateInHook } from '../../ganeti/job-preconditions.ts';
import type { Opcode } from '../../ganeti/opcodes.ts';

/**
 * How long the hook trusts the instance states that the maintenance daemon has cached. A working daemon
 * refreshes them at least every five minutes.
 */
const MAX_ASSESSMENT_AGE_SECONDS = 360;

/** What the last repair pass of the running maintenance daemon concluded about one instance. */
export interface CachedInstanceAssessment {
  /** The host's uptime when the repair pass that made this assessment began. */
  readonly beganSeconds: number;
  /** Whether the guest might run on another node, or one of its disk copies might be outdated. */
  readonly isInDoubt: boolean;
  /** Whether the instance's primary node is proven dead. */
  readonly isPrimaryDead: boolean;
}

export interface InstanceHookFacts {
  /** The opcode for which Ganeti called the hook, or undefined if its job does not run on this node. */
  readonly op: Opcode | undefined;
  readonly instance: InstanceStateInHook;
  /** Whether the opcode would put the guest on this node, which is about to reboot or power off. */
  readonly isTargetGoingDown: boolean;
  /**
   * The state of Pacemaker's master role on this node: `held` if the role is started or starting, `not-held`
   * if the role is only configured, and `unmanaged` if Pacemaker has no such resource.
   */
  readonly masterRole: 'held' | 'not-held' | 'unmanaged';
  /** The instance's cached state. Undefined until the running maintenance daemon has written the cache. */
  readonly assessment: CachedInstanceAssessment | undefined;
  /** The host's uptime when the instance last began to migrate, if it has migrated since the boot. */
  readonly migratedSeconds: number | undefined;
  readonly uptimeSeconds: number;
}

/** How thoroughly an opcode must be checked for safety before it may run. */
export type InstanceHookDecision =
  /** The opcode runs without any further check. */
  | 'pass'
  /** `runOpcodeSafetyGate` must check the opcode, but need not ask the nodes where the guest runs. */
  | 'ask'
  /** `runOpcodeSafetyGate` must check the opcode, and must first ask the nodes where the guest runs. */
  | 'ask-in-doubt';

/**
 * Decides whether our Ganeti pre-hook must call `runOpcodeSafetyGate`, the full safety check of an opcode.
 */
export function decideIfOpcodeNeedsSafetyCheck(facts: InstanceHookFacts): InstanceHookDecision {
  const { op, instance, masterRole, isTargetGoingDown } = facts;

  if (op !== undefined) {
    // This node runs a job, but Pacemaker has not made it the master, perhaps because Corosync is down.
    // Another node may be the real master, so do the full check.
    if (masterRole === 'not-held') return 'ask-in-doubt';

    if (masterRole === 'held' && !isBeyondDoubt(op, facts)) return 'ask-in-doubt';

    // ganeti-ha's own jobs carry preconditions, such as the expected primary node. If one no longer holds,
    // `runOpcodeSafetyGate` must refuse the job.
    if (findViolatedPrecondition(op, instance) !== undefined) return 'ask';
  }

  return isTargetGoingDown ? 'ask' : 'pass';
}

/** Whether the daemon's cached state of the instance is enough to show that the opcode is safe. */
function isBeyondDoubt(op: Opcode, facts: InstanceHookFacts): boolean {
  const { assessment, instance } = facts;
  if (assessment === undefined || !isCurrent(assessment, facts) || assessment.isInDoubt) return false;
  if (assessment.isPrimaryDead) return true;

  // A DRBD failover always needs a fresh check, because the mirror may have broken since the last repair
  // pass.
  const isMirrorFailover = op.OP_ID === 'OP_INSTANCE_FAILOVER' && instance.secondary !== undefined;

  // In each of these cases, Ganeti proceeds without having stopped the guest on its primary node.
  const setsPrimary = op.OP_ID === 'OP_INSTANCE_SET_PARAMS' && typeof op.pnode === 'string';
  const maySkipShutdown = setsPrimary || op.ignore_consistency === true || instance.isPrimaryOffline;

  return !isMirrorFailover && !maySkipShutdown;
}

/**
 * Whether the daemon's assessment of the instance is recent, and newer than the instance's last migration.
 */
function isCurrent({ beganSeconds }: CachedInstanceAssessment, facts: InstanceHookFacts): boolean {
  const isRecent = facts.uptimeSeconds - beganSeconds < MAX_ASSESSMENT_AGE_SECONDS;
  const isAfterMigration = facts.migratedSeconds === undefined || facts.migratedSeconds < beganSeconds;
  return isRecent && isAfterMigration;
}
