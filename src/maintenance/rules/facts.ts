// The types that the maintenance rules share: the node, its instances, and the move of one instance.

import type { Attempt } from '../../env/attempt.ts';
import type { ConfiguredNode } from '../../ganeti/instances.ts';
import type { InstanceState, ObservedInstance } from '../../instances/facts.ts';
import type { Situation } from '../../permissions/rules/table.ts';
import type { PlacementFacts } from '../../placement/facts.ts';
import type { InstanceResyncProgress } from './resync.ts';

/** The state of the node whose maintenance begins or ends. */
export interface MaintainedNode extends Omit<ConfiguredNode, 'vmCapable' | 'changedMs'> {
  readonly isMaster: boolean;
  readonly standby: boolean;
  /** The state of Pacemaker's connection to a remote node. `closing` means disabled, but not yet stopped. */
  readonly connection?: 'open' | 'closing' | 'closed' | undefined;
  /** Why the node is not working, such as an unfinished boot. A member whose noded answers has no problem. */
  readonly problem: string | undefined;
  /** The guests that the node itself reports. Ganeti may expect them on other nodes. */
  readonly guests: readonly string[];
}

/** The configuration and the observed state of an instance, as the maintenance rules need them. */
export interface MaintainedInstance extends InstanceResyncProgress, Pick<ObservedInstance, 'badCopies'> {
  /** Where the instance's data is: on two nodes, on shared storage, or only on its primary node. */
  readonly storage: 'mirrored' | 'shared' | 'local';
  /** The state of the guest according to the nodes. A maintenance moves only running instances. */
  readonly state: InstanceState;
  /** Whether the instance's admin state is `up`. */
  readonly shouldRun: boolean;
  readonly primary: string;
  readonly secondary: string | undefined;
  readonly memory: number;
  readonly tags: readonly string[];
}

/** The input of `decideEnterMaintenance` and `decideLeaveMaintenance`. */
export interface MaintenanceFacts {
  readonly node: MaintainedNode;
  /**
   * The nodes that can take instances and have reported their free memory. The node itself may be one of
   * them.
   */
  readonly places: PlacementFacts;
  /**
   * The nodes to which each instance's latest migration has failed, oldest failure first, by instance name.
   */
  readonly tried?: ReadonlyMap<string, readonly string[]>;
  readonly instances: readonly MaintainedInstance[];
  /** What has to end first: jobs that work on the node or its instances, or a drained queue. */
  readonly busy: string | undefined;
  /** Whether the cluster would lose quorum without the node. */
  readonly isNeeded: boolean;
  /** Whether another master candidate is a member, and not in standby. */
  readonly hasSuccessor: boolean;
  readonly situation: Situation;
  /** The result of each instance that this command has already handled. */
  readonly settled: ReadonlyMap<string, Attempt>;
  /** Whether an instance that cannot migrate may be stopped (`--failover`). */
  readonly mayStop: boolean;
  /** Whether the node will be fenced instead of shut down. A remote node then stays connected. */
  readonly isRehearsal?: boolean;
  /**
   * Whether the node is already shutting down, whatever is decided here. Such a node sets its own standby.
   */
  readonly isShutdown?: boolean;
}

/**
 * The job for one instance. Tags are set first, so that an interrupted maintenance finds the original node.
 */
export interface InstanceMove {
  readonly instance: string;
  /**
   * The operation. `move` fails over a stopped instance, `mirror` makes the target the secondary node, and
   * `forget` drops the record of an earlier move.
   */
  readonly kind: 'migrate' | 'move' | 'mirror' | 'stop' | 'start' | 'connect' | 'forget';
  readonly text: string;
  /**
   * The target node for `mirror`, and for shared storage. A mirrored instance always moves to its secondary.
   */
  readonly target: string | undefined;
  /** Whether the job ignores the instance policy, which the instance violates on every node of its group. */
  readonly ignoresPolicy?: boolean;
  /** Whether the job first reconnects the mirror, which a reboot of the other node has disconnected. */
  readonly connects: boolean;
  /** The instance tags to set before the move. */
  readonly set: readonly string[];
  /** The instance tags to remove: before the move if `set` has tags, and otherwise after it. */
  readonly remove: readonly string[];
}
