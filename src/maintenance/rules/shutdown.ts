// Decides how long a node delays its own shutdown, and when the master evacuates it and returns it to
// service.

import type { Device } from '../../drbd/rules/device.ts';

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
  /**
   * The progress of migrating this node's instances:
   * - `not-wanted`: migration at shutdown is not configured.
   * - `open`: the master has not finished.
   * - `ended`: the master has migrated all that it can.
   */
  readonly migration: 'not-wanted' | 'open' | 'ended';
}

/** The decision whether a shutdown waits or proceeds, with the reason for the log. */
export interface ShutdownDecision {
  readonly kind: 'wait' | 'go';
  readonly text: string;
}

/**
 * Decides whether this node may continue its shutdown, in which systemd stops Ganeti and Pacemaker in
 * parallel. Before that:
 * - The master role must have moved, because the next master needs this node's confd and noded to take over.
 * - Our resource agents must have stopped, or they would report Ganeti's stopped daemons as failed.
 * - The instances must have migrated, if that is configured.
 * Scenario: `the-master-role-moves-before-a-plain-reboot`.
 */
export function decideWhetherShutdownMustWait({
  isBeingFenced,
  standstill,
  hasAgents,
  master,
  migration,
}: ShutdownFacts): ShutdownDecision {
  // Some BMCs turn "off" into a press of the power button. The fencing then waits for this shutdown, and
  // Pacemaker moves nothing before that fencing has ended.
  // Scenario: `a-shutdown-does-not-wait-while-its-node-is-being-fenced`.
  if (isBeingFenced) return { kind: 'go', text: 'it is being fenced' };

  if (standstill !== undefined) return { kind: 'go', text: `nothing moves, because ${standstill}` };
  if (hasAgents) return { kind: 'wait', text: 'Pacemaker stops the agents of this node' };
  if (master === 'moving') return { kind: 'wait', text: 'another node becomes master' };
  if (master === 'none') return { kind: 'go', text: 'no other node can be master' };
  if (migration === 'open') return { kind: 'wait', text: 'the master migrates the instances of this node' };

  const text = migration === 'ended' ? 'the master has nothing more to migrate' : 'another node is master';
  return { kind: 'go', text };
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
  /** Whether the node is a member, and not in standby. */
  readonly isHealthy: boolean;
  /** Who began the node's maintenance, or undefined if it is not in maintenance. */
  readonly maintainedBy: 'shutdown' | 'person' | undefined;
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
 * an administrator has begun is left alone.
 * Scenario: `a-plain-reboot-does-not-end-the-maintenance-of-an-administrator`.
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

  for (const { name, isWaiting, maintainedBy } of nodes) {
    const mayEmpty = !isPaused && maintainedBy !== 'person';
    if (isWaiting) duties.push({ node: name, kind: mayEmpty ? 'on' : 'release' });
  }

  return duties;
}
