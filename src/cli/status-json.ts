// The data that `gnt-ha status` prints as JSON, and from which it makes its text.

import type { NodeStateName } from '../cluster/rules/node-state.ts';
import { isInMaintenanceMode } from '../cluster/rules/snapshot.ts';
import { formatCount, formatTruncatedList } from '../env/format.ts';
import { shell } from '../env/quote.ts';
import { isOcfAgentJobSource, type UnfinishedJob } from '../ganeti/jobs.ts';
import type { ClusterStatus } from '../health/observe.ts';
import { type ClusterHealth, isWorkInProgress } from '../health/rules/health.ts';
import {
  describeUnprotectedInstances,
  formatProblemTitle,
  listHealthProblemsForDisplay,
  mergeSameProblemAcrossNodes,
} from '../health/texts.ts';
import { computeOfflineLimit, listNodesCountedAgainstLimit } from '../nodes/rules/offline.ts';
import type { PacemakerNode } from '../pacemaker/crm-mon.ts';
import { findOperatingMode } from '../permissions/rules/observe-only.ts';
import type { Pause } from '../permissions/rules/overrides.ts';
import { listActivePauses } from '../permissions/rules/overrides.ts';
import { Reason } from '../problems/codes.ts';
import type { Problem } from '../problems/problem.ts';
import type { FailureRecord } from '../report/records.ts';
import type { FailureReport } from '../report/rules/report.ts';
import { buildFailureReport } from '../report/rules/report.ts';
import type { RepairState } from '../state/repair-state.ts';
import type { RepairPlanView } from './repair-view.ts';
import type { ProblemJson } from './show.ts';
import { toProblemJson } from './show.ts';
import type { PlannedNodeActionView } from './why-node.ts';
import { findGanetiRole, findPlannedNodeAction } from './why-node.ts';

/** The output of `gnt-ha status`, in which null means unknown. docs/reference/json.md describes the fields. */
export interface StatusView extends Pick<ClusterStatus, 'mayFail' | 'successors' | 'gaps'> {
  readonly health: ClusterHealth['state'];
  readonly summary: string;
  readonly isActing: boolean;
  readonly problems: readonly ProblemJson[];
  readonly mode: ReturnType<typeof findOperatingMode>;
  readonly quorum: boolean | null;
  readonly master: {
    readonly ganeti: string;
    readonly pacemaker: readonly string[] | null;
    readonly agree: boolean | null;
  };
  readonly nodes: readonly NodeStatusView[];
  readonly instances: readonly Omit<NonNullable<ClusterHealth['instances']>[number], 'isAbsent'>[] | null;
  readonly limit: {
    readonly slots: number;
    readonly taken: readonly string[];
    readonly massFailure: 'none' | 'on' | 'over';
  };
  readonly pauses: readonly Pause[] | null;
  readonly jobs:
    | readonly { readonly id: number; readonly status: UnfinishedJob['status']; readonly summary: string }[]
    | null;
  readonly repairs: NonNullable<RepairState['counts']> | null;
  readonly repairPlan: RepairPlanView | undefined;
  readonly incidents: NonNullable<RepairState['incidents']> | null;
  readonly balancing: string | null;
  readonly failure: FailureReport | null;
}

interface NodeStatusView {
  readonly node: string;
  readonly state: NodeStateName;
  /** The node's flags in Pacemaker, such as `online standby`. */
  readonly pacemaker: string;
  readonly ganeti: ReturnType<typeof findGanetiRole>;
  readonly pending: PlannedNodeActionView;
}

/**
 * Selects what `gnt-ha status` shows.
 *
 * @param failure The most recent failure.
 * @param repairPlan The plan of the repairs, which only `--all` shows.
 */
export function toStatusView(
  status: ClusterStatus,
  failure: FailureRecord | undefined,
  repairPlan?: RepairPlanView,
): StatusView {
  const { snapshot, plan, health, repairs } = status;
  const { cluster, overrides, ssconf, ganeti, nowMs } = snapshot;
  const { input } = plan;
  const jobs = ganeti?.jobs.filter(({ source }) => isOcfAgentJobSource(source));
  const problems = listHealthProblemsForDisplay(health);

  return {
    health: health.state,
    summary: summarize(status, mergeSameProblemAcrossNodes(problems)),
    isActing: isWorkInProgress(health),
    problems: problems.map((problem) => toProblemJson(problem, health)),
    mode: findOperatingMode(snapshot),
    quorum: cluster.answer.kind === 'ok' ? cluster.answer.value.quorum : null,
    mayFail: status.mayFail,
    master: { ganeti: ssconf.masterNode, pacemaker: status.roleHolders, agree: status.mastersAgree },
    successors: status.successors,
    nodes: plan.states.map(({ node, state, pacemaker }) => ({
      node,
      state,
      pacemaker: pacemaker === undefined ? 'unknown' : formatFlags(pacemaker),
      ganeti: findGanetiRole(node, snapshot),
      pending: findPlannedNodeAction(plan, node),
    })),
    instances: health.instances?.map(({ isAbsent: _, ...line }) => line) ?? null,
    limit: {
      slots: computeOfflineLimit(input),
      taken: listNodesCountedAgainstLimit(input),
      massFailure: input.massFailure.kind,
    },
    pauses: overrides.kind === 'ok' ? listActivePauses(overrides.value.pauses, nowMs) : null,
    jobs: jobs?.map((job) => ({ id: job.id, status: job.status, summary: job.summary.join(', ') })) ?? null,
    repairs: repairs?.counts ?? null,
    repairPlan,
    incidents: repairs?.incidents ?? null,
    balancing: repairs?.balancing ?? null,
    failure: failure === undefined ? null : buildFailureReport(failure, health),
    gaps: listGaps(status),
  };
}

/** Returns what is not known here. While the master role moves, the usual advice to ask the master is left out. */
function listGaps({ gaps, health }: ClusterStatus): readonly string[] {
  const isMasterAwaited = health.work?.covers?.some(
    (code) => code === Reason.noMaster || code === Reason.noQuorum,
  );
  return isMasterAwaited && gaps.length > 0 ? ["Ganeti's jobs are not known until a master answers."] : gaps;
}

/** Returns the line that a monitoring system shows: the worst problem, and the numbers of nodes and instances. */
function summarize({ snapshot, plan, health }: ClusterStatus, problems: readonly Problem[]): string {
  const { instances } = health;
  const headline = describeWorstProblem(health, problems) ?? describeAbsentInstances(health);
  const parts = headline === undefined ? [] : [headline];
  if (isInMaintenanceMode(snapshot.cluster)) parts.push('Pacemaker is in maintenance mode');

  const members = plan.states.filter(({ state }) => state === 'member');
  if (snapshot.cluster.answer.kind === 'ok') {
    parts.push(`${members.length} of ${formatCount(plan.states.length, 'node')} in the cluster`);
  }

  if (instances?.length) {
    const running = instances.filter(({ state }) => state === 'running');
    const verb = instances.some(({ state }) => state === 'unknown') ? 'known to run' : 'running';
    parts.push(`${running.length} of ${formatCount(instances.length, 'instance')} ${verb}`);
  }

  const unprotected = health.state === 'ok' ? describeUnprotectedInstances(health) : undefined;
  if (unprotected !== undefined) parts.push(unprotected);

  if (isWorkInProgress(health)) parts.push('work in progress');
  return parts.join('; ');
}

function describeWorstProblem(health: ClusterHealth, problems: readonly Problem[]): string | undefined {
  const [worst] = problems;
  if (worst === undefined) return undefined;

  const more = problems.length > 1 ? ` (and ${formatCount(problems.length - 1, 'more problem')})` : '';
  if (worst.code === Reason.workInProgress) return worst.text.split('. ')[0] + more;

  // If the health is `unknown`, show the problem's full text. The short title of its code would claim a
  // failure, when only information is missing.
  const isDoubt = health.state === 'unknown' && worst.isPublic;
  const title = isDoubt ? worst.text.replace(/\.$/, '') : formatProblemTitle(worst);
  const names = worst.instances?.length ? `: ${formatTruncatedList(worst.instances, ', ', 3)}` : '';
  return title + names + more;
}

/** Names the instances that do not run but are no problem yet, for example because a backup has stopped them. */
function describeAbsentInstances({ instances }: ClusterHealth): string | undefined {
  const absent = (instances ?? []).filter(({ isAbsent }) => isAbsent).map(({ instance }) => instance);
  if (absent.length === 0) return undefined;

  return `waiting for ${formatTruncatedList(absent)} to run (see: ${shell`gnt-ha why ${absent[0]}`})`;
}

function formatFlags({
  type,
  online,
  pending,
  unclean,
  standby,
  maintenance,
  shutdown,
}: PacemakerNode): string {
  const flags = { remote: type === 'remote', pending, unclean, standby, maintenance, shutdown };
  const set = Object.entries(flags)
    .filter(([, isSet]) => isSet)
    .map(([name]) => name);
  return [online ? 'online' : 'offline', ...set].join(' ');
}
