// Decides whether an opcode would run a guest twice, or wake old memory or an old DRBD copy.

import { without } from '../../cluster/rules/votes.ts';
import type { ConfiguredInstance } from '../../ganeti/instances.ts';
import type { Opcode } from '../../ganeti/opcodes.ts';
import { advise, type Remedy } from '../../problems/remedy.ts';
import type { ObservedInstance } from '../facts.ts';
import { describeBadCopy, findBadCopy, isOnlyOld } from './mirror.ts';

/** What an opcode does with the guest. `failover`: it gets another primary node, without its memory. */
export type Operation = 'start' | 'failover' | 'migrate' | 'cleanup';

/** Undefined if the opcode neither starts nor moves a guest. */
export function readOperation(op: Opcode): Operation | undefined {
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

export interface GateFacts extends Omit<ObservedInstance, 'state'> {
  readonly operation: Operation;
  readonly instance: Pick<ConfiguredInstance, 'name' | 'primary' | 'secondaries'>;
  /** Ganeti goes on without having stopped the guest on its primary node: that node is offline, or an option says so. */
  readonly skipsPrimary: boolean;
}

export interface Danger {
  /** A clause, without the name of the instance. */
  readonly because: string;
  /** The fencing of this node would end the danger. */
  readonly unproven?: string;
  /** What to do about a bad copy. Force does not help then: DRBD itself refuses that copy. */
  readonly remedy?: Remedy;
}

/**
 * Undefined if the opcode may run. What Ganeti refuses by itself is left to Ganeti.
 * Scenario: `nobody-starts-a-guest-whose-migration-was-interrupted`.
 */
export function findDanger(facts: GateFacts): Danger | undefined {
  const isCleanup = facts.operation === 'cleanup';
  return findSecondWriter(facts, facts.unseenOn) ?? (isCleanup ? undefined : findCopyDanger(facts));
}

/**
 * Finds the dangers that count while Pacemaker does not answer. No node can be proven dead then, and the records of DRBD
 * cannot be read. The administrator is therefore trusted about the primary node and about the `offline` nodes.
 * Scenario: `the-gate-refuses-a-second-copy-without-pacemaker`.
 * Scenario: `without-pacemaker-the-gate-waits-for-the-silent-target-of-a-migration`.
 */
export function findDangerWithoutPacemaker(facts: GateFacts, offline: readonly string[]): Danger | undefined {
  return findSecondWriter(facts, without(facts.unseenOn, facts.instance.primary, ...offline));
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

/** Whether Ganeti itself looks for the guest on this node before it goes on. */
function isHandledByGaneti(node: string, { operation, instance, skipsPrimary }: GateFacts): boolean {
  return node === instance.primary && (operation === 'start' || !skipsPrimary);
}

/** With two processes Ganeti kills the target, and wakes the source (instance_migration.py, _ExecCleanup). */
function findCleanupDanger({ guests, instance: { primary } }: GateFacts): Danger | undefined {
  const mayHaveArrived = guests.some(({ node, activity }) =>
    node === primary ? ['sending', 'sent', 'postcopy'].includes(activity) : activity === 'running',
  );
  return guests.length > 1 && mayHaveArrived
    ? { because: `the cleanup could kill the guest on its new node, and wake its old memory on ${primary}` }
    : undefined;
}

/**
 * Ganeti checks the mirror only while it records the disks as active. Otherwise it changes the primary node first, and
 * only then finds that DRBD refuses. Scenario: `the-gate-refuses-a-failover-to-an-outdated-copy`.
 */
function findCopyDanger(facts: GateFacts): Danger | undefined {
  const { operation, instance, mirror, guests } = facts;
  // Before a live migration Ganeti always checks the mirror, and `gnt-ha maintenance` tries again after that refusal.
  // Scenario: `a-rehearsal-fences-a-node-and-repairs-nothing`.
  if (operation === 'migrate' && guests.length > 0) return undefined;
  const bad = findBadCopy(facts, operation === 'start' ? instance.primary : instance.secondaries[0]);
  if (bad === undefined) return undefined;
  // A guest can start on such a copy if DRBD reaches the other one. Otherwise DRBD refuses, and nothing has changed.
  if (operation === 'start' && (!isOnlyOld(bad) || mirror === 'syncing')) return undefined;
  const update = advise(
    'To update that copy while both nodes are online',
    `gnt-instance activate-disks ${instance.name}`,
  );
  const accept = isOnlyOld(bad)
    ? advise('To give up these writes', `gnt-ha repair --accept-old-copy ${instance.name}`)
    : [];
  return { because: describeBadCopy(bad), remedy: [...update, ...accept] };
}

/** Whether `findDanger` could object to an opcode that heeds the primary node. */
export function isDoubtful({ guests, unseenOn, mirror }: ObservedInstance, primary: string): boolean {
  const isOdd = guests.some(
    ({ node, activity, isUnlisted }) =>
      node !== primary || isUnlisted || !['running', 'listed', 'paused'].includes(activity),
  );
  return (
    isOdd ||
    unseenOn.length > 0 ||
    mirror === 'behind' ||
    mirror === 'syncing' ||
    (mirror === 'unknown' && guests.length === 0)
  );
}
