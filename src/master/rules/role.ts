// The types shared by the rules for the master role: their input facts, this node's status, and stop actions.

import type { FailedMasterServices } from '../../cluster/own-daemons.ts';
import type { ClusterSnapshot } from '../../cluster/rules/snapshot.ts';
import type {
  PeerRepliesWithOwnSerial,
  VotesForOtherMaster,
  WhoIsMasterQuery,
} from '../../cluster/rules/votes.ts';
import type { Result } from '../../env/attempt.ts';
import type { MasterDaemon } from '../../ganeti/daemons.ts';
import type { Ssconf } from '../../ganeti/ssconf.ts';
import type { QuorumAnswer } from '../../pacemaker/membership.ts';
import type { MasterServicesToStop } from '../../permissions/master-daemons.ts';
import { buildPermissionContext, type PermissionContextFromFacts } from '../../permissions/rules/context.ts';
import type { MasterRoleRunState } from '../../state/run-state.ts';

/** This node's name in Ganeti, and its copy of ssconf. */
export interface OwnNodeIdentity {
  readonly me: string;
  readonly ssconf: Ssconf;
}

/** Why this node does not know its cluster, or its own name in it. */
export type OwnIdentityLookupFailure =
  /** Ganeti is not installed, or this node belongs to no cluster. */
  | { readonly kind: 'not-installed' | 'no-cluster' }
  /** ssconf cannot be read, or none of its nodes matches this host. */
  | { readonly kind: 'unreadable' | 'name-unknown'; readonly message: string };

/**
 * The facts about the master role that are cheap to read from local files, and are reread for each decision.
 */
export interface LocalRoleFacts {
  /** The current time by the monotonic clock. */
  readonly nowMs: number;
  /** Whether an administrator has used `--accept-old-config` on this node. */
  readonly acceptsOldConfig: boolean;
  /** The message of each active fault simulation that affects the master role. */
  readonly simulated: {
    readonly [Name in 'votesUnreachable' | 'notCandidate' | 'fencingUnproven']?: string | undefined;
  };
  readonly runState: MasterRoleRunState;
  /** The cluster tags, which are known even if the rest of ssconf is damaged. */
  readonly clusterTags: readonly string[];
  /** Whether a start of the master role is in progress on this host. */
  readonly isStarting: boolean;
  /** The master daemons that run here. */
  readonly daemons: readonly MasterDaemon[];
  /** The state of the local noded. A suspended noded counts as `down`. */
  readonly ownNoded: 'active' | 'down' | 'unknown';
}

/** Facts that are observed only if a decision needs them, and then only once. */
export interface OnDemandRoleFacts {
  readonly identity: Result<OwnNodeIdentity, OwnIdentityLookupFailure>;
  /** The master in ssconf. This is known even if the rest of ssconf is damaged. */
  readonly owner:
    | { readonly kind: 'none' | 'maybe-self' }
    | { readonly kind: 'another'; readonly master: string };
  /** The master that luxid here names; undefined if it does not answer. */
  readonly luxid: { readonly masterNode: string | undefined };
  /** How long luxid has been running, or 0 if it does not run or the time is unknown. */
  readonly luxidAgeMs: number;
  /** The serial of a newer configuration in which this node is offline, if there is one. */
  readonly knownOffline: { readonly serial: number | undefined };
  /** Master daemons with something other than a file in place of their pid file. */
  readonly invalidPidFiles: readonly MasterDaemon[];
  /** Whether Pacemaker has a resource for the master role. */
  readonly isConfigured: boolean;
  /** The IP addresses of this host. */
  readonly addresses: readonly string[];
  readonly quorum: QuorumAnswer;
  readonly cluster: ClusterSnapshot;
  readonly parts: FailedMasterServices;
  /** The role of this node in the newest configuration of the other candidates. */
  readonly ownRole: Pick<PeerRepliesWithOwnSerial, 'role' | 'mySerial'>;
  /** The answers of ConfD on the other master candidates. */
  readonly candidates: PeerRepliesWithOwnSerial;
  /** The answers of ConfD on nodes that may have become candidates while this node was down. */
  readonly recentCandidates: PeerRepliesWithOwnSerial;
  /** The answers of noded on all other nodes. */
  readonly allNodes: PeerRepliesWithOwnSerial;
  /** The replies of other nodes to the check for a second master or a newer configuration during `start`. */
  readonly objectors: PeerRepliesWithOwnSerial;
  /**
   * The replies to a repeated check for a second master. The check is repeated to include candidates that
   * turn out to have missed the last master failover.
   */
  readonly outdatedVoters: PeerRepliesWithOwnSerial;
}

/** The facts from which the agents decide whether to start, stop or report the master role on this node. */
export type RoleFacts = LocalRoleFacts & Partial<OnDemandRoleFacts>;

/** A rule's request for a fact that must be observed before it can decide. */
export type MissingRoleFactRequest =
  | { readonly missing: Exclude<keyof OnDemandRoleFacts, 'quorum' | 'cluster' | 'parts' | PollName> }
  | { readonly missing: 'quorum'; readonly timeoutMs: number }
  | { readonly missing: 'cluster' | 'parts'; readonly ssconf: Ssconf }
  | { readonly missing: PollName; readonly ssconf: Ssconf; readonly questions: readonly WhoIsMasterQuery[] };

type PollName = 'candidates' | 'recentCandidates' | 'allNodes' | 'objectors' | 'outdatedVoters' | 'ownRole';

/** Whether a rule has returned a request for a fact instead of a decision. */
export function isMissingFactRequest(decision: unknown): decision is MissingRoleFactRequest {
  return typeof decision === 'object' && decision !== null && 'missing' in decision;
}

/**
 * Whether this node is really the master. In every case except `other`, the local ssconf names it as master.
 */
export type MasterStatus =
  | { readonly kind: 'other' }
  | { readonly kind: 'confirmed' }
  | StaleMaster
  /** Other nodes neither confirm nor contradict that this node is the master. */
  | { readonly kind: 'doubtful'; readonly message: string };

/** The status of a node whose ssconf names it as master, while other nodes name a different one. */
export interface StaleMaster extends VotesForOtherMaster {
  readonly kind: 'stale';
  /**
   * Whether luxid works on this node although other nodes name a different master, which means a split brain.
   */
  readonly luxidWorks: boolean;
  /** Whether the other master is the only node that contradicts this one. */
  readonly isSingleObjector: boolean;
  /** Whether this node has an older configuration than the nodes that contradict it. */
  readonly hasOlderConfiguration: boolean;
}

/** The role of this node in Ganeti, as far as it is known. */
export type OwnMasterStatus = (MasterStatus & OwnNodeIdentity) | OwnIdentityLookupFailure;

/**
 * Collects the facts that decide whether the agents may start or stop master daemons. Pausing ganeti-ha does
 * not restrict that, so pauses and the current time are left out.
 */
export function permissionContextFromRoleFacts({
  clusterTags,
  cluster,
}: RoleFacts): PermissionContextFromFacts<'cluster'> {
  return buildPermissionContext('automatic', { clusterTags, cluster, nowMs: 0, observedMs: 0 });
}

/** A decision to stop parts of the master role on this node. */
export interface StopAction {
  readonly do: 'stop-master-daemons';
  readonly parts: MasterServicesToStop;
  readonly because: string;
}

export function createStopAction(parts: StopAction['parts'], because: string): StopAction {
  return { do: 'stop-master-daemons', parts, because };
}
