// Builds opcodes with a precondition, which our Ganeti pre-hook checks once the job holds its locks.

import type { Files } from '../env/env.ts';
import { HOOKS_DIR } from '../env/paths.ts';
import { isFromRapi, listReasonTexts } from './job.ts';
import { isGanetiHaOpcode } from './jobs.ts';
import {
  failover,
  type JobReason,
  type MoveDestination,
  type Opcode,
  setPrimaryNode,
  startup,
  withReasonTrailEntry,
} from './opcodes.ts';

/**
 * The preconditions that a job can carry as texts in its reason trail. Our Ganeti pre-hook reads them, and
 * fails the job if one is no longer true.
 */
const JOB_CONDITIONS = {
  isUp: 'only-if:instance-up',
  isPrimaryOffline: 'only-if:primary-offline',
  /**
   * The instance is still on the expected primary node, which a `primary:NODE` entry in the reason trail
   * names.
   */
  isUnmoved: 'only-if:unmoved',
} as const;

/** The hooks below `/etc/ganeti/hooks` that check the conditions of `failOverByChangingPrimary`. */
const CONDITION_HOOKS = ['instance-start-pre', 'instance-modify-pre'] as const;

/**
 * The Ganeti pre-hooks of all operations that can start a guest. Each runs our check that the start is safe
 * (src/instances/gate.ts).
 */
export const INSTANCE_START_GATE_HOOKS = [
  'export',
  'failover',
  'migrate',
  'modify',
  'move',
  'reboot',
  'start',
].map((operation) => `instance-${operation}-pre`);

/**
 * The `--reason` with which an administrator makes a Ganeti command bypass our pre-hook's check that starting
 * or moving an instance is safe.
 */
export const FORCED_JOB_REASON = 'ha-force';

/**
 * The text that marks each job of the maintenance daemon in its reason trail (Ganeti's
 * doc/design-repaird.rst).
 */
export const MAINTD_REASON_TRAIL_TEXT = 'gnt:daemon:maintd';

/**
 * The reason trail text that ganeti-ha adds when it migrates a guest that was already paused. Without this
 * text, the guest is expected to be running after a migration by ganeti-ha.
 */
export const GUEST_WAS_PAUSED_REASON = 'was-paused';

/**
 * Whether an administrator has passed `--reason ha-force` to bypass our safety checks. That reason is ignored
 * in jobs from RAPI, because a web portal may forward any text of its users as the reason.
 * Scenario: `a-caller-of-rapi-cannot-force-a-failover`.
 */
export function isOpcodeForcedByAdmin(op: Opcode): boolean {
  return !isFromRapi(op) && listReasonTexts(op).includes(FORCED_JOB_REASON);
}

/**
 * Builds an opcode that starts an instance only if its admin state is still `up`, and leaves that state
 * alone. A plain start would undo a shutdown that came while the job waited.
 * Scenario: `a-start-that-waits-does-not-undo-a-shutdown`.
 *
 * `force` lets the instance start without its DRBD secondary, for which Ganeti after 3.1 would wait and then
 * fail (Ganeti issue 1929). The caller must know that the primary copy is good.
 * Scenario: `a-crashed-guest-starts-although-its-mirror-is-cut`.
 */
export function startInstanceIfAdminUp(instance: string, why: JobReason): Opcode {
  const op = startup(instance, { ...why, condition: JOB_CONDITIONS.isUp });
  return { ...op, no_remember: true, force: true };
}

/**
 * Returns the reason text that gives the full name of the expected primary node, for the condition
 * `isUnmoved`.
 */
function formatPrimary(node: string): string {
  return `primary:${node}`;
}

/**
 * Builds a failover that runs only if `primary` is still the instance's primary node. Throws
 * OpcodeRefusedError.
 *
 * The precondition is needed because a queued migration of `gnt-node evacuate` becomes a failover when the
 * primary node dies. If that job ran first, an unconditional failover would stop the recovered guest again.
 * Scenario: `a-guest-that-an-evacuation-has-failed-over-is-not-stopped-again`.
 */
export function failOverIfPrimaryUnchanged(
  instance: string,
  primary: string,
  to: MoveDestination,
  why: JobReason,
): readonly Opcode[] {
  const op = failover(instance, to, { ...why, condition: JOB_CONDITIONS.isUnmoved });
  return withReasonTrailEntry([op], formatPrimary(primary));
}

/**
 * Builds a failover from an offline node as two opcodes: a change of the primary node, and a start. Throws
 * OpcodeRefusedError.
 *
 * Ganeti's own failover locks the offline node until the instance has started. The two steps release that
 * lock before the start, and are less work. The admin state never changes, so after an interruption the
 * instance is started as after a crash.
 * Scenario: `failovers-side-by-side-survive-the-death-of-the-master`.
 *
 * @param target The new primary node, which for DRBD must be the secondary. Ganeti checks nothing about it
 *   before it moves the instance: see src/repair/rules/failover-order.ts.
 */
export function failOverByChangingPrimary(
  instance: string,
  target: string,
  why: JobReason,
): readonly Opcode[] {
  return [
    // Require the primary node to be still offline. Ganeti itself would also take the instance from an online
    // node that does not answer, although the instance may run there.
    setPrimaryNode(instance, target, { ...why, condition: JOB_CONDITIONS.isPrimaryOffline }),
    startInstanceIfAdminUp(instance, why),
  ];
}

/**
 * Builds the opcodes that move a stopped instance away from an online node which cannot open its disks. They
 * change the primary node directly, because Ganeti's failover would fail when it tries to close the disks on
 * the old node. Ganeti and our pre-hook both make sure that the guest has no process. Throws
 * OpcodeRefusedError.
 * Scenario: `a-guest-returns-to-the-only-node-that-has-its-disk`.
 */
export function changePrimaryIfStillOnNode(
  instance: string,
  primary: string,
  target: string,
  why: JobReason,
): readonly Opcode[] {
  const op = setPrimaryNode(instance, target, { ...why, condition: JOB_CONDITIONS.isUnmoved });
  return [...withReasonTrailEntry([op], formatPrimary(primary)), startInstanceIfAdminUp(instance, why)];
}

/** An instance as Ganeti describes it to a hook. Nodes have their full names. */
export interface InstanceStateInHook {
  readonly isUp: boolean;
  readonly primary: string;
  readonly isPrimaryOffline: boolean;
  readonly secondary: string | undefined;
}

/**
 * Returns why an opcode must no longer run, or undefined if its conditions hold or ganeti-ha did not submit
 * it.
 */
export function findViolatedPrecondition(op: Opcode, instance: InstanceStateInHook): string | undefined {
  const { isUp, primary, isPrimaryOffline, secondary } = instance;
  const texts = isGanetiHaOpcode(op) ? listReasonTexts(op) : [];

  if (texts.includes(JOB_CONDITIONS.isUp) && !isUp) {
    return 'somebody has stopped it meanwhile, so it is not started';
  }
  if (texts.includes(JOB_CONDITIONS.isUnmoved) && !texts.includes(formatPrimary(primary))) {
    return `somebody has moved it to ${primary} meanwhile, so it stays there`;
  }

  if (!texts.includes(JOB_CONDITIONS.isPrimaryOffline)) return undefined;
  if (!isPrimaryOffline) return `its node ${primary} is not offline, so it stays there`;

  const isTargetValid = secondary === undefined || op.pnode === secondary;
  return isTargetValid ? undefined : `its mirror is on ${secondary} now, so it is not moved`;
}

/**
 * Whether this master can safely replace Ganeti's failover by a change of the primary node and a start
 * (`failOverByChangingPrimary`). Our hooks must be installed to check the preconditions. The site must have no failover
 * hooks, because those would be skipped and may be needed to prepare the storage or the network.
 */
export function canFailOverByChangingPrimary(files: Pick<Files, 'list'>): boolean {
  return (
    CONDITION_HOOKS.every((hook) => files.list(`${HOOKS_DIR}/${hook}.d`).includes('ganeti-ha')) &&
    !hasThirdPartyInstanceHooks(files, ['failover-pre', 'failover-post'])
  );
}

/** Whether this host has instance hooks other than ours for one of the given phases, such as `start-pre`. */
export function hasThirdPartyInstanceHooks(files: Pick<Files, 'list'>, phases: readonly string[]): boolean {
  return phases.some((phase) =>
    files.list(`${HOOKS_DIR}/instance-${phase}.d`).some((name) => name !== 'ganeti-ha'),
  );
}
