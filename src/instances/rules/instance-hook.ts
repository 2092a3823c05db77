// Decides whether an opcode on an instance may skip the gate, which is expensive because it queries the nodes.

import { findBrokenCondition, type LockedInstance } from '../../ganeti/conditions.ts';
import type { Opcode } from '../../ganeti/opcodes.ts';

/** The age at which the daemon's assessment expires. The daemon makes a pass at least every five minutes. */
const MAX_ASSESSMENT_AGE_SECONDS = 360;

/** What the last pass of the running maintenance daemon concluded about one instance. */
export interface DaemonAssessment {
  /** The host's uptime when the pass began. */
  readonly beganSeconds: number;
  /** Whether the guest might run on another node, or one of its disk copies might be outdated. */
  readonly isInDoubt: boolean;
  /** Whether the instance's primary node is proven dead. */
  readonly isPrimaryDead: boolean;
}

/** The input of `decideHook`. */
export interface InstanceHookFacts {
  /** The opcode for which Ganeti called the hook, or undefined if its job does not run on this node. */
  readonly op: Opcode | undefined;
  readonly instance: LockedInstance;
  /** Whether this node is about to reboot or power off, and would have the guest after the opcode. */
  readonly isTargetGoingDown: boolean;
  /**
   * The state of Pacemaker's master role on this node: `held` if the role is started or starting, `not-held`
   * if the role is only configured, and `unmanaged` if Pacemaker has no such resource.
   */
  readonly masterRole: 'held' | 'not-held' | 'unmanaged';
  /** The daemon's assessment, or undefined if the current daemon has not published one. */
  readonly assessment: DaemonAssessment | undefined;
  /** The host's uptime when the instance last began to migrate, if it has migrated since the boot. */
  readonly migratedSeconds: number | undefined;
  readonly uptimeSeconds: number;
}

/** How much of the gate an opcode has to pass. */
export type InstanceHookDecision =
  /** The opcode runs without the gate. */
  | 'pass'
  /** The gate decides, but need not look for the guest on the nodes. */
  | 'ask'
  /** The gate decides after it has queried the nodes. */
  | 'ask-in-doubt';

/** Decides whether the instance hook has to consult the gate. Only the gate ever refuses an opcode. */
export function decideHook(facts: InstanceHookFacts): InstanceHookDecision {
  const { op, instance, masterRole, isTargetGoingDown } = facts;

  if (op !== undefined) {
    // A job runs here although Pacemaker has not confirmed this master, for example because Corosync is down.
    if (masterRole === 'not-held') return 'ask-in-doubt';

    if (masterRole === 'held' && !isBeyondDoubt(op, facts)) return 'ask-in-doubt';

    // One of our jobs may have waited in the queue while the instance changed.
    if (findBrokenCondition(op, instance) !== undefined) return 'ask';
  }

  return isTargetGoingDown ? 'ask' : 'pass';
}

/** Whether the daemon's last pass is enough to show that the opcode is safe. */
function isBeyondDoubt(op: Opcode, facts: InstanceHookFacts): boolean {
  const { assessment, instance } = facts;
  if (assessment === undefined || !isCurrent(assessment, facts) || assessment.isInDoubt) return false;
  if (assessment.isPrimaryDead) return true;

  // A mirror may have broken since the pass.
  const isMirrorFailover = op.OP_ID === 'OP_INSTANCE_FAILOVER' && instance.secondary !== undefined;

  // In each of these cases, Ganeti proceeds without having stopped the guest on its primary node.
  const setsPrimary = op.OP_ID === 'OP_INSTANCE_SET_PARAMS' && typeof op.pnode === 'string';
  const maySkipShutdown = setsPrimary || op.ignore_consistency === true || instance.isPrimaryOffline;

  return !isMirrorFailover && !maySkipShutdown;
}

/** Whether the assessment is recent, and newer than the instance's last migration. */
function isCurrent({ beganSeconds }: DaemonAssessment, facts: InstanceHookFacts): boolean {
  const isRecent = facts.uptimeSeconds - beganSeconds < MAX_ASSESSMENT_AGE_SECONDS;
  const isAfterMigration = facts.migratedSeconds === undefined || facts.migratedSeconds < beganSeconds;
  return isRecent && isAfterMigration;
}
