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

/** The Ganeti pre-hooks that check the preconditions of the opcodes built by `failOverByChangingPrimary`. */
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
 * An administrator passes this as `--reason` to force the start or move of an instance. Our Ganeti pre-hook
 * then skips its safety check.
 */
export const FORCED_JOB_REASON = 'ha-force';

/**
 * The text that marks each job of the maintenance daemon in its reason trail (Ganeti's
 * doc/design-repaird.rst).
 */
export const MAINTD_REASON_TRAIL_TEXT = 'gnt:daemon:maintd';

/**
 * Marks a migration whose guest was already paused, in the job's reason trail.
 *
 * After any other migration by ganeti-ha, the guest is expected to be running.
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
 * Builds an opcode that starts an instance only if its admin state is still `up`. An administrator may shut
 * the instance down while the job waits, and a plain start would undo that.
 * Scenario: `a-start-that-waits-does-not-undo-a-shutdown`.
 *
 * The opcode sets `force`, so the caller must know that the primary DRBD copy is good. Without `force`,
 * versions after Ganeti 3.1 wait for a missing secondary and then fail (Ganeti issue 1929).
 * Scenario: `a-crashed-guest-starts-although-its-mirror-is-cut`.
 */
export function startInstanceIfAdminUp(instance: string, why: JobReason): Opcode {
  const op = startup(instance, { ...why, condition: JOB_CONDITIONS.isUp });
  return { ...op, no_remember: true, force: true };
}

/** Returns the reason trail entry that tells our pre-hook which primary node to expect. Pass a full name. */
function formatPrimary(node: string): string {
  return `primary:${node}`;
}

/**
 * Builds a failover that runs only if `primary` is still the instance's primary node. Throws
 * InvalidNameInOpcodeError.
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
 * Builds two opcodes that fail an instance over from an offline node: change its primary node, then start it.
 * Throws InvalidNameInOpcodeError.
 *
 * Ganeti's own failover keeps both nodes locked until the instance has started. Here only the first opcode
 * locks nodes, and it does not touch the storage. A start locks just its instance (LUInstanceStartup).
 *
 * If the job is interrupted between the opcodes, the admin state is still `up`. The instance is then
 * restarted like any crashed guest.
 * Scenario: `failovers-side-by-side-survive-the-death-of-the-master`.
 *
 * @param target The new primary node. For DRBD it must be the secondary. Ganeti does not check this node: see
 *   src/repair/rules/failover-order.ts.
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
 * Builds the opcodes that give a stopped instance a new primary node and start it there.
 * Throws InvalidNameInOpcodeError.
 *
 * Use it when the old primary is online, but cannot open the instance's disks. Ganeti's failover would fail
 * when closing the disks there. Ganeti and our pre-hook both check that the guest is not running.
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

const NOT_OFFLINE_TEXT = 'is not offline, so it stays there';

/** Whether a job's error says that our pre-hook has refused a failover because the primary node is online. */
export function isPrimaryNotOfflineError(error: string): boolean {
  return error.startsWith('HooksAbort') && error.includes(NOT_OFFLINE_TEXT);
}

/**
 * Checks the preconditions in an opcode's reason trail, such as `only-if:unmoved`. Only opcodes submitted by
 * ganeti-ha are checked.
 *
 * @returns Why the opcode must not run, or undefined if it may.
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
  if (!isPrimaryOffline) return `its node ${primary} ${NOT_OFFLINE_TEXT}`;

  const isTargetValid = secondary === undefined || op.pnode === secondary;
  return isTargetValid ? undefined : `its mirror is on ${secondary} now, so it is not moved`;
}

/**
 * Whether this master may fail instances over with `modify --new-primary` and a start. Both must be true:
 * - Our pre-hooks are installed. They check the job's preconditions.
 * - The site has no failover hooks. They would be skipped, but may be needed to prepare storage or network.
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
