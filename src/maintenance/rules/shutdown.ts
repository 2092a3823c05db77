// Decides how long a node delays its own shutdown, and when the master evacuates it and returns it to
// service.

import type { Device } from '../../drbd/rules/device.ts';
import type { QemuState } from '../../ganeti/qmp.ts';
import { toGuestProcessState } from '../../instances/rules/state.ts';

/** The state of the cluster as a node sees it during its own shutdown. */
export interface ShutdownFacts {
  /** Why Pacemaker cannot move any resource, or undefined if it can. */
  readonly standstill: string | undefined;
  /** Whether a fencing of this node is pending. */
  readonly isBeingFenced?: boolean;
  /** Whether Pacemaker still has to stop one of our agents on this node. */
  readonly hasAgents: boolean;
  /**
   * Where the master role is: fully started `elsewhere`, still `moving`, or `none` if no node can take it.
   */
  readonly master: 'elsewhere' | 'moving' | 'none';
  /** Whether the master has migrated all instances of this node that it can. */
  readonly hasMigrationEnded: boolean;
  /** Whether some other node is a member, and is not going down. */
  readonly isAnyNodeStaying: boolean;
  /** The other nodes that are going down, and whose guests still migrate or shut down. */
  readonly unfinishedNodes: readonly string[];
  /** Whether the cluster keeps its quorum without all the nodes that are going down. */
  readonly keepsQuorum: boolean;
}

/** The decision whether a shutdown waits or proceeds, with the reason for the log. */
export interface ShutdownDecision {
  readonly kind: 'wait' | 'go';
  readonly text: string;
}

/** Decides whether the guests of this node may still migrate, or must be shut down now. */
export function decideWhetherToAwaitMigrations(facts: ShutdownFacts): ShutdownDecision {
  const obstacle = findReasonNotToWait(facts);
  if (obstacle !== undefined) return obstacle;

  // Scenario: `all-nodes-that-are-powered-off-together-wait-only-for-their-guests`.
  if (!facts.isAnyNodeStaying) return { kind: 'go', text: 'no other node stays up' };
  if (facts.master === 'none') return { kind: 'go', text: 'no other node can be master' };
  if (facts.hasMigrationEnded) return { kind: 'go', text: 'the master has nothing more to migrate' };
  return { kind: 'wait', text: 'the master migrates the instances of this node' };
}

/**
 * Decides whether this node, whose guests have left or ended, may continue its shutdown, in which systemd
 * stops Ganeti and Pacemaker in parallel. Before that:
 * - The master role must have moved, because the next master needs this node's confd and noded to take over.
 * - Our resource agents must have stopped, or they would report Ganeti's stopped daemons as failed.
 * - If quorum ends with the nodes that go down, the guests of all of them must have ended. Without quorum, a
 *   watchdog resets their node, nothing migrates, and storage on the nodes stops answering.
 * Scenario: `the-master-role-moves-before-a-plain-reboot`.
 * Scenario: `all-nodes-that-are-powered-off-together-wait-only-for-their-guests`.
 */
export function decideWhetherShutdownMustWait(facts: ShutdownFacts): ShutdownDecision {
  const { hasAgents, master, unfinishedNodes, keepsQuorum } = facts;
  const obstacle = findReasonNotToWait(facts);
  if (obstacle !== undefined) return obstacle;

  if (hasAgents) return { kind: 'wait', text: 'Pacemaker stops the agents of this node' };
  if (master === 'moving') return { kind: 'wait', text: 'another node becomes master' };
  if (!keepsQuorum && unfinishedNodes.length > 0) {
    return { kind: 'wait', text: `no guest runs on ${unfinishedNodes.join(', ')}` };
  }

  return { kind: 'go', text: master === 'none' ? 'no other node can be master' : 'another node is master' };
}

function findReasonNotToWait({ isBeingFenced, standstill }: ShutdownFacts): ShutdownDecision | undefined {
  // Some BMCs turn "off" into a press of the power button. The fencing then waits for this shutdown, and
  // Pacemaker moves nothing before that fencing has ended.
  // Scenario: `a-shutdown-does-not-wait-while-its-node-is-being-fenced`.
  if (isBeingFenced) return { kind: 'go', text: 'it is being fenced' };

  return standstill === undefined ? undefined : { kind: 'go', text: `nothing moves, because ${standstill}` };
}

/** What a node knows about one of its KVM guests. */
export interface LocalGuestFacts {
  /** The state of its QEMU, or undefined if that does not answer. */
  readonly qemu: QemuState | undefined;
  readonly hasProcess: boolean;
  readonly hasAcpi: boolean;
}

/**
 * What a node that goes down does about a guest:
 * - `ask`: it presses the guest's power button, and waits.
 * - `wait`: it waits until the guest has arrived, has left, or answers.
 * - `paused`, `no-acpi`: the guest cannot shut down, so waiting is useless.
 * - `ended`: the guest is off, or runs on another node.
 */
export type GuestShutdownStep = 'ask' | 'wait' | 'paused' | 'no-acpi' | 'ended';

/**
 * Decides what a node that goes down does about one of its guests.
 *
 * A paused guest is not resumed, because it may be a stale second copy. A migration is not canceled, because a
 * cancellation in its last moment lets both ends run. The guest shuts down on whichever end has it.
 */
export function decideGuestShutdownStep({ qemu, hasProcess, hasAcpi }: LocalGuestFacts): GuestShutdownStep {
  if (qemu === undefined) return hasProcess ? 'wait' : 'ended';
  if (qemu.status === 'running') return hasAcpi ? 'ask' : 'no-acpi';

  const activity = toGuestProcessState(qemu);
  if (activity === 'sent' || qemu.status === 'shutdown') return 'ended';
  return activity === 'paused' ? 'paused' : 'wait';
}

/**
 * Whether a node skips the rest of its shutdown, so that its fencing succeeds. A delayed fencing may never
 * happen, and a reboot must stay a reboot, because a broken BMC could not switch the node on again.
 */
export function isImmediatePowerOffDue(facts: {
  readonly isBeingFenced: boolean;
  readonly isFencingDelayed: boolean;
  readonly isPoweringOff: boolean;
}): boolean {
  return facts.isBeingFenced && !facts.isFencingDelayed && facts.isPoweringOff;
}

/**
 * Returns the local DRBD secondaries that are safe to disconnect before a shutdown.
 *
 * The primary's disk must be UpToDate. Otherwise its guest depends on the copy on this node.
 */
export function listDrbdMinorsSafeToDisconnect(devices: readonly Device[]): readonly number[] {
  return devices
    .filter(
      ({ role, peerRole, peerDisk }) =>
        role === 'Secondary' && peerRole === 'Primary' && peerDisk === 'UpToDate',
    )
    .map(({ minor }) => minor);
}

/** What the master needs to know about a node to handle its shutdown and its return. */
export interface NodeShutdownState {
  readonly name: string;
  /** Whether the node is shutting down, and waits until the master has migrated its instances. */
  readonly isWaiting: boolean;
  readonly isMaster: boolean;
  /** Whether the node is a member, and not in standby. */
  readonly isHealthy: boolean;
  /** Who began the node's maintenance, or undefined if it is not in maintenance. */
  readonly maintainedBy: 'shutdown' | 'person' | undefined;
  /** Whether the node is the primary of an instance that should run. */
  readonly hasGuests: boolean;
}

/**
 * What the master does for a node around its shutdown: empty it (`on`), return it to service (`off`), or let
 * it go down as it is (`release`).
 */
export interface ShutdownAction {
  readonly node: string;
  readonly kind: 'on' | 'off' | 'release';
}

/**
 * Plans what the master does for nodes that are shutting down or have rebooted.
 *
 * Rebooted nodes return to service first, so that they can take instances from the others. A maintenance that
 * an administrator has begun is continued if guests remain, but is never ended.
 * Scenario: `a-plain-reboot-does-not-end-the-maintenance-of-an-administrator`.
 * Scenario: `a-reboot-during-an-unfinished-maintenance-migrates-the-rest`.
 *
 * A master that goes down is emptied by its successor. Its own steps can fail at any moment of the handover, and a
 * failure would let the node shut its guests down.
 */
export function planShutdownActions(
  nodes: readonly NodeShutdownState[],
  isPaused: boolean,
): readonly ShutdownAction[] {
  const duties: ShutdownAction[] = [];

  for (const { name, isHealthy, maintainedBy } of nodes) {
    const isBack = isHealthy && maintainedBy === 'shutdown';
    if (isBack && !isPaused) duties.push({ node: name, kind: 'off' });
  }

  for (const { name, isWaiting, isMaster, maintainedBy, hasGuests } of nodes) {
    const isEmptiedByPerson = maintainedBy === 'person' && !hasGuests;
    const mayEmpty = !isPaused && !isEmptiedByPerson;
    if (isWaiting && !(isMaster && mayEmpty)) duties.push({ node: name, kind: mayEmpty ? 'on' : 'release' });
  }

  return duties;
}
