// The health of the cluster and its last failure as metrics. They count, and decide nothing.

import { HEALTH_STATES } from '../health/rules/health.ts';
import { ALL_RISKS, type InstanceHealth, isAtRisk } from '../health/rules/instances.ts';
import { INSTANCE_STATES } from '../instances/rules/health.ts';
import { is } from '../ocf/reasons.ts';
import type { Problem } from '../ocf/result.ts';
import { findKind, makeReport } from '../report/rules/report.ts';
import { type ClusterMetric, reasonLabels, type Sample, type ShownCluster } from './metric.ts';

/** Each name is one more time series in Prometheus. */
const MAX_NAMED = 200;

/** Two problems may have the same code, but Prometheus refuses all metrics if one appears twice. */
function listProblems(
  { health }: ShownCluster,
  only: (problem: Problem) => boolean = () => true,
): readonly Sample[] {
  const codes = new Set(health.problems.filter(only).map(({ code }) => code));
  return [...codes].map((code) => ({ labels: reasonLabels(code), value: 1 }));
}

function countInstances(
  { health: { instances } }: ShownCluster,
  label: string,
  values: readonly string[],
  toValue: (line: InstanceHealth) => string,
): readonly Sample[] {
  if (instances === null) return [];
  const groups = Map.groupBy(instances, toValue);
  return values.map((value) => ({ labels: { [label]: value }, value: groups.get(value)?.length ?? 0 }));
}

/** Prometheus uses the label `instance` for the host that it asks. So an instance has the label `name`. */
function nameInstances({ health }: ShownCluster, isNamed: (line: InstanceHealth) => boolean) {
  return (health.instances ?? []).filter(isNamed).slice(0, MAX_NAMED);
}

/** A rehearsal is no failure, and must not hide the failure before it. */
function listLastFailure({ failures }: ShownCluster) {
  return failures.filter(({ nodes }) => findKind(nodes) !== 'rehearsal').slice(-1);
}

/** Only the master knows them. */
export const HEALTH_METRICS: readonly Omit<ClusterMetric, 'knownBy'>[] = [
  {
    name: 'ganeti_ha_health',
    help: '1 for the health that gnt-ha status shows: healthy, degraded, acting or unknown. 0 for the others.',
    labels: ['state'],
    samples: ({ health }) =>
      HEALTH_STATES.map((state) => ({ labels: { state }, value: Number(state === health.state) })),
  },
  {
    name: 'ganeti_ha_problem',
    help: 'Always 1: a problem that gnt-ha status shows, with its reason code.',
    labels: ['code', 'reason'],
    samples: (view) => listProblems(view),
  },
  {
    name: 'ganeti_ha_protection_lowered',
    help: 'Always 1: a maintenance, a rehearsal or switched off repairs, with the reason code.',
    labels: ['code', 'reason'],
    samples: (view) => listProblems(view, is('chosen')),
  },
  {
    name: 'ganeti_ha_daemon_problem',
    help: 'Always 1: the maintenance daemon is missing, is stuck or restarts often, with the reason code.',
    labels: ['code', 'reason'],
    samples: (view) => listProblems(view, is('of-daemon')),
  },
  {
    name: 'ganeti_ha_instances',
    help: 'Number of instances that are healthy, and of those with a problem.',
    labels: ['state'],
    samples: (view) =>
      countInstances(view, 'state', ['healthy', 'problem'], ({ repair }) =>
        repair === 'healthy' ? repair : 'problem',
      ),
  },
  {
    name: 'ganeti_ha_observed_instances',
    help: 'Number of instances by the state that the nodes report, such as running, down or unknown.',
    labels: ['state'],
    samples: (view) => countInstances(view, 'state', INSTANCE_STATES, ({ state }) => state),
  },
  {
    name: 'ganeti_ha_instance_runs_twice',
    help: 'Always 1: an instance that runs on two nodes.',
    labels: ['name'],
    samples: (view) =>
      nameInstances(view, ({ state }) => state === 'twice').map(({ instance }) => ({
        labels: { name: instance },
        value: 1,
      })),
  },
  {
    name: 'ganeti_ha_unprotected_instances',
    help: 'Number of instances that would not come back after a failure of their node, by the reason.',
    labels: ['reason'],
    samples: (view) =>
      countInstances(
        view,
        'reason',
        [...Object.keys(ALL_RISKS), 'not-checked'],
        ({ protection }) => protection,
      ),
  },
  {
    name: 'ganeti_ha_instance_unprotected',
    help: `Always 1: one of the first ${MAX_NAMED} instances that would not come back, with the reason.`,
    labels: ['name', 'reason'],
    samples: (view) =>
      nameInstances(view, ({ protection }) => isAtRisk(protection)).map(({ instance, protection }) => ({
        labels: { name: instance, reason: protection },
        value: 1,
      })),
  },
  {
    name: 'ganeti_ha_last_failure_timestamp_seconds',
    help: 'When the last failure began, in seconds since 1970, for each of its nodes. The kind is failure, or fencing if nobody saw the node fail. A rehearsal does not count.',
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
    help: 'How long the last failure took until its last instance ran again. Missing if one did not come back.',
    samples: (view) =>
      listLastFailure(view).flatMap((failure) => {
        const { isOver, steps, instances } = makeReport(failure, undefined);
        const seconds = [...steps, ...(instances ?? [])].map((part) => part.seconds ?? Number.NaN);
        const value = Math.max(0, ...seconds);
        return isOver && instances !== null && !Number.isNaN(value) ? [{ value }] : [];
      }),
  },
];
