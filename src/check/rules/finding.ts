// The facts that the questions of `gnt-ha check` get, and the findings that they return.

import type { Snapshot } from '../../cluster/rules/snapshot.ts';
import type { NodeReport } from '../../ganeti/noded.ts';
import type { Reason } from '../../ocf/result.ts';
import type { Placement } from '../../pacemaker/cib.ts';
import type { FencingAnswer } from '../../pacemaker/fencing.ts';
import type { CorosyncConfAnswer } from '../../pacemaker/membership.ts';
import type { PacemakerSetup } from '../read-cib.ts';

/** All that is asked to find out whether a failure tonight would be handled. Plain data. */
export interface CheckFacts {
  readonly snapshot: Pick<
    Snapshot,
    'onMaster' | 'ssconf' | 'cluster' | 'ganeti' | 'settings' | 'overrides' | 'nowMs'
  >;
  /** Undefined if Pacemaker did not answer. */
  readonly placement: Placement | undefined;
  /** Where the master role runs, by Pacemaker's names. Undefined if Pacemaker did not answer. */
  readonly roleHolders: readonly string[] | undefined;
  readonly corosync: CorosyncConfAnswer;
  /** How many more nodes may fail before quorum is lost. Null if this is not known. */
  readonly mayFail: number | null;
  /** Undefined if Pacemaker's configuration cannot be read. */
  readonly setup: PacemakerSetup | undefined;
  /** Monitors that may no longer run. Undefined if Pacemaker did not answer. */
  readonly lostMonitors: readonly string[] | undefined;
  readonly fencing: FencingAnswer;
  readonly certificates: readonly { readonly file: string; readonly endsMs: number | undefined }[];
  /** Undefined on every node but the master. */
  readonly master: MasterFacts | undefined;
}

/** An answer that may be missing. It never counts as a good one. */
export type Answer<T> =
  | { readonly kind: 'known'; readonly value: T }
  | { readonly kind: 'unknown'; readonly message: string };

/** What only the master can find out. */
export interface MasterFacts {
  /** From the noded of each node that is online in Ganeti, by Ganeti's name. */
  readonly nodes: ReadonlyMap<string, Answer<NodeReport>>;
  /** Size of the program of ganeti-ha on each of these nodes. It shows that versions differ. */
  readonly programs: ReadonlyMap<string, Answer<number | 'missing'>>;
  /** How many nodes have instances that would fit on no other node. */
  readonly withoutResources: Answer<number>;
  readonly maxRunningJobs: Answer<number>;
  /** See `queryDrbdOptions`. */
  readonly drbdOptions: Answer<ReadonlyMap<string, string>>;
  readonly maintenanceDaemon: 'runs' | 'off' | 'missing';
  /** Warnings of the maintenance daemon about tags. */
  readonly tagWarnings: readonly string[];
  /** What the maintenance daemon has heard from the nodes about instances, the most urgent first. */
  readonly instanceProblems: readonly Reason[];
}

export const CHECK_STATUSES = ['ok', 'warning', 'failed', 'unknown'] as const;

/**
 * `failed`: the next failure would not be handled. `warning`: it would, but later or not completely. `unknown`: it
 * could not be found out.
 */
export type CheckStatus = (typeof CHECK_STATUSES)[number];

export interface Finding {
  readonly status: CheckStatus;
  readonly text: string;
  /** What to do about it. Empty if all is well. */
  readonly remedy: string;
}

/** Undefined: only the master can answer. */
export type Question = (facts: CheckFacts) => Finding | undefined;

export function ok(text: string): Finding {
  return { status: 'ok', text, remedy: '' };
}

export function warning(text: string, remedy: string): Finding {
  return { status: 'warning', text, remedy };
}

export function failed(text: string, remedy: string): Finding {
  return { status: 'failed', text, remedy };
}

export function unknown(text: string, remedy: string): Finding {
  return { status: 'unknown', text, remedy };
}

/** The answer to every question about Pacemaker while it does not answer. */
export function pacemakerUnavailable({ snapshot: { cluster } }: CheckFacts): Finding {
  const why = cluster.answer.kind === 'unavailable' ? cluster.answer.message : 'its answer was incomplete';
  return unknown(`Pacemaker does not say: ${why}`, 'See: systemctl status pacemaker');
}

export const CONFIGURATION_UNREADABLE = unknown(
  "Pacemaker's configuration on this host cannot be read",
  'Run gnt-ha as root on a node of the cluster',
);
