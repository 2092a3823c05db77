// The facts that the questions of `gnt-ha check` get, and the findings that they return.

import type { Snapshot } from '../../cluster/rules/snapshot.ts';
import type { DrbdRecords } from '../../drbd/rules/records.ts';
import { listSome } from '../../env/format.ts';
import { DOCS_DIR } from '../../env/paths.ts';
import type { DrbdParameters } from '../../ganeti/guest-config.ts';
import type { QueueProgress } from '../../ganeti/job-queue.ts';
import type { JobOutcome } from '../../ganeti/jobs.ts';
import type { Equipment, Needs } from '../../ganeti/needs.ts';
import type { VerifyReport } from '../../ganeti/noded.ts';
import type { JobFilter } from '../../ganeti/queries.ts';
import type { ClusterView } from '../../health/observe.ts';
import { formatProblem } from '../../health/texts.ts';
import type { ReasonCode } from '../../ocf/reasons.ts';
import type { Problem } from '../../ocf/result.ts';
import type { CorosyncConfAnswer, CorosyncNode } from '../../pacemaker/corosync-conf.ts';
import type { PacemakerNode } from '../../pacemaker/crm-mon.ts';
import type { DetectionAnswer } from '../../pacemaker/detection.ts';
import type { FencingAnswer } from '../../pacemaker/fencing.ts';
import type { ScheduleAnswer } from '../../pacemaker/scheduler.ts';
import type { RepairFacts } from '../../repair/facts.ts';
import type { Readiness } from '../node-hook.ts';
import type { PacemakerSetup } from '../read-cib.ts';

/** All that is asked to find out whether a failure tonight would be handled. Plain data. */
export interface CheckFacts
  extends Pick<ClusterView, 'snapshot' | 'placement' | 'roleHolders' | 'votes' | 'lostMonitors'> {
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
  | { readonly kind: 'unknown'; readonly message: string; readonly remedy?: string };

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
  readonly nodes: ReadonlyMap<string, Answer<VerifyReport>>;
  /** Size of the program of ganeti-ha on each of these nodes. It shows that versions differ. */
  readonly programs: ReadonlyMap<string, Answer<number | 'missing'>>;
  /** From the hook on each of these nodes. */
  readonly readiness: ReadonlyMap<string, Answer<Readiness & Equipment>>;
  /** The IP addresses with which each fence device reaches its BMC. Key: ID of the device. */
  readonly bmcAddresses: ReadonlyMap<string, readonly string[]>;
  /** Undefined if Ganeti's configuration cannot be read. */
  readonly needs: Needs | undefined;
  readonly repairs: Answer<RepairFacts>;
  readonly maxRunningJobs: Answer<number>;
  /** Undefined in the checks of the maintenance daemon, which must not fill the list of jobs. */
  readonly trialJob: Answer<JobOutcome> | undefined;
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
export function listPacemakerNodes({
  cluster: { answer },
}: Pick<Snapshot, 'cluster'>): readonly PacemakerNode[] {
  return answer.kind === 'ok'
    ? answer.state.nodes.filter(({ type }) => type === 'member' || type === 'remote')
    : [];
}

/** Pacemaker's names of the members that are up. Only they can fence. */
export function listMembers(snapshot: Pick<Snapshot, 'cluster'>): readonly string[] {
  return listPacemakerNodes(snapshot).flatMap(({ name, type, online }) =>
    type === 'member' && online ? [name] : [],
  );
}

/**
 * `failed`: the next failure would not be handled. `warning`: it would, but later or not completely. `unknown`: it
 * could not be found out.
 */
export type CheckStatus = 'ok' | 'warning' | 'failed' | 'unknown';

export interface Finding {
  readonly status: CheckStatus;
  readonly text: string;
  /** What to do about it. Empty if all is well. */
  readonly remedy: string;
  /** The remedy as a command, if it can do no harm. `gnt-ha setup` offers it. */
  readonly fix?: readonly [program: string, ...args: string[]];
  /** Findings with the same cause are told once, with the names of their other subjects. */
  readonly cause?: { readonly key: string; readonly subject: string };
  /** It only follows from a line that has failed. */
  readonly isConsequence?: true;
  /** A warning that the health tells, too: one command ends it, and somebody has forgotten that command. */
  readonly isDue?: true;
}

/** Undefined: only the master can answer. */
export type Question = (facts: CheckFacts) => Finding | undefined;

export function isOnMaster(facts: CheckFacts): facts is FactsOnMaster {
  return facts.master !== undefined;
}

export function onMaster(assess: (facts: FactsOnMaster) => Finding): Question {
  return (facts) => (isOnMaster(facts) ? assess(facts) : undefined);
}

/** The worst first, in the order of Nagios plugins. */
export const PROBLEMS = ['failed', 'warning', 'unknown'] as const;

/** Joins the worst of these findings into one, with the first remedy. Undefined if none is a problem. */
export function findWorst(findings: readonly (Finding | undefined)[]): Finding | undefined {
  const worst = PROBLEMS.find((status) => findings.some((finding) => finding?.status === status));
  const found = findings.filter((finding) => finding !== undefined).filter(({ status }) => status === worst);
  const texts = [...Map.groupBy(found, ({ cause, text }) => cause?.key ?? text).values()].map(
    ([own, ...same]) => {
      const others = new Set(
        same.flatMap(({ cause }) => (cause?.subject === own?.cause?.subject ? [] : (cause?.subject ?? []))),
      );
      return `${own?.text}${others.size === 0 ? '' : `. The same for ${listSome([...others])}`}`;
    },
  );
  const [first] = found;
  return first && { ...first, text: listSome(texts, '; ') };
}

/** Selects from the problems of the health. Their texts have their remedies. Undefined if none is selected. */
export function selectProblems(
  { problems }: Pick<CheckFacts, 'problems'>,
  isSelected: (problem: Problem) => boolean,
  isFatal: (problem: Problem) => boolean = () => false,
): Finding | undefined {
  return findWorst(
    problems.filter(isSelected).map((problem) => ({
      ...(isFatal(problem) ? failed : warning)(formatProblem(problem), ''),
      ...(problem.node !== undefined && { cause: { key: problem.code, subject: problem.node } }),
    })),
  );
}

export function hasCode(...codes: readonly ReasonCode[]): (problem: Problem) => boolean {
  return ({ code }) => codes.includes(code);
}

export function ok(text: string): Finding {
  return { status: 'ok', text, remedy: '' };
}

export function warning(text: string, remedy: string): Finding {
  return { status: 'warning', text, remedy };
}

/** With such a cluster tag an administrator accepts a weakness that only new hardware can end. */
export const ACCEPT_PREFIX = 'ocf:check:accept:';

/** A warning that a tag can accept. Otherwise it would stand for ever, and hide each new one. */
export function warningUnlessAccepted(
  { snapshot }: Pick<CheckFacts, 'snapshot'>,
  weakness: string,
  text: string,
  remedy: string,
): Finding {
  const tag = ACCEPT_PREFIX + weakness;
  return snapshot.ssconf.clusterTags.includes(tag)
    ? ok(`${text} (accepted by a tag)`)
    : warning(text, `${remedy}. To accept it: gnt-cluster add-tags ${tag}`);
}

export function failed(text: string, remedy: string): Finding {
  return { status: 'failed', text, remedy };
}

export function unknown(text: string, remedy: string): Finding {
  return { status: 'unknown', text, remedy };
}

/** The remedy for a setting in Pacemaker that differs from the documented one. `change`: what must be done. */
export function adviseSetting(change: string): string {
  return `${change}. If you configure Pacemaker by hand, see ${DOCS_DIR}/configure.md. Otherwise run: gnt-ha setup`;
}

/** Returns the remedy for the nodes that have not given these answers. */
export function adviseSilent(answers: Iterable<Answer<unknown>>): string {
  const [known] = [...answers].flatMap((answer) => (answer.kind === 'unknown' && answer.remedy) || []);
  return known ?? 'If that node is not just busy, run there: daemon-util start ganeti-noded';
}

export const NO_PACEMAKER = { key: 'no-pacemaker', subject: '' } as const;

/** The answer to every question about Pacemaker while it does not answer. */
export function pacemakerUnavailable({ snapshot: { cluster } }: CheckFacts): Finding {
  const why = cluster.answer.kind === 'unavailable' ? cluster.answer.message : 'its answer was incomplete';
  return {
    ...unknown(`Pacemaker does not say: ${why}`, 'See: systemctl status pacemaker'),
    cause: NO_PACEMAKER,
  };
}

export const CONFIGURATION_UNREADABLE = unknown(
  "Pacemaker's configuration on this host cannot be read",
  'Run gnt-ha as root on a node of the cluster',
);

export const GANETI_UNREADABLE = unknown("Ganeti's configuration cannot be read", 'See: gnt-cluster verify');
