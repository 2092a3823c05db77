// Decides how long a node that goes down waits, and what the master does for it before and after.

import type { Device } from '../../drbd/rules/device.ts';

/** What the node that goes down sees. */
export interface DepartureFacts {
  /** Why Pacemaker will move nothing. Undefined if it does. */
  readonly standstill: string | undefined;
  /** Pacemaker still has to stop one of our agents here. */
  readonly hasAgents: boolean;
  /** `elsewhere`: another node has finished taking the role. `none`: no other node can take it. */
  readonly master: 'elsewhere' | 'moving' | 'none';
  /** `not-wanted`: the cluster has no tag for it. `ended`: the master has done what it can. */
  readonly migration: 'not-wanted' | 'open' | 'ended';
}

export interface DepartureStep {
  readonly kind: 'wait' | 'go';
  readonly text: string;
}

/**
 * systemd stops Ganeti and Pacemaker side by side. So the node waits until neither needs the other: the next master
 * asks its ConfD and its noded, and in full mode a monitor would take the end of the daemons for a failure.
 * Scenario: `the-master-role-moves-before-a-plain-reboot`.
 */
export function decideDeparture({ standstill, hasAgents, master, migration }: DepartureFacts): DepartureStep {
  if (standstill !== undefined) return { kind: 'go', text: `nothing moves, because ${standstill}` };
  if (hasAgents) return { kind: 'wait', text: 'Pacemaker stops the agents of this node' };
  if (master === 'moving') return { kind: 'wait', text: 'another node becomes master' };
  if (master === 'none') return { kind: 'go', text: 'no other node can be master' };
  if (migration === 'open') return { kind: 'wait', text: 'the master migrates the instances of this node' };
  const text = migration === 'ended' ? 'the master has nothing more to migrate' : 'another node is master';
  return { kind: 'go', text };
}

/**
 * Returns the minors that only mirror a guest of another node. A guest whose own disk has
 * failed, or is still being filled, lives on the copy here. That one serves to the last moment.
 */
export function listSpareMirrors(devices: readonly Device[]): readonly number[] {
  return devices.flatMap(({ minor, role, peerRole, peerDisk }) =>
    role === 'Secondary' && peerRole === 'Primary' && peerDisk === 'UpToDate' ? [minor] : [],
  );
}

/** A node, as the master sees it. */
export interface ShutdownNode {
  readonly name: string;
  /** It goes down, and waits for the master's answer. */
  readonly isWaiting: boolean;
  /** It is a member, and not in standby. */
  readonly isHealthy: boolean;
  /** Who began its maintenance. Undefined if it has none. */
  readonly maintainedBy: 'shutdown' | 'person' | undefined;
}

/** `on`, `off`: the next step of its maintenance. `release`: it goes down as it is. */
export interface ShutdownDuty {
  readonly node: string;
  readonly kind: 'on' | 'off' | 'release';
}

/**
 * Returns come first, because a node that is back can take the instances of the next one. A maintenance that a person
 * has begun is neither continued nor ended.
 * Scenario: `a-plain-reboot-does-not-end-the-maintenance-of-an-administrator`.
 */
export function listDuties(nodes: readonly ShutdownNode[], isPaused: boolean): readonly ShutdownDuty[] {
  const back = nodes.filter(({ isHealthy, maintainedBy }) => isHealthy && maintainedBy === 'shutdown');
  const waiting = nodes.filter(({ isWaiting }) => isWaiting);
  return [
    ...(isPaused ? [] : back).map(({ name }): ShutdownDuty => ({ node: name, kind: 'off' })),
    ...waiting.map(
      ({ name, maintainedBy }): ShutdownDuty => ({
        node: name,
        kind: isPaused || maintainedBy === 'person' ? 'release' : 'on',
      }),
    ),
  ];
}
