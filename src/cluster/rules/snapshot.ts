// Defines the snapshots of Pacemaker's and Ganeti's state, the plain data from which the agents decide what
// to do about each node.

import type { UnfinishedJob } from '../../ganeti/jobs.ts';
import type { GanetiNode, MasterNameAndDrainFlag } from '../../ganeti/queries.ts';
import type { Ssconf } from '../../ganeti/ssconf.ts';
import type { ClusterStateAnswer } from '../../pacemaker/crm-mon.ts';
import type { OfflineCauseRecord, PowerCutRecords } from '../../pacemaker/return-records.ts';
import { buildPermissionContext, type PermissionContextFromFacts } from '../../permissions/rules/context.ts';
import type { AdminOverrides } from '../../permissions/rules/overrides.ts';
import type { ActionInitiator } from '../../permissions/rules/table.ts';
import type { LogEntry, NodeStateEvidence } from '../../state/event-log.ts';
import type { NeededNodes } from '../../state/repair-state.ts';
import type { NodeHealthySinceTimes } from './members.ts';
import { type ClusterNode, findNode } from './node.ts';
import type { NodeLivenessAnswer, NodeStateName } from './node-state.ts';
import type { NodePassSettings } from './pass-settings.ts';
import type { ConfigNamingOtherMaster, OwnAndPeerConfigSerials } from './votes.ts';

/** The cluster at one moment: Pacemaker's answer, and the resulting state of each Ganeti node. */
export interface ClusterSnapshot {
  /** When observing began, by the monotonic clock. */
  readonly observedMs: number;
  /** Corosync's ring sequence number at `observedMs`. It changes whenever the membership does. */
  readonly ring: number | undefined;
  readonly answer: ClusterStateAnswer;
  /** Pacemaker's names of its nodes that are not in Ganeti, such as a host that only adds a vote. */
  readonly notInGaneti: readonly string[];
  /** One record for each Ganeti node. See `findNode`. */
  readonly states: readonly ClusterNode[];
  /** What each source reported about a node and when, by the node's name in Ganeti. */
  readonly evidence: ReadonlyMap<string, readonly NodeStateEvidence[]>;
}

/** The nodes and jobs according to luxid. Unlike the event log, this data survives a master failover. */
export interface GanetiSnapshot extends MasterNameAndDrainFlag {
  readonly nodes: readonly GanetiNode[];
  /** The unfinished jobs of all users. */
  readonly jobs: readonly UnfinishedJob[];
}

/** The results of checking a rejoined node before its offline flag is cleared in Ganeti. */
export interface RejoinedNodeHealthReport {
  /** The node's name in Ganeti. */
  readonly node: string;
  /** What noded on the node answered. */
  readonly daemons:
    | {
        readonly kind: 'answered';
        /** How far the node's clock differs from this host's clock, in milliseconds. */
        readonly clockMs: number;
        /** Instances that run on the node. */
        readonly running: readonly string[];
      }
    | { readonly kind: 'failed'; readonly message: string };
  /** Whether confd on the node answered. */
  readonly confd: boolean;
  /** Whether the node has confirmed that its version of ganeti-ha knows our records. */
  readonly isUpgraded: boolean;
  /** The primary node of each instance. Instances that Ganeti does not know are not included. */
  readonly primaries: ReadonlyMap<string, string>;
}

/** The facts that decide whether a failed node returns to service without an administrator. */
export interface NodeReturnFacts {
  /** The maintenance daemon's report on the needed nodes, which only the master has. */
  readonly needs: NeededNodes | undefined;
  readonly causes: readonly OfflineCauseRecord[];
  readonly powerCuts: PowerCutRecords;
  /** The Pacemaker names of the nodes whose power-on is postponed, because no fence device answers. */
  readonly withSilentDevices?: readonly string[];
  /** The members that are offline in Ganeti, and are known to vote for the present master. */
  readonly followers?: readonly string[];
  /** Whether the cluster has instances, its master is gone, and no member can take the role. */
  readonly needsMaster: boolean;
}

/**
 * The input of the node pass, which decides whether to mark nodes offline or readmit them. It is plain data,
 * so that it can be saved to a file and the decision replayed. An undefined field has not been queried yet,
 * or its query got no answer.
 */
export interface NodesSnapshot {
  /**
   * The agent action that started the node pass, or undefined for a `gnt-ha` command that only previews it.
   */
  readonly trigger: string | undefined;
  /** The time of the snapshot, in milliseconds since the epoch. */
  readonly nowMs: number;
  /** How far the clock was set forward, see `measureForwardClockStep`. */
  readonly setForwardMs: number;
  /** Whether this host is the master. Other hosts have access to neither luxid nor the master's event log. */
  readonly onMaster: boolean;
  readonly ssconf: Ssconf;
  readonly settings: NodePassSettings;
  readonly cluster: ClusterSnapshot;
  readonly overrides: AdminOverrides;
  /** The recent entries of this host's event log. */
  readonly entries: readonly LogEntry[];
  /** Since when each node has been healthy. */
  readonly conditions: NodeHealthySinceTimes | undefined;
  readonly ganeti: GanetiSnapshot | undefined;
  readonly returns?: NodeReturnFacts;
  /** What ConfD on the other candidates answered. Only the master asks them. */
  readonly peers?: OwnAndPeerConfigSerials;
  /**
   * The nodes whose Ganeti configuration names another master, and so may have diverged from the local one.
   * Only the health check on the master sets this field.
   */
  readonly rivals?: readonly ConfigNamingOtherMaster[];
  /**
   * Whether the master IP is missing here and may be activated. Only the agent's node pass sets this field.
   */
  readonly isMasterIpMissing?: boolean;
  readonly network: readonly NodeLivenessAnswer[];
  /**
   * The results of checking the daemons, clock and guests of rejoined nodes that are due to be set online.
   */
  readonly checks: readonly RejoinedNodeHealthReport[];
}

/** Extracts from a snapshot the facts that decide which actions are allowed, such as quorum and pauses. */
export function permissionContextFromSnapshot(
  { ssconf, cluster, overrides, nowMs }: Pick<NodesSnapshot, 'ssconf' | 'cluster' | 'overrides' | 'nowMs'>,
  purpose: ActionInitiator = 'automatic',
): PermissionContextFromFacts<'cluster' | 'overrides'> {
  return buildPermissionContext(purpose, {
    clusterTags: ssconf.clusterTags,
    cluster,
    overrides,
    nowMs,
    observedMs: cluster.observedMs,
  });
}

export function hasQuorum({ answer }: Pick<ClusterSnapshot, 'answer'>): boolean {
  return answer.kind === 'ok' && answer.value.quorum;
}

/** Whether Pacemaker answered and has fencing enabled. */
export function isFencingOn({ answer }: Pick<ClusterSnapshot, 'answer'>): boolean {
  return answer.kind === 'ok' && answer.value.stonithEnabled;
}

export function isInMaintenanceMode({ answer }: Pick<ClusterSnapshot, 'answer'>): boolean {
  return answer.kind === 'ok' && answer.value.maintenanceMode;
}

export function findNodeState(cluster: Pick<ClusterSnapshot, 'states'>, node: string): NodeStateName {
  return findNode(cluster, node).state;
}

export function findNodesWithState(
  { states }: Pick<ClusterSnapshot, 'states'>,
  ...wanted: readonly NodeStateName[]
): ReadonlySet<string> {
  return new Set(states.filter(({ state }) => wanted.includes(state)).map(({ node }) => node));
}
