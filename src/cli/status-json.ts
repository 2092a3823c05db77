// The data that `gnt-ha status` prints as JSON, and from which it makes its text.

import { isInMaintenanceMode } from '../cluster/rules/snapshot.ts';
import { formatCount, listSome } from '../env/format.ts';
import { isAgentSource } from '../ganeti/jobs.ts';
import type { ClusterStatus } from '../health/observe.ts';
import { isInstanceDown } from '../health/rules/instances.ts';
import { listShownProblems, mergeNodeProblems, outlineProblem } from '../health/texts.ts';
import { slotsOf, takenSlots } from '../nodes/rules/offline.ts';
import type { PacemakerNode } from '../pacemaker/crm-mon.ts';
import { findMode } from '../permissions/rules/observe-only.ts';
import { activePauses } from '../permissions/rules/overrides.ts';
import type { Problem } from '../problems/problem.ts';
import { is } from '../problems/reasons.ts';
import type { FailureRecord } from '../report/records.ts';
import { makeReport } from '../report/rules/report.ts';
import type { RepairView } from './repair-view.ts';
import { toProblemJson } from './show.ts';
import { findDecision, findGanetiRole } from './why-node.ts';

/** Output of `gnt-ha status`. Null means unknown. */
export type Status = ReturnType<typeof toStatus>;

/** `repairPlan`: only with `--all`. */
export function toStatus(view: ClusterStatus, failure: FailureRecord | undefined, repairPlan?: RepairView) {
  const { snapshot, plan, health } = view;
  const { cluster, overrides, ssconf, ganeti, nowMs } = snapshot;
  const { input } = plan;
  const repairs = view.repairs?.off === true ? undefined : view.repairs;
  const jobs = ganeti?.jobs.filter(({ source }) => isAgentSource(source));
  const shown = listShownProblems(health);
  // An instance that is down makes the health critical, even if its problem is only a warning.
  const down = new Set(health.instances?.filter(isInstanceDown).map(({ instance }) => instance));
  const ofDown = shown.filter(({ instances }) => instances?.some((name) => down.has(name)));
  const problems = [...new Set([...shown.filter(is('critical')), ...ofDown, ...shown])];
  return {
    health: health.state,
    summary: summarize(view, mergeNodeProblems(problems)),
    isActing: health.isActing,
    problems: problems.map(toProblemJson),
    mode: findMode(snapshot),
    quorum: cluster.answer.kind === 'ok' ? cluster.answer.state.quorum : null,
    mayFail: view.mayFail,
    master: { ganeti: ssconf.masterNode, pacemaker: view.roleHolders, agree: view.mastersAgree },
    successors: view.successors,
    nodes: plan.states.map(({ node, state, pacemaker }) => ({
      node,
      state,
      pacemaker: pacemaker === undefined ? 'unknown' : flagsOf(pacemaker),
      ganeti: findGanetiRole(node, snapshot),
      pending: findDecision(plan, node),
    })),
    instances: health.instances?.map(({ isAbsent: _, ...line }) => line) ?? null,
    limit: { slots: slotsOf(input), taken: takenSlots(input), massFailure: input.massFailure.kind },
    pauses: overrides.kind === 'known' ? activePauses(overrides.pauses, nowMs) : null,
    jobs: jobs?.map(({ id, status, summary }) => ({ id, status, summary: summary.join(', ') })) ?? null,
    repairs: repairs?.counts ?? null,
    repairPlan,
    incidents: repairs?.incidents ?? null,
    balancing: repairs?.balancing ?? null,
    failure: failure === undefined ? null : makeReport(failure, health),
    gaps: view.gaps,
  };
}

/** The line that a monitoring system shows: the worst problem, or else the size of the cluster. */
function summarize({ snapshot, plan, health }: ClusterStatus, problems: readonly Problem[]): string {
  const { instances, isActing } = health;
  const [worst] = problems;
  // The title of a code states a failure, which a mere doubt is not.
  const title =
    health.state === 'unknown' && worst?.isPublic
      ? worst.text.replace(/\.$/, '')
      : worst && outlineProblem(worst);
  const names = worst?.instances?.length ? `: ${listSome(worst.instances, ', ', 3)}` : '';
  const running = instances?.filter(({ state }) => state === 'running');
  const verb = instances?.some(({ state }) => state === 'unknown') ? 'known to run' : 'running';
  const members = plan.states.filter(({ state }) => state === 'member');
  const more = problems.length > 1 ? ` (and ${formatCount(problems.length - 1, 'more problem')})` : '';
  // An instance that a job such as a backup holds causes a warning before it counts as a problem.
  const absent = instances?.flatMap(({ instance, isAbsent }) => (isAbsent ? instance : [])) ?? [];
  const waiting =
    absent.length === 0 ? [] : `waiting for ${listSome(absent)} to run (see: gnt-ha why ${absent[0]})`;
  return [
    title === undefined ? waiting : title + names + more,
    isInMaintenanceMode(snapshot.cluster) ? 'Pacemaker is in maintenance mode' : [],
    `${members.length} of ${formatCount(plan.states.length, 'node')} in the cluster`,
    instances?.length ? `${running?.length} of ${formatCount(instances.length, 'instance')} ${verb}` : [],
    isActing ? 'work in progress' : [],
  ]
    .flat()
    .join('; ');
}

function flagsOf({ type, online, pending, unclean, standby, maintenance, shutdown }: PacemakerNode): string {
  const flags = { remote: type === 'remote', pending, unclean, standby, maintenance, shutdown };
  const set = Object.entries(flags).flatMap(([name, isSet]) => (isSet ? [name] : []));
  return [online ? 'online' : 'offline', ...set].join(' ');
}
