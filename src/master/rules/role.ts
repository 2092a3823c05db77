// What is known about the master role on this node, and what can be done with it.

import type { MissingParts } from '../../cluster/own-daemons.ts';
import type { ClusterSnapshot } from '../../cluster/rules/snapshot.ts';
import type { Contradiction, PeerQuestion, Poll } from '../../cluster/rules/votes.ts';
import type { MasterDaemon } from '../../ganeti/daemons.ts';
import type { Ssconf } from '../../ganeti/ssconf.ts';
import type { QuorumAnswer } from '../../pacemaker/membership.ts';
import type { MasterParts } from '../../permissions/master-daemons.ts';
import { assessSituation, type SituationFrom } from '../../permissions/rules/situation.ts';
import type { RunState } from '../../state/run-state.ts';

/** This node in its Ganeti cluster. */
export interface Self {
  readonly me: string;
  readonly ssconf: Ssconf;
}

/** Why this node does not know its cluster, or its own name in it. */
export type Unidentified =
  /** `no-cluster`: Ganeti is installed, but this node belongs to no cluster. */
  | { readonly kind: 'not-installed' | 'no-cluster' }
  /** `unreadable`: ssconf cannot be read. */
  | { readonly kind: 'unreadable' | 'name-unknown'; readonly message: string };

/** Facts from small files of this host. They are read again before each decision. */
export interface LocalFacts {
  /** By the monotonic clock. */
  readonly nowMs: number;
  /** An administrator has used `--accept-old-config` on this node. */
  readonly acceptsOldConfig: boolean;
  /** The texts of the simulation files that are active. */
  readonly simulated: {
    readonly [Name in 'votesUnreachable' | 'notCandidate' | 'fencingUnproven']?: string | undefined;
  };
  readonly runState: RunState;
  /** They are known even if the rest of ssconf is damaged. */
  readonly clusterTags: readonly string[];
  /** A start of the master role runs on this host. */
  readonly isStarting: boolean;
  /** The master daemons that run here. */
  readonly daemons: readonly MasterDaemon[];
  /** `down`: it is stopped or suspended. */
  readonly ownNoded: 'active' | 'down' | 'unknown';
}

/** Facts that are observed only if a decision needs them, and then only once. */
export interface AskedFacts {
  readonly identity: ({ readonly kind: 'known' } & Self) | Unidentified;
  /** The master in ssconf. This is known even if the rest of ssconf is damaged. */
  readonly owner:
    | { readonly kind: 'none' | 'maybe-self' }
    | { readonly kind: 'another'; readonly master: string };
  /** The master that luxid here names; undefined if it does not answer. */
  readonly luxid: { readonly masterNode: string | undefined };
  /** 0 if it is not known, or if luxid does not run. */
  readonly luxidAgeMs: number;
  /** The serial of a newer configuration in which this node is offline, if there is one. */
  readonly knownOffline: { readonly serial: number | undefined };
  /** Master daemons with something other than a file in place of their pid file. */
  readonly invalidPidFiles: readonly MasterDaemon[];
  /** Pacemaker has a resource for the master role. */
  readonly isConfigured: boolean;
  /** The IP addresses of this host. */
  readonly addresses: readonly string[];
  readonly quorum: QuorumAnswer;
  readonly cluster: ClusterSnapshot;
  readonly parts: MissingParts;
  /** The role of this node in the newest configuration of the other candidates. */
  readonly ownRole: Pick<Poll, 'role' | 'mySerial'>;
  /** ConfD of the other candidates. */
  readonly candidates: Poll;
  /** ConfD of nodes that may have become candidates since. */
  readonly recentCandidates: Poll;
  /** noded of all other nodes. */
  readonly allNodes: Poll;
  /** The nodes that could object to a start here. */
  readonly objectors: Poll;
  /** The nodes without a vote, if some members have turned out to vote for an earlier master. */
  readonly outdatedVoters: Poll;
}

/** Everything on which start, stop, monitor and a pass decide about the master role. Plain data. */
export type RoleFacts = LocalFacts & Partial<AskedFacts>;

/** A decision needs this fact first. */
export type Missing =
  | { readonly missing: Exclude<keyof AskedFacts, 'quorum' | 'cluster' | 'parts' | PollName> }
  | { readonly missing: 'quorum'; readonly timeoutMs: number }
  | { readonly missing: 'cluster' | 'parts'; readonly ssconf: Ssconf }
  | { readonly missing: PollName; readonly ssconf: Ssconf; readonly questions: readonly PeerQuestion[] };

type PollName = 'candidates' | 'recentCandidates' | 'allNodes' | 'objectors' | 'outdatedVoters' | 'ownRole';

export function isMissing(decision: unknown): decision is Missing {
  return typeof decision === 'object' && decision !== null && 'missing' in decision;
}

/** Whether this node is the master. In all cases but `other`, its ssconf says so. */
export type MasterStatus =
  | { readonly kind: 'other' }
  | { readonly kind: 'confirmed' }
  | StaleMaster
  /** It is neither confirmed nor contradicted. */
  | { readonly kind: 'doubtful'; readonly message: string };

/** Other nodes name another master. */
export interface StaleMaster extends Contradiction {
  readonly kind: 'stale';
  /** True if luxid works on this node. It has won Ganeti's vote, so there is a split brain. */
  readonly luxidWorks: boolean;
  /** Only the other master itself contradicts this node. */
  readonly isSingleObjector: boolean;
  /** This node has an older configuration than the nodes that contradict it. */
  readonly hasOlderConfiguration: boolean;
}

/** The role of this node in Ganeti, as far as it is known. */
export type Role = (MasterStatus & Self) | Unidentified;

/** The situation for the table of permissions. No row for the master role depends on a pause or on the time. */
export function assessRole({ clusterTags, cluster }: RoleFacts): SituationFrom<'cluster'> {
  return assessSituation('automatic', { clusterTags, cluster, nowMs: 0, observedMs: 0 });
}

/** Stops parts of the master role on this node. */
export interface StopAction {
  readonly do: 'stop-master-daemons';
  readonly parts: MasterParts;
  readonly because: string;
}

export function stopAction(parts: StopAction['parts'], because: string): StopAction {
  return { do: 'stop-master-daemons', parts, because };
}
