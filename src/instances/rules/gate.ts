// Decides whether an opcode would run a guest twice, resume stale memory, or use an outdated DRBD copy.

import { excludeNodes } from '../../cluster/rules/votes.ts';
import type { ConfiguredInstance } from '../../ganeti/instances.ts';
import type { Opcode } from '../../ganeti/opcodes.ts';
import { advise, type Remedy } from '../../problems/remedy.ts';
import type { ObservedInstance } from '../facts.ts';
import { describeBadCopy, findBadCopy, isUsableWithConsent } from './mirror.ts';

/** What an opcode does with a guest. `failover` is any change of the primary node that moves no memory. */
export type GuestOperation = 'start' | 'failover' | 'migrate' | 'cleanup';

/** Returns what an opcode does with its guest, or undefined if it neither starts nor moves one. */
export function readOperation(op: Opcode): GuestOperation | undefined {
  if (op.cleanup === true) return 'cleanup';

  switch (op.OP_ID) {
    case 'OP_INSTANCE_STARTUP':
    case 'OP_INSTANCE_REBOOT':
      return 'start';
    case 'OP_BACKUP_EXPORT':
      return op.shutdown === false ? undefined : 'start';
    case 'OP_INSTANCE_FAILOVER':
    case 'OP_INSTANCE_MOVE':
      return 'failover';
    case 'OP_INSTANCE_SET_PARAMS':
      return typeof op.pnode === 'string' ? 'failover' : undefined;
    case 'OP_INSTANCE_MIGRATE':
      return 'migrate';
    default:
      return undefined;
  }
}

/** An operation on an instance, with what the nodes report about that instance. */
export interface GateFacts extends Omit<ObservedInstance, 'state'> {
  readonly operation: GuestOperation;
  readonly instance: Pick<ConfiguredInstance, 'name' | 'primary' | 'secondaries'>;
  /** Whether Ganeti proceeds without stopping the guest, as it does for an offline primary or on request. */
  readonly skipsPrimary: boolean;
}

/** A reason for the gate to refuse an operation. */
export interface Danger {
  /** The danger as a clause for the administrator, without the instance's name. */
  readonly because: string;
  /** The silent node whose fencing would remove the danger. */
  readonly unproven?: string;
  /**
   * What to do about a bad copy. Overriding the gate does not help then, because DRBD refuses the copy too.
   */
  readonly remedy?: Remedy;
}

/**
 * Returns why an operation is dangerous, or undefined if it may run. Ganeti's own checks are not repeated.
 * Scenario: `nobody-starts-a-guest-whose-migration-was-interrupted`.
 */
export function findDanger(facts: GateFacts): Danger | undefined {
  const secondWriter = findSecondWriter(facts, facts.unseenOn);
  if (secondWriter !== undefined) return secondWriter;

  return facts.operation === 'cleanup' ? undefined : findCopyDanger(facts);
}

/**
 * Returns why an operation is dangerous while Pacemaker does not answer. No node can be proven dead then, and
 * the DRBD records cannot be read, so the administrator is trusted about the primary and the `offline` nodes.
 * Scenario: `the-gate-refuses-a-second-copy-without-pacemaker`.
 * Scenario: `without-pacemaker-the-gate-waits-for-the-silent-target-of-a-migration`.
 */
export function findDangerWithoutPacemaker(facts: GateFacts, offline: readonly string[]): Danger | undefined {
  return findSecondWriter(facts, excludeNodes(facts.unseenOn, facts.instance.primary, ...offline));
}

/** Finds a reason why the guest could run twice. `unseenOn` lists the silent nodes that count for a start. */
function findSecondWriter(facts: GateFacts, unseenOn: readonly string[]): Danger | undefined {
  if (facts.operation === 'cleanup') {
    return findCleanupDanger(facts);
  }

  return findProcessDanger(facts) ?? findSilentNode({ ...facts, unseenOn });
}

function findSilentNode(facts: GateFacts): Danger | undefined {
  const unproven = facts.unseenOn.find((node) => !isHandledByGaneti(node, facts));
  if (unproven === undefined) {
    return undefined;
  }
  return { because: `it may still run on ${unproven}, which does not answer and is not fenced`, unproven };
}

/** Finds the dangers that follow from the processes that the nodes have reported. */
function findProcessDanger(facts: GateFacts): Danger | undefined {
  const { operation, instance, guests } = facts;

  const other = guests.find(({ node, isUnlisted }) => !isHandledByGaneti(node, facts) || isUnlisted);
  if (other !== undefined) {
    return { because: `it has a process on ${other.node} (${other.detail}), so it could run twice` };
  }

  const hasOldMemory = operation === 'migrate' && guests.some(({ activity }) => activity === 'sent');
  return hasOldMemory
    ? { because: `its memory on ${instance.primary} is from before an earlier migration` }
    : undefined;
}

/** Whether Ganeti itself looks for the guest on `node` before it proceeds. */
function isHandledByGaneti(node: string, { operation, instance, skipsPrimary }: GateFacts): boolean {
  return node === instance.primary && (operation === 'start' || !skipsPrimary);
}

/**
 * Finds the danger in cleaning up a migration whose guest may have arrived. With two processes, Ganeti kills
 * the target and resumes the source (instance_migration.py, _ExecCleanup).
 */
function findCleanupDanger({ guests, instance }: GateFacts): Danger | undefined {
  const { primary } = instance;
  const mayHaveArrived = guests.some(({ node, activity }) =>
    node === primary ? ['sending', 'sent', 'postcopy'].includes(activity) : activity === 'running',
  );

  return guests.length > 1 && mayHaveArrived
    ? { because: `the cleanup could kill the guest on its new node, and wake its old memory on ${primary}` }
    : undefined;
}

/**
 * Finds the danger that the guest would be put on a bad DRBD copy. Ganeti checks the mirror only if the disks
 * are marked active. With inactive disks it changes the primary node before it finds that DRBD refuses.
 * Scenario: `the-gate-refuses-a-failover-to-an-outdated-copy`.
 */
function findCopyDanger(facts: GateFacts): Danger | undefined {
  const { operation, instance, mirror, guests } = facts;

  // Ganeti always checks the mirror before a live migration, and `gnt-ha maintenance` retries if that fails.
  // Scenario: `a-rehearsal-fences-a-node-and-repairs-nothing`.
  if (operation === 'migrate' && guests.length > 0) return undefined;

  const bad = findBadCopy(facts, operation === 'start' ? instance.primary : instance.secondaries[0]);
  if (bad === undefined) return undefined;

  // A guest can start on an incomplete, failed or syncing copy if DRBD reaches the peer. If it does not, DRBD
  // refuses and nothing has changed.
  if (operation === 'start' && (!isUsableWithConsent(bad) || mirror === 'syncing')) return undefined;

  const update = advise(
    'To update that copy while both nodes are online',
    `gnt-instance activate-disks ${instance.name}`,
  );
  const accept = isUsableWithConsent(bad)
    ? advise('To give up these writes', `gnt-ha repair --accept-old-copy ${instance.name}`)
    : [];
  return { because: describeBadCopy(bad), remedy: [...update, ...accept] };
}

/** Whether `findDanger` could object to an operation on the instance that does not skip its primary node. */
export function needsGateCheck({ guests, unseenOn, mirror }: ObservedInstance, primary: string): boolean {
  const hasUnexpectedProcess = guests.some(
    ({ node, activity, isUnlisted }) =>
      node !== primary || isUnlisted || !['running', 'listed', 'paused'].includes(activity),
  );
  const mayHaveBadCopy =
    mirror === 'behind' || mirror === 'syncing' || (mirror === 'unknown' && guests.length === 0);

  return hasUnexpectedProcess || unseenOn.length > 0 || mayHaveBadCopy;
}
