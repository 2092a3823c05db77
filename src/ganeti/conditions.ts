// Opcodes that run only while a condition holds. Our hook for instances checks it under Ganeti's locks.

import type { Files } from '../env/env.ts';
import { HOOKS_DIR } from '../env/paths.ts';
import { isFromRapi, reasonTexts } from './job.ts';
import { isOwnOpcode } from './jobs.ts';
import {
  type Destination,
  failover,
  type JobReason,
  type Opcode,
  setPrimaryNode,
  startup,
  withReasonElement,
} from './opcodes.ts';

/** Elements of the reason trail. agents/hooks/instance-hook knows these texts, too. */
const JOB_CONDITIONS = {
  isUp: 'only-if:instance-up',
  isPrimaryOffline: 'only-if:primary-offline',
  /** Another element names the node: see `formatPrimary`. */
  isUnmoved: 'only-if:unmoved',
} as const;

/** The hooks that check them, below `/etc/ganeti/hooks`. */
const CONDITION_HOOKS = ['instance-start-pre', 'instance-modify-pre'] as const;

/** Before each of these operations the same hook is the gate: see src/instances/gate.ts. Each can start a guest. */
export const GATE_HOOKS = ['export', 'failover', 'migrate', 'modify', 'move', 'reboot', 'start'].map(
  (operation) => `instance-${operation}-pre`,
);

/** With this text as its `--reason`, a command of Ganeti is never refused. */
export const FORCE_REASON = 'ha-force';

/** Each job of the daemon has this in its reason trail (Ganeti's doc/design-repaird.rst). */
export const JOB_MARK = 'gnt:daemon:maintd';

/** In the reason of a migration whose guest was paused already. Any other migration of ganeti-ha moves a guest that runs. */
export const PAUSED_REASON = 'was-paused';

/**
 * Whether an administrator has forced the opcode. A portal may pass on any text of its users, so RAPI forces nothing.
 * Scenario: `a-caller-of-rapi-cannot-force-a-failover`.
 */
export function isForced(op: Opcode): boolean {
  return !isFromRapi(op) && reasonTexts(op).includes(FORCE_REASON);
}

/**
 * Starts an instance whose admin state is still `up`, and leaves that state alone. Ganeti's own start would undo a
 * shutdown that came while the job waited. Scenario: `a-start-that-waits-does-not-undo-a-shutdown`.
 * `force` lets it start without its DRBD secondary, for which Ganeti after 3.1 would wait and then fail (Ganeti issue
 * 1929). The caller knows that the primary copy is good. Scenario: `a-crashed-guest-starts-although-its-mirror-is-cut`.
 */
export function startIfUp(instance: string, why: JobReason): Opcode {
  return { ...startup(instance, { ...why, condition: JOB_CONDITIONS.isUp }), no_remember: true, force: true };
}

/** The element of the reason trail that goes with `isUnmoved`. `node`: the full name. */
function formatPrimary(node: string): string {
  return `primary:${node}`;
}

/**
 * Fails an instance over while `primary` is still its primary node. A waiting migration of `gnt-node evacuate` becomes a
 * failover when that node dies. If it comes first, ours would stop the guest again. Throws OpcodeRefusedError.
 * Scenario: `a-guest-that-an-evacuation-has-failed-over-is-not-stopped-again`.
 */
export function failOverIfUnmoved(
  instance: string,
  primary: string,
  to: Destination,
  why: JobReason,
): readonly Opcode[] {
  const op = failover(instance, to, { ...why, condition: JOB_CONDITIONS.isUnmoved });
  return withReasonElement([op], formatPrimary(primary));
}

/**
 * A failover from an offline node. Ganeti's failover locks that node until the instance has started. These steps unlock
 * it before the start, and are less work. Ganeti checks nothing about `target` before it moves the instance: see
 * src/repair/rules/order.ts. For DRBD it must be the secondary node.
 * The admin state never changes. So after an interruption the instance should run and does not, and it is started as
 * after a crash. Throws OpcodeRefusedError.
 * Scenario: `failovers-side-by-side-survive-the-death-of-the-master`.
 */
export function failOverInSteps(instance: string, target: string, why: JobReason): readonly Opcode[] {
  return [
    // Without the condition, Ganeti would also take the instance from an online node that does not answer, although the
    // instance may run there.
    setPrimaryNode(instance, target, { ...why, condition: JOB_CONDITIONS.isPrimaryOffline }),
    startIfUp(instance, why),
  ];
}

/**
 * Moves an instance that is down away from an online node which cannot open its disks. Ganeti's failover would try to
 * close them there, and fail. Ganeti and the gate both make sure that the guest has no process. Throws OpcodeRefusedError.
 * Scenario: `a-guest-returns-to-the-only-node-that-has-its-disk`.
 */
export function reassignIfUnmoved(
  instance: string,
  primary: string,
  target: string,
  why: JobReason,
): readonly Opcode[] {
  const op = setPrimaryNode(instance, target, { ...why, condition: JOB_CONDITIONS.isUnmoved });
  return [...withReasonElement([op], formatPrimary(primary)), startIfUp(instance, why)];
}

/** An instance as Ganeti describes it to a hook. Nodes have their full names. */
export interface LockedInstance {
  readonly isUp: boolean;
  readonly primary: string;
  readonly isPrimaryOffline: boolean;
  readonly secondary: string | undefined;
}

/** Says why an opcode must not run any more. Undefined if its conditions hold, or if ganeti-ha has not submitted it. */
export function findBrokenCondition(op: Opcode, instance: LockedInstance): string | undefined {
  const { isUp, primary, isPrimaryOffline, secondary } = instance;
  const texts = isOwnOpcode(op) ? reasonTexts(op) : [];
  if (texts.includes(JOB_CONDITIONS.isUp) && !isUp) {
    return 'somebody has stopped it meanwhile, so it is not started';
  }
  if (texts.includes(JOB_CONDITIONS.isUnmoved) && !texts.includes(formatPrimary(primary))) {
    return `somebody has moved it to ${primary} meanwhile, so it stays there`;
  }
  if (!texts.includes(JOB_CONDITIONS.isPrimaryOffline)) return undefined;
  if (!isPrimaryOffline) return `its node ${primary} is not offline, so it stays there`;
  return secondary === undefined || op.pnode === secondary
    ? undefined
    : `its mirror is on ${secondary} now, so it is not moved`;
}

/**
 * Whether `failOverInSteps` is safe on this master. It needs our hooks. And it would leave out an administrator's hooks
 * for failovers, which may prepare the storage or the network.
 */
export function canFailOverInSteps(files: Pick<Files, 'list'>): boolean {
  return (
    CONDITION_HOOKS.every((hook) => files.list(`${HOOKS_DIR}/${hook}.d`).includes('ganeti-ha')) &&
    !hasSiteHooks(files, ['failover-pre', 'failover-post'])
  );
}

/** Whether this host has hooks of the site for one of these phases of an operation on instances, such as `start-pre`. */
export function hasSiteHooks(files: Pick<Files, 'list'>, phases: readonly string[]): boolean {
  return phases.some((phase) =>
    files.list(`${HOOKS_DIR}/instance-${phase}.d`).some((name) => name !== 'ganeti-ha'),
  );
}
