// The health of the cluster and its last failure as metrics. They count, and decide nothing.

import { HEALTH_STATES } from '../health/rules/health.ts';
import { isAtRisk } from '../health/rules/instances.ts';
import { listShownProblems } from '../health/texts.ts';
import { INSTANCE_STATES } from '../instances/rules/health.ts';
import { type Problem, remedyOf } from '../problems/problem.ts';
import { is, REASONS } from '../problems/reasons.ts';
import { formatRemedy } from '../problems/remedy.ts';
import { findKind, makeReport } from '../report/rules/report.ts';
import {
  countBy,
  findPublicRemedy,
  type Metric,
  type Sample,
  type ShownCluster,
  toSamples,
  UNPROTECTED_REASONS,
} from './metric.ts';

/** Each name is one more time series in Prometheus. */
const MAX_NAMED = 200;

/**
 * Prometheus refuses all metrics if one series appears twice, so equal problems are joined. It uses the label `instance`
 * for the host that it asks, so a Ganeti instance has the label `name`. Like the page, the labels quote nobody.
 */
function listProblems({ health }: ShownCluster): readonly Sample[] {
  const problems = listShownProblems(health);
  const hasPlannedWork = problems.some(is('planned'));
  const samples = problems.map((full, index) => {
    const problem: Problem = index < MAX_NAMED ? full : { code: full.code, text: '' };
    const { code, node = '', instances = [] } = problem;
    const { title: reason, severity } = REASONS[code];
    const name = instances.length === 1 ? instances.join() : '';
    const planned = String(hasPlannedWork && is('planned', 'follows-plan')(problem));
    const remedy = formatRemedy(remedyOf({ ...problem, remedy: findPublicRemedy(problem) }));
    const labels = { code, severity, planned, node, name, reason, remedy };
    return [JSON.stringify(labels), { labels, value: 1 }] as const;
  });
  return [...new Map(samples).values()];
}

/** A rehearsal is no failure, and must not hide the failure before it. */
function listLastFailure({ failures }: ShownCluster) {
  return failures.filter(({ nodes }) => findKind(nodes) !== 'rehearsal').slice(-1);
}

export const HEALTH_METRICS: readonly Metric[] = [
  {
    name: 'ganeti_ha_health',
    help: '1 for the health that gnt-ha status shows: ok, warning, critical or unknown. 0 for the others. Nodes other than the master see only part of the cluster, and report this metric only if the health is critical.',
    labels: ['state'],
    samples: ({ health: { state }, snapshot }) =>
      snapshot.onMaster || state === 'critical' ? countBy([state], 'state', HEALTH_STATES, String) : [],
  },
  {
    name: 'ganeti_ha_problem',
    help: 'Always 1: a problem that gnt-ha status shows, with its node or the name of its instance. It is planned if a pause or maintenance explains it.',
    labels: ['code', 'severity', 'planned', 'node', 'name', 'reason', 'remedy'],
    samples: listProblems,
  },
];

/** Only the master knows them. */
export const INSTANCE_METRICS: readonly Metric[] = [
  {
    name: 'ganeti_ha_down_instances',
    help: 'Number of instances that should run, but are not seen running.',
    samples: ({ health }) => toSamples(health.instances?.filter(({ isAbsent }) => isAbsent).length),
  },
  {
    name: 'ganeti_ha_observed_instances',
    help: 'Number of instances by the state that the nodes report, such as running, down or unknown.',
    labels: ['state'],
    samples: ({ health }) => countBy(health.instances, 'state', INSTANCE_STATES, ({ state }) => state),
  },
  {
    name: 'ganeti_ha_unprotected_instances',
    help: 'Number of instances that would not restart by themselves after a failure of their node, by the reason.',
    labels: ['reason'],
    samples: ({ health }) =>
      countBy(health.instances, 'reason', UNPROTECTED_REASONS, ({ protection }) => protection),
  },
  {
    name: 'ganeti_ha_instance_unprotected',
    help: `Always 1: one of the first ${MAX_NAMED} instances that would not be restarted, with the reason.`,
    labels: ['name', 'reason'],
    samples: ({ health }) =>
      (health.instances ?? [])
        .filter(({ protection }) => isAtRisk(protection))
        .slice(0, MAX_NAMED)
        .map(({ instance, protection }) => ({ labels: { name: instance, reason: protection }, value: 1 })),
  },
  {
    name: 'ganeti_ha_last_failure_timestamp_seconds',
    help: 'When the last failure began, in seconds since 1970, for each of its nodes. The kind is failure, or fencing if no failure was observed first. A rehearsal does not count.',
    labels: ['node', 'kind'],
    samples: (view) =>
      listLastFailure(view).flatMap((failure) => {
        const value = makeReport(failure, undefined).atMs / 1_000;
        const byNode = Map.groupBy(failure.nodes, ({ node }) => node);
        return [...byNode].map(([node, failed]) => ({ labels: { node, kind: findKind(failed) }, value }));
      }),
  },
  {
    name: 'ganeti_ha_last_recovery_seconds',
    help: 'Time from the last failure until all affected instances ran again. Missing if one did not restart.',
    samples: (view) =>
      listLastFailure(view).flatMap((failure) => {
        const { isOver, steps, instances } = makeReport(failure, undefined);
        const seconds = [...steps, ...(instances ?? [])].map((part) => part.seconds ?? Number.NaN);
        const value = Math.max(0, ...seconds);
        return isOver && instances !== null && !Number.isNaN(value) ? [{ value }] : [];
      }),
  },
];
