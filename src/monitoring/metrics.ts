// The table of all metrics, and their text for Prometheus.

import { isOwnSource } from '../ganeti/jobs.ts';
import type { ClusterView } from '../health/observe.ts';
import { cooldownEnd } from '../nodes/rules/limits.ts';
import { slotsOf, takenSlots } from '../nodes/rules/offline.ts';
import { codeOfBlocker } from '../nodes/rules/problems.ts';
import { findPacemakerMasters } from '../pacemaker/cib.ts';
import type { ClusterState } from '../pacemaker/crm-mon.ts';
import { findLastFencing } from '../pacemaker/fencing.ts';
import { findMode } from '../permissions/rules/observe-only.ts';
import { activePauses, type Pause } from '../permissions/rules/overrides.ts';
import { HEALTH_METRICS } from './health-metrics.ts';
import {
  type ClusterMetric,
  type Metric,
  reasonLabels,
  type Sample,
  type ShownCluster,
  toSamples,
} from './metric.ts';
import { REPAIR_METRICS } from './repair-metrics.ts';

function pacemakerState({ snapshot }: ClusterView): ClusterState | undefined {
  const { answer } = snapshot.cluster;
  return answer.kind === 'ok' ? answer.state : undefined;
}

const CLUSTER_METRICS: readonly ClusterMetric[] = [
  {
    name: 'ganeti_ha_observed_timestamp_seconds',
    help: 'When these numbers were measured, in seconds since 1970.',
    knownBy: 'node',
    samples: ({ snapshot }) => toSamples(snapshot.nowMs / 1_000),
  },
  {
    name: 'ganeti_ha_quorum',
    help: '1 if Pacemaker has quorum on this node, otherwise 0.',
    knownBy: 'node',
    samples: (view) => toSamples(pacemakerState(view)?.quorum),
  },
  {
    name: 'ganeti_ha_tolerable_failures',
    help: 'How many more nodes may fail before quorum is lost.',
    knownBy: 'node',
    samples: ({ mayFail }) => toSamples(mayFail),
  },
  {
    name: 'ganeti_ha_maintenance_mode',
    help: '1 if the cluster is in the maintenance mode of Pacemaker, otherwise 0.',
    knownBy: 'node',
    samples: (view) => toSamples(pacemakerState(view)?.maintenanceMode),
  },
  {
    name: 'ganeti_ha_master_role_nodes',
    help: 'Number of nodes on which Pacemaker runs the master role. It should be 1.',
    knownBy: 'node',
    samples: ({ placement }) =>
      placement?.instances.some(({ type }) => type.startsWith('ganeti-master')) === true
        ? toSamples(findPacemakerMasters(placement).length)
        : [],
  },
  {
    name: 'ganeti_ha_masters_agree',
    help: '1 if Ganeti and Pacemaker have the same master, otherwise 0.',
    knownBy: 'master',
    samples: ({ mastersAgree }) => toSamples(mastersAgree),
  },
  {
    name: 'ganeti_ha_master',
    help: 'Always 1: the node that is the Ganeti master.',
    labels: ['node'],
    knownBy: 'master',
    samples: ({ snapshot }) => [{ labels: { node: snapshot.ssconf.masterNode }, value: 1 }],
  },
  {
    name: 'ganeti_ha_successors',
    help: 'Number of nodes that could take the master role now.',
    knownBy: 'node',
    samples: ({ successors }) => toSamples(successors?.able.length),
  },
  {
    name: 'ganeti_ha_armed',
    help: '1 if ganeti-ha handles a failure by itself, 0 if it only observes or fencing is off.',
    knownBy: 'node',
    samples: ({ snapshot }) => toSamples(Number(findMode(snapshot) === 'armed')),
  },
  {
    name: 'ganeti_ha_pauses',
    help: 'Number of active pauses.',
    knownBy: 'node',
    samples: (view) => toSamples(pausesOf(view)?.length),
  },
  {
    name: 'ganeti_ha_pause_end_timestamp_seconds',
    help: 'When each active pause ends, in seconds since 1970. Missing for a pause without an end.',
    labels: ['pause'],
    knownBy: 'node',
    samples: (view) =>
      (pausesOf(view) ?? []).flatMap(({ id, untilMs }) =>
        untilMs === undefined ? [] : [{ labels: { pause: id }, value: untilMs / 1_000 }],
      ),
  },
  {
    name: 'ganeti_ha_unfinished_jobs',
    help: 'Number of unfinished Ganeti jobs of ganeti-ha.',
    knownBy: 'master',
    samples: ({ snapshot: { ganeti } }) =>
      toSamples(ganeti?.jobs.filter(({ source }) => isOwnSource(source)).length),
  },
  {
    name: 'ganeti_ha_last_event_timestamp_seconds',
    help: 'When each kind of event was last in the event log of this node, in seconds since 1970.',
    labels: ['event', 'node', 'code'],
    knownBy: 'node',
    samples: lastEvents,
  },
];

const NODE_METRICS: readonly ClusterMetric[] = [
  {
    name: 'ganeti_ha_node_state',
    help: 'Always 1: the state of each node: member, left, fenced, lost or unknown.',
    labels: ['node', 'state'],
    knownBy: 'node',
    samples: (view) =>
      pacemakerState(view) === undefined
        ? []
        : view.plan.states.map(({ node, state }) => ({ labels: { node, state }, value: 1 })),
  },
  {
    name: 'ganeti_ha_node_offline',
    help: '1 if the node is offline in Ganeti, otherwise 0.',
    labels: ['node'],
    knownBy: 'master',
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
    knownBy: 'master',
    samples: ({ snapshot: { ganeti } }) =>
      (ganeti?.nodes ?? []).map(({ name, role }) => ({
        labels: { node: name },
        value: Number(role === 'drained'),
      })),
  },
  {
    name: 'ganeti_ha_node_blocked',
    help: 'Always 1: a failed node that is not marked offline, with the reason code.',
    labels: ['node', 'code', 'reason'],
    knownBy: 'master',
    samples: (view) =>
      pacemakerState(view) === undefined
        ? []
        : view.plan.offline.flatMap((decision) =>
            decision.kind === 'blocked'
              ? [{ labels: { node: decision.node, ...reasonLabels(codeOfBlocker(decision.rule)) }, value: 1 }]
              : [],
          ),
  },
  {
    name: 'ganeti_ha_node_fencing_failed',
    help: '1 if the node is down and its last fencing failed, otherwise 0.',
    labels: ['node'],
    knownBy: 'node',
    samples: failedFencings,
  },
  {
    name: 'ganeti_ha_offline_limit',
    help: 'How many nodes may be marked offline within ten minutes.',
    knownBy: 'master',
    samples: ({ plan }) => toSamples(slotsOf(plan.input)),
  },
  {
    name: 'ganeti_ha_offline_remaining',
    help: 'How many more nodes the offline limit allows now.',
    knownBy: 'master',
    samples: ({ plan: { input } }) => {
      const isBlocked = cooldownEnd(input.massFailure, input.cooldownMs, input.nowMs) !== undefined;
      return toSamples(isBlocked ? 0 : Math.max(0, slotsOf(input) - takenSlots(input).length));
    },
  },
];

/** All metrics, for the output and for the documentation. */
export const METRICS: readonly Metric[] = [
  ...HEALTH_METRICS.map((metric): Metric => ({ ...metric, knownBy: 'master' })),
  ...CLUSTER_METRICS,
  ...NODE_METRICS,
  ...REPAIR_METRICS.map((metric): Metric => ({ ...metric, knownBy: 'daemon' })),
];

/** Undefined if the pauses cannot be read. */
function pausesOf({ snapshot: { overrides, nowMs } }: ClusterView): readonly Pause[] | undefined {
  return overrides.kind === 'known' ? activePauses(overrides.pauses, nowMs) : undefined;
}

function lastEvents({ events }: ClusterView): readonly Sample[] {
  const last = new Map<string, Sample>();
  for (const entry of events) {
    const labels = {
      event: entry.event,
      ...('node' in entry ? { node: entry.node } : {}),
      ...(entry.event === 'master-taken' ? { node: entry.to } : {}),
      ...('code' in entry ? { code: entry.code } : {}),
    };
    last.set(JSON.stringify(labels), { labels, value: entry.at / 1_000 });
  }
  return [...last.values()];
}

function failedFencings(view: ClusterView): readonly Sample[] {
  if (pacemakerState(view)?.fenceHistoryKnown !== true) return [];
  return view.plan.states.map(({ node, state, fencings }) => ({
    labels: { node },
    value: Number(state !== 'member' && findLastFencing(fencings)?.status === 'failed'),
  }));
}

/** Formats all known metrics in Prometheus' text format 0.0.4. Metrics without facts are left out. */
export function metricsText(view: ShownCluster): string {
  return METRICS.map((metric) => {
    const { name, help } = metric;
    const lines = samplesOf(metric, view).map(
      ({ labels, value }) => `${name}{${formatLabels({ cluster: view.cluster, ...labels })}} ${value}\n`,
    );
    return lines.length === 0 ? '' : `# HELP ${name} ${help}\n# TYPE ${name} gauge\n${lines.join('')}`;
  }).join('');
}

function samplesOf(metric: Metric, view: ShownCluster): readonly Sample[] {
  const { repairs, snapshot } = view;
  if (metric.knownBy === 'daemon') return repairs === undefined ? [] : metric.samples(repairs);
  return metric.knownBy === 'master' && !snapshot.onMaster ? [] : metric.samples(view);
}

function formatLabels(labels: Readonly<Record<string, string>>): string {
  return Object.entries(labels)
    .map(([name, value]) => `${name}="${escapeLabel(value)}"`)
    .join(',');
}

function escapeLabel(value: string): string {
  return value.replaceAll('\\', '\\\\').replaceAll('"', '\\"').replaceAll('\n', '\\n');
}
