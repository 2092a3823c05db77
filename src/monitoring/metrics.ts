// The table of all metrics, and their text for Prometheus.

import { isGanetiHaJobSource } from '../ganeti/jobs.ts';
import type { ClusterStatus } from '../health/observe.ts';
import { computeOfflineLimit, listNodesCountedAgainstLimit } from '../nodes/rules/offline.ts';
import { findMassFailureCooldownEnd } from '../nodes/rules/offline-limit.ts';
import type { ClusterState } from '../pacemaker/crm-mon.ts';
import { findOperatingMode, OPERATING_MODE_TEXTS } from '../permissions/rules/observe-only.ts';
import { listActivePauses, type Pause } from '../permissions/rules/overrides.ts';
import { INCIDENT_STATUSES } from '../state/incident-tags.ts';
import { HEALTH_METRICS, INSTANCE_METRICS } from './health-metrics.ts';
import {
  type ClusterStatusWithFailures,
  countByLabel,
  type Metric,
  type Sample,
  toMetricSamples,
} from './metric.ts';

function findPacemakerState({ snapshot }: ClusterStatus): ClusterState | undefined {
  const { answer } = snapshot.cluster;
  return answer.value;
}

const NODE_METRICS: readonly Metric[] = [
  {
    name: 'ganeti_ha_observed_timestamp_seconds',
    help: 'When these numbers were measured, in seconds since 1970.',
    samples: ({ snapshot }) => toMetricSamples(snapshot.nowMs / 1_000),
  },
  {
    name: 'ganeti_ha_quorum',
    help: '1 if Pacemaker has quorum on this node, otherwise 0.',
    samples: (view) => toMetricSamples(findPacemakerState(view)?.quorum),
  },
  {
    name: 'ganeti_ha_tolerable_failures',
    help: 'How many more nodes may fail before quorum is lost.',
    samples: ({ mayFail }) => toMetricSamples(mayFail),
  },
  {
    name: 'ganeti_ha_maintenance_mode',
    help: '1 if the cluster is in Pacemaker maintenance mode, otherwise 0.',
    samples: (view) => toMetricSamples(findPacemakerState(view)?.maintenanceMode),
  },
  {
    name: 'ganeti_ha_successors',
    help: 'Number of nodes that could take the master role now.',
    samples: ({ successors }) => toMetricSamples(successors?.able.length),
  },
  {
    name: 'ganeti_ha_mode',
    help: `1 for the mode of the cluster, 0 for the others: ${Object.keys(OPERATING_MODE_TEXTS).join(', ')}.`,
    labels: ['mode'],
    samples: ({ snapshot }) =>
      countByLabel([snapshot], 'mode', Object.keys(OPERATING_MODE_TEXTS), findOperatingMode),
  },
  {
    name: 'ganeti_ha_pauses',
    help: 'Number of active pauses.',
    samples: (view) => toMetricSamples(listKnownPauses(view)?.length),
  },
  {
    name: 'ganeti_ha_pause_end_timestamp_seconds',
    help: 'When each active pause ends, in seconds since 1970. Missing for a pause without an end.',
    labels: ['pause'],
    samples: samplePauseEnds,
  },
  {
    name: 'ganeti_ha_node_state',
    help: 'Always 1: the state of each node: member, left, fenced, lost or unknown.',
    labels: ['node', 'state'],
    samples: (view) =>
      findPacemakerState(view) === undefined
        ? []
        : view.plan.states.map(({ node, state }) => ({ labels: { node, state }, value: 1 })),
  },
];

const MASTER_METRICS: readonly Metric[] = [
  {
    name: 'ganeti_ha_master',
    help: 'Always 1: the node that is the Ganeti master.',
    labels: ['node'],
    samples: ({ snapshot }) => [{ labels: { node: snapshot.ssconf.masterNode }, value: 1 }],
  },
  {
    name: 'ganeti_ha_unfinished_jobs',
    help: 'Number of unfinished Ganeti jobs of ganeti-ha.',
    samples: ({ snapshot: { ganeti } }) =>
      toMetricSamples(ganeti?.jobs.filter(({ source }) => isGanetiHaJobSource(source)).length),
  },
  {
    name: 'ganeti_ha_node_offline',
    help: '1 if the node is offline in Ganeti, otherwise 0.',
    labels: ['node'],
    samples: ({ plan }) =>
      plan.states.map(({ node }) => ({
        labels: { node },
        value: Number(plan.input.offlineInGaneti.includes(node)),
      })),
  },
  {
    name: 'ganeti_ha_node_drained',
    help: '1 if the node is drained in Ganeti, otherwise 0.',
    labels: ['node'],
    samples: ({ snapshot: { ganeti } }) =>
      (ganeti?.nodes ?? []).map(({ name, role }) => ({
        labels: { node: name },
        value: Number(role === 'drained'),
      })),
  },
  {
    name: 'ganeti_ha_offline_limit',
    help: 'How many nodes may be marked offline within ten minutes.',
    samples: ({ plan }) => toMetricSamples(computeOfflineLimit(plan.input)),
  },
  {
    name: 'ganeti_ha_offline_remaining',
    help: 'How many more nodes the offline limit allows now.',
    samples: ({ plan: { input } }) => {
      const isBlocked =
        findMassFailureCooldownEnd(input.massFailure, input.cooldownMs, input.nowMs) !== undefined;
      return toMetricSamples(
        isBlocked ? 0 : Math.max(0, computeOfflineLimit(input) - listNodesCountedAgainstLimit(input).length),
      );
    },
  },
];

/** The metrics about the work of the maintenance daemon. */
const REPAIR_METRICS: readonly Metric[] = [
  {
    name: 'ganeti_ha_last_pass_timestamp_seconds',
    help: 'When the maintenance daemon last checked the instances, in seconds since 1970.',
    samples: ({ repairs }) => toMetricSamples(repairs && repairs.atMs / 1_000),
  },
  {
    name: 'ganeti_ha_task_last_success_timestamp_seconds',
    help: 'When each task of the maintenance daemon last succeeded, in seconds since 1970. Missing until its first success.',
    labels: ['task'],
    samples: ({ repairs }) =>
      Object.entries(repairs?.taskSuccesses ?? {}).map(([task, atMs]) => ({
        labels: { task },
        value: atMs / 1_000,
      })),
  },
  {
    name: 'ganeti_ha_mirror_behind_timestamp_seconds',
    help: 'When the DRBD copy of an instance became outdated, in seconds since 1970.',
    labels: ['name'],
    samples: ({ repairs }) =>
      (repairs?.behind ?? []).map(({ instance, sinceMs }) => ({
        labels: { name: instance },
        value: sinceMs / 1_000,
      })),
  },
  {
    name: 'ganeti_ha_repairs',
    help: 'Number of instances by the state of their repair. A blocked instance may also be suspended or not-allowed.',
    labels: ['state'],
    samples: ({ repairs }) =>
      repairs === undefined
        ? []
        : Object.entries(repairs.counts).map(([state, value]) => ({ labels: { state }, value })),
  },
  {
    name: 'ganeti_ha_incidents',
    help: 'Number of faults that nodes reported, by incident status.',
    labels: ['status'],
    samples: ({ repairs }) =>
      countByLabel(repairs?.incidents, 'status', INCIDENT_STATUSES, ({ status }) => status),
  },
];

/**
 * All metrics, from which both the Prometheus output and the manual are generated. `knownBy` says who reports
 * a metric: any node, the master or the maintenance daemon.
 */
export const METRICS = Object.entries({
  node: [...HEALTH_METRICS, ...NODE_METRICS],
  master: [...INSTANCE_METRICS, ...MASTER_METRICS],
  daemon: REPAIR_METRICS,
}).flatMap(([knownBy, metrics]) => metrics.map((metric) => ({ ...metric, knownBy })));

/** Returns the active pauses (`gnt-ha pause`), or undefined if they cannot be read. */
function listKnownPauses({ snapshot }: ClusterStatus): readonly Pause[] | undefined {
  const { overrides, nowMs } = snapshot;
  return overrides.kind === 'ok' ? listActivePauses(overrides.value.pauses, nowMs) : undefined;
}

function samplePauseEnds(status: ClusterStatus): readonly Sample[] {
  const samples: Sample[] = [];

  for (const { id, untilMs } of listKnownPauses(status) ?? []) {
    if (untilMs !== undefined) samples.push({ labels: { pause: id }, value: untilMs / 1_000 });
  }

  return samples;
}

/** Formats the metrics in Prometheus' text format 0.0.4. A metric whose value is unknown is left out. */
export function formatMetrics(view: ClusterStatusWithFailures): string {
  const available = METRICS.filter(({ knownBy }) => knownBy !== 'master' || view.snapshot.onMaster);
  return available.map((metric) => formatMetric(metric, view)).join('');
}

function formatMetric({ name, help, samples }: Metric, view: ClusterStatusWithFailures): string {
  const lines = samples(view).map((sample) => {
    const labels = formatLabels({ cluster: view.cluster, ...sample.labels });
    return `${name}{${labels}} ${sample.value}\n`;
  });
  if (lines.length === 0) return '';

  return `# HELP ${name} ${help}\n# TYPE ${name} gauge\n${lines.join('')}`;
}

function formatLabels(labels: Readonly<Record<string, string>>): string {
  return Object.entries(labels)
    .map(([name, value]) => `${name}="${escapeLabel(value)}"`)
    .join(',');
}

function escapeLabel(value: string): string {
  return value.replaceAll('\\', '\\\\').replaceAll('"', '\\"').replaceAll('\n', '\\n');
}
