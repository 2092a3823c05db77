// The types of this subject: what the nodes answer, and the state of an instance that follows from it.

import type { Device } from '../drbd/rules/device.ts';
import type { Witness } from '../drbd/rules/witness.ts';

/** What the process of an instance does on one node. */
export type Activity =
  | 'running'
  /** QEMU does not run the guest: after an error of its disk, on request, or because it has never begun. */
  | 'paused'
  /** The source of a migration, while the transfer goes on. */
  | 'sending'
  /** The target of a migration. The guest has not run here yet. */
  | 'receiving'
  /** The source after the transfer. Its memory is old, so it must never run again. */
  | 'sent'
  /** The guest runs on the target, and a part of its memory is still on the source. */
  | 'postcopy'
  /** The hypervisor lists it, and cannot be asked for more. */
  | 'listed'
  /** QEMU did not answer. */
  | 'unknown';

/** The process of an instance on one node. */
export interface Guest {
  readonly node: string;
  readonly activity: Activity;
  /** The hypervisor's own word for its state, or why that is not known. */
  readonly detail: string;
  readonly transferMs?: number | undefined;
  /** Only KVM has it. */
  readonly pid?: number | undefined;
  /** False if Ganeti has no runtime file for it on this node. */
  readonly hasRuntime?: boolean | undefined;
  /** Its pid file is lost, so Ganeti would start a second process beside it. */
  readonly isUnlisted?: true;
  /** Both ends of one of its DRBD disks are primary. Only a migration does that. */
  readonly hasTwoPrimaries?: boolean | undefined;
}

/** One end of a DRBD disk. */
export interface DrbdEnd {
  /** Undefined if the node has no such device, as after a boot. */
  readonly device: Device | undefined;
  readonly witness: Witness | undefined;
  /** Since when this node has written alone, as long as it could store no record. */
  readonly unrecordedSinceMs?: number | undefined;
  /** Without a device: what its metadata say, if that forbids a promotion. See `inspectIdleCopies`. */
  readonly storedDisk?: 'Inconsistent' | 'Outdated' | undefined;
}

export type NodeAnswer =
  | {
      readonly kind: 'answered';
      /** Key: name of the instance. */
      readonly guests: ReadonlyMap<string, Guest>;
      /** Instances that their users have shut down. Undefined if the node could not tell. */
      readonly userDown: ReadonlySet<string> | undefined;
      /** Instances whose QEMU has ended in order, without a job of Ganeti. */
      readonly poweredOff?: readonly string[] | undefined;
      /** Those of `poweredOff` that were started with `reboot_behavior=exit`. */
      readonly exitsAtReboot?: readonly string[] | undefined;
      /** Key: the data volume of each DRBD disk that the node should have. Empty if the node could not tell. */
      readonly drbd: ReadonlyMap<string, DrbdEnd>;
    }
  /** The node does not answer and `isDead` holds, so nothing runs there. */
  | { readonly kind: 'dead' }
  | {
      readonly kind: 'no-reply';
      readonly message: string;
      /** It has left the cluster cleanly, and its host gives no sign of life. That is no proof. */
      readonly isOff?: true;
      /** Its noded runs, but rejects this master. */
      readonly isRefused?: true;
      /** It may run any guest for another master: see `mayServeOtherMaster`. */
      readonly servesOtherMaster?: true;
    };

/** How an interrupted migration or start is ended. The steps are done in this order. */
export interface CleanupPlan {
  /** The guest runs on this node, which is not its primary node yet. */
  readonly adopt: string | undefined;
  /** Nodes whose processes must end. None of them runs the guest. */
  readonly kill: readonly string[];
}

/** Where an instance really runs. `because` is a clause for the administrator, without the name of the instance. */
export type InstanceState =
  /** On its primary node, and only there. */
  | { readonly kind: 'running'; readonly hasRuntime: boolean }
  /** It should not run, and it does not. */
  | { readonly kind: 'stopped' }
  /** A person has shut it down, and its admin state is still `up`: from inside, or with `job` and `--no-remember`. */
  | { readonly kind: 'user-down'; readonly job?: number }
  /**
   * It should run, and runs on no node. Ganeti cannot start it while the node `waitsFor` is online, but does not answer.
   * `orderlyEnd`: it has not crashed. It has switched itself off, as after its power button, or it may have asked for a
   * reboot that ends its QEMU.
   */
  | { readonly kind: 'down'; readonly waitsFor?: string; readonly orderlyEnd?: 'power-off' | 'reboot' }
  /** `frozenOn`: it ran before a migration of ganeti-ha, which has left it paused on this node. */
  | { readonly kind: 'paused'; readonly because: string; readonly frozenOn?: string }
  /** A job works on it, or waits for its turn. `isAbsent`: it should run, and no node runs it meanwhile. */
  | { readonly kind: 'busy'; readonly because: string; readonly job?: number; readonly isAbsent?: boolean }
  /** A migration has lost its job, or a failed start has left a process. Without a remedy, it has to wait for QEMU or for a node. */
  | { readonly kind: 'interrupted'; readonly because: string; readonly remedy: CleanupPlan | undefined }
  | { readonly kind: 'twice'; readonly because: string; readonly nodes: readonly string[] }
  /** A node did not answer, or the answers allow no safe conclusion. With `isNodeOff` it counts as down, but nothing acts on that. */
  | {
      readonly kind: 'unknown';
      readonly because: string;
      readonly isNodeOff?: true;
      /** The node that may run it for another master. */
      readonly rejectedBy?: string;
    };

/** Whether both copies have all writes. `none`: the instance has no mirror, or nothing writes to it. */
export type MirrorState = 'none' | 'in-sync' | 'syncing' | 'behind' | 'unknown';

/**
 * A copy on which the guest cannot run alone without a loss: see `judgeCopy`. `outdated`: its peer has written alone.
 * `doubtful`: its peer may have. A person can accept these two. `incomplete`: a resync to it has not ended. `failed`: the
 * disk below it has had an error.
 */
export interface BadCopy {
  readonly node: string;
  readonly kind: 'outdated' | 'doubtful' | 'incomplete' | 'failed';
  /** Since when writes are missing, in milliseconds since the epoch. Missing if its node has booted since. */
  readonly sinceMs?: number | undefined;
}

export interface ObservedMirror {
  readonly mirror: MirrorState;
  /** Missing if there is none. */
  readonly badCopies?: readonly BadCopy[] | undefined;
  /** The copy on this node has writes that a person or a tag has given up. */
  readonly givenUp?: { readonly node: string; readonly sinceMs: number };
  /** Both nodes answer, but DRBD will not connect them by itself: an end is missing, or has stopped trying. */
  readonly apart?: 'no-device' | 'stand-alone';
  /** Its primary node is dead, but DRBD on its secondary node has not been told that yet. */
  readonly isSecondaryConnected?: true;
  /** It uses protocol A, so the secondary copy may lack the last writes when the primary node dies. */
  readonly isAsynchronous?: true;
  /** How far its resync is, in whole percent. Missing without a resync. */
  readonly resyncPercent?: number;
}

export interface ObservedInstance extends ObservedMirror {
  readonly state: InstanceState;
  /** Its processes, on all nodes that answered. */
  readonly guests: readonly Guest[];
  /** The nodes on which it may have a process, and that did not answer. */
  readonly unseenOn: readonly string[];
  /** The target of a failed migration, or the other side of a fork, does not answer. That would block a failover. */
  readonly mayRunOnSilentNode?: true;
}
