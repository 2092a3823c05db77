// The metrics about instances, their repairs and their protection.

import { REPAIR_OFF } from '../cluster/rules/protection.ts';
import { RISKS } from '../repair/rules/prediction.ts';
import type { IncidentStatus } from '../state/incident-tags.ts';
import { type ClusterMetric, type RepairMetric, reasonLabels, toSamples } from './metric.ts';

/** Each name is one more time series in Prometheus. */
const MAX_NAMED = 200;

export const PROTECTION_METRICS: readonly ClusterMetric[] = [
  {
    name: 'ganeti_ha_unprotected_instances',
    help: 'Number of instances that would not come back after a failure of their node, by the reason.',
    type: 'gauge',
    labels: ['reason'],
    knownBy: 'master',
    samples: ({ unprotected }) =>
      Object.keys(RISKS).flatMap((reason) =>
        unprotected === undefined
          ? []
          : [{ labels: { reason }, value: unprotected.filter(({ risk }) => risk === reason).length }],
      ),
  },
  {
    name: 'ganeti_ha_instance_unprotected',
    help: `Always 1: one of the first ${MAX_NAMED} instances that would not come back, with the reason.`,
    type: 'gauge',
    labels: ['name', 'reason'],
    knownBy: 'master',
    samples: ({ unprotected = [] }) =>
      unprotected
        .slice(0, MAX_NAMED)
        .map(({ instance, risk }) => ({ labels: { name: instance, reason: risk }, value: 1 })),
  },
  {
    name: 'ganeti_ha_protection_lowered',
    help: 'Always 1: a maintenance, a rehearsal or switched off repairs, with the reason code.',
    type: 'gauge',
    labels: ['code', 'reason'],
    knownBy: 'master',
    samples: ({ lowered }) =>
      [...new Set(lowered.map(({ code }) => code))].map((code) => ({ labels: reasonLabels(code), value: 1 })),
  },
  {
    name: 'ganeti_ha_daemon_problem',
    help: 'Always 1: the maintenance daemon is missing, is stuck or restarts often, with the reason code.',
    type: 'gauge',
    labels: ['code', 'reason'],
    knownBy: 'master',
    samples: ({ daemonProblem }) =>
      daemonProblem ? [{ labels: reasonLabels(daemonProblem.code), value: 1 }] : [],
  },
];

/** A record, so that the compiler finds a missing status. */
const NO_INCIDENTS: Readonly<Record<IncidentStatus, 0>> = {
  noted: 0,
  pending: 0,
  canceled: 0,
  failed: 0,
  completed: 0,
};

export const REPAIR_METRICS: readonly RepairMetric[] = [
  {
    name: 'ganeti_ha_last_pass_timestamp_seconds',
    help: 'When the maintenance daemon last checked the instances, in seconds since 1970.',
    type: 'gauge',
    labels: [],
    knownBy: 'daemon',
    samples: ({ repairs }) => toSamples(repairs.atMs / 1_000),
  },
  {
    name: 'ganeti_ha_repairs_off',
    help: `1 if the cluster tag ${REPAIR_OFF} switches repairs off, otherwise 0.`,
    type: 'gauge',
    labels: [],
    knownBy: 'daemon',
    samples: ({ repairs }) => toSamples(repairs.off === true),
  },
  {
    name: 'ganeti_ha_instances',
    help: 'Number of instances that are healthy, and of those with a problem.',
    type: 'gauge',
    labels: ['state'],
    knownBy: 'daemon',
    samples: ({ repairs, instances }) =>
      repairs.off === true || instances === undefined
        ? []
        : [
            { labels: { state: 'healthy' }, value: instances.healthy },
            { labels: { state: 'problem' }, value: instances.problems },
          ],
  },
  {
    name: 'ganeti_ha_observed_instances',
    help: 'Number of instances by the state that the nodes report, such as running, down or unknown.',
    type: 'gauge',
    labels: ['state'],
    knownBy: 'daemon',
    samples: ({ repairs: { observed } }) =>
      Object.entries(observed?.counts ?? {}).map(([state, value]) => ({ labels: { state }, value })),
  },
  {
    name: 'ganeti_ha_instance_runs_twice',
    help: 'Always 1: an instance that runs on two nodes.',
    type: 'gauge',
    // Prometheus uses the label `instance` for the host that it asks.
    labels: ['name'],
    knownBy: 'daemon',
    samples: ({ repairs: { observed } }) =>
      (observed?.twice ?? []).map((name) => ({ labels: { name }, value: 1 })),
  },
  {
    name: 'ganeti_ha_mirror_behind_timestamp_seconds',
    help: 'Since when the DRBD copy of an instance misses writes, in seconds since 1970.',
    type: 'gauge',
    labels: ['name'],
    knownBy: 'daemon',
    samples: ({ repairs: { observed } }) =>
      (observed?.behind ?? []).map(({ instance, sinceMs }) => ({
        labels: { name: instance },
        value: sinceMs / 1_000,
      })),
  },
  {
    name: 'ganeti_ha_repairs',
    help: 'Number of instances by the state of their repair. A blocked instance may also be suspended or disallowed.',
    type: 'gauge',
    labels: ['state'],
    knownBy: 'daemon',
    samples: ({ repairs }) =>
      repairs.off === true
        ? []
        : Object.entries(repairs.counts).map(([state, value]) => ({ labels: { state }, value })),
  },
  {
    name: 'ganeti_ha_problem',
    help: 'Always 1: an unresolved problem of instances or faults, with its reason code.',
    type: 'gauge',
    labels: ['code', 'reason'],
    knownBy: 'daemon',
    // Two problems may have the same code, but Prometheus refuses all metrics if one appears twice.
    samples: ({ repairs }) =>
      [...new Set(repairs.reasons.map(({ code }) => code))].map((code) => ({
        labels: reasonLabels(code),
        value: 1,
      })),
  },
  {
    name: 'ganeti_ha_incidents',
    help: 'Number of faults that nodes reported, by the status of the reaction.',
    type: 'gauge',
    labels: ['status'],
    knownBy: 'daemon',
    samples: ({ repairs: { incidents } }) =>
      Object.keys(NO_INCIDENTS).map((status) => ({
        labels: { status },
        value: incidents.filter((incident) => incident.status === status).length,
      })),
  },
];
