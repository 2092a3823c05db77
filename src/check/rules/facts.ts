// The facts that the questions of `gnt-ha check` get.

import type { NodesSnapshot } from '../../cluster/rules/snapshot.ts';
import type { DrbdRecords } from '../../drbd/rules/records.ts';
import type { DrbdParameters } from '../../ganeti/guest-config.ts';
import type { QueueProgress } from '../../ganeti/job-queue.ts';
import type { JobOutcome } from '../../ganeti/jobs.ts';
import type { Equipment, Needs } from '../../ganeti/needs.ts';
import type { VerifyReport } from '../../ganeti/noded.ts';
import type { JobFilter } from '../../ganeti/queries.ts';
import type { ClusterStatus } from '../../health/observe.ts';
import type { CorosyncConfAnswer, CorosyncNode } from '../../pacemaker/corosync-conf.ts';
import type { PacemakerNode } from '../../pacemaker/crm-mon.ts';
import type { DetectionAnswer } from '../../pacemaker/detection.ts';
import type { FencingAnswer } from '../../pacemaker/fencing.ts';
import type { ScheduleAnswer } from '../../pacemaker/scheduler.ts';
import type { Problem } from '../../problems/problem.ts';
import type { Remedy } from '../../problems/remedy.ts';
import type { RepairFacts } from '../../repair/facts.ts';
import type { Readiness } from '../node-hook.ts';
import type { PacemakerSetup } from '../read-cib.ts';

/** All that is asked to find out whether a failure tonight would be handled. Plain data. */
export interface CheckFacts
  extends Pick<ClusterStatus, 'snapshot' | 'placement' | 'roleHolders' | 'votes' | 'lostMonitors'> {
  /** The problems of the health, without those of an earlier check. */
  readonly problems: readonly Problem[];
  readonly corosync: CorosyncConfAnswer;
  /** Empty if corosync.conf cannot be read. */
  readonly corosyncNodes: readonly CorosyncNode[];
  readonly detection: DetectionAnswer;
  /** Undefined if Pacemaker's configuration cannot be read. */
  readonly setup: PacemakerSetup | undefined;
  readonly fencing: FencingAnswer;
  /** The failures to look at. */
  readonly schedules: readonly SimulatedFailure[];
  /** What a member would do alone, without quorum. */
  readonly isolated: ScheduleAnswer;
  readonly certificates: readonly { readonly file: string; readonly endsMs: number | undefined }[];
  /** Undefined on every node but the master. */
  readonly master: MasterFacts | undefined;
}

export interface FactsOnMaster extends CheckFacts {
  readonly master: MasterFacts;
}

export interface SimulatedFailure {
  /** Ganeti's names of the nodes that fail at the same time. */
  readonly failed: readonly string[];
  readonly schedule: ScheduleAnswer;
}

/** An answer that may be missing. It never counts as a good one. `remedy`: set if the cause is known. */
export type Answer<T> =
  | { readonly kind: 'known'; readonly value: T }
  | { readonly kind: 'unknown'; readonly message: string; readonly remedy?: Remedy };

export function toUnknown({ message }: { readonly message: string }): Answer<never> {
  return { kind: 'unknown', message };
}

export interface FoundFilter extends JobFilter {
  /** False if it has a condition that only luxid can evaluate. */
  readonly isCertain: boolean;
}

/** What only the master can find out. */
export interface MasterFacts {
  /** From the noded of each node that is online in Ganeti, by Ganeti's name. */
  readonly nodes: ReadonlyMap<string, Answer<VerifyReport & { readonly programSize: number | 'missing' }>>;
  /** From the hook on each of these nodes. */
  readonly readiness: ReadonlyMap<string, Answer<Readiness & Equipment>>;
  /** The IP addresses with which each fence device reaches its BMC. Key: ID of the device. */
  readonly bmcAddresses: ReadonlyMap<string, readonly string[]>;
  /** Undefined if Ganeti's configuration cannot be read. */
  readonly needs: Needs | undefined;
  readonly repairs: Answer<RepairFacts>;
  readonly maxRunningJobs: Answer<number>;
  /** Undefined in the checks of the maintenance daemon, which must not fill the list of jobs. */
  readonly trialJob: Answer<JobOutcome | undefined> | undefined;
  readonly queue: Answer<QueueProgress>;
  /** A job filter that may hold back the jobs after a failure. */
  readonly filter: Answer<FoundFilter | undefined>;
  /** Undefined if Ganeti's configuration cannot be read. */
  readonly drbd: DrbdParameters | undefined;
  /** Undefined if Pacemaker does not answer. */
  readonly drbdRecords: DrbdRecords | undefined;
}

/** Pacemaker runs the agents of the master role through these links. */
export const MASTER_AGENTS = ['ganeti-master', 'ganeti-master-promotable'].map(
  (name) => `/usr/lib/ocf/resource.d/ganeti/${name}`,
);

/** Members and remote nodes. Empty if Pacemaker did not answer. */
export function listPacemakerNodes({ cluster }: Pick<NodesSnapshot, 'cluster'>): readonly PacemakerNode[] {
  if (cluster.answer.kind !== 'ok') return [];
  return cluster.answer.state.nodes.filter(({ type }) => type === 'member' || type === 'remote');
}

/** Pacemaker's names of the members that are up. Only they can fence. */
export function listMembers(snapshot: Pick<NodesSnapshot, 'cluster'>): readonly string[] {
  return listPacemakerNodes(snapshot).flatMap(({ name, type, online }) =>
    type === 'member' && online ? [name] : [],
  );
}

export function isOnMaster(facts: CheckFacts): facts is FactsOnMaster {
  return facts.master !== undefined;
}
