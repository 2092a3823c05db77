// Decides whether an opcode on an instance may skip the full safety check (the gate), which is expensive
// because it queries the nodes.

import { findViolatedPrecondition, type InstanceStateInHook } from '../../ganeti/job-preconditions.ts';
import type { Opcode } from '../../ganeti/opcodes.ts';

/**
 * The age at which the maintenance daemon's assessment of the instances is no longer trusted. A working
 * daemon renews the assessment at least every five minutes.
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

/** The input of `decideIfOpcodeNeedsCheck`. */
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
  /**
   * What the maintenance daemon last concluded about the instance, or undefined if the current daemon process
   * has not published that yet.
   */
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
 * Decides whether our Ganeti pre-hook has to run the full safety check, `runOpcodeSafetyGate`, for an opcode. This
 * function never refuses an opcode itself.
 */
export function decideIfOpcodeNeedsCheck(facts: InstanceHookFacts): InstanceHookDecision {
  const { op, instance, masterRole, isTargetGoingDown } = facts;

  if (op !== undefined) {
    // Check fully if a job runs here although Pacemaker has not started the master role here, for example
    // because Corosync is down. Another node may be the real master.
    if (masterRole === 'not-held') return 'ask-in-doubt';

    if (masterRole === 'held' && !isBeyondDoubt(op, facts)) return 'ask-in-doubt';

    // A ganeti-ha job states what it expects of the instance. If the instance has changed while the job was
    // queued, `runOpcodeSafetyGate` must refuse the job.
    if (findViolatedPrecondition(op, instance) !== undefined) return 'ask';
  }

  return isTargetGoingDown ? 'ask' : 'pass';
}

/**
 * Whether the results of the daemon's last repair pass show the opcode to be safe without asking the nodes.
 */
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
