// The metrics about the work of the maintenance daemon.

import { INCIDENT_STATUSES } from '../state/incident-tags.ts';
import { type RepairMetric, toSamples } from './metric.ts';

export const REPAIR_METRICS: readonly Omit<RepairMetric, 'knownBy'>[] = [
  {
    name: 'ganeti_ha_last_pass_timestamp_seconds',
    help: 'When the maintenance daemon last checked the instances, in seconds since 1970.',
    samples: (repairs) => toSamples(repairs.atMs / 1_000),
  },
  {
    name: 'ganeti_ha_task_last_success_timestamp_seconds',
    help: 'When each task of the maintenance daemon last succeeded, in seconds since 1970. Missing until its first success.',
    labels: ['task'],
    samples: ({ taskSuccesses = {} }) =>
      Object.entries(taskSuccesses).map(([task, atMs]) => ({ labels: { task }, value: atMs / 1_000 })),
  },
  {
    name: 'ganeti_ha_repairs_off',
    help: '1 if the setting repairs.enabled is false, otherwise 0.',
    samples: (repairs) => toSamples(repairs.off === true),
  },
  {
    name: 'ganeti_ha_mirror_behind_timestamp_seconds',
    help: 'Since when the DRBD copy of an instance misses writes, in seconds since 1970.',
    labels: ['name'],
    samples: ({ observed }) =>
      (observed?.behind ?? []).map(({ instance, sinceMs }) => ({
        labels: { name: instance },
        value: sinceMs / 1_000,
      })),
  },
  {
    name: 'ganeti_ha_repairs',
    help: 'Number of instances by the state of their repair. A blocked instance may also be suspended or disallowed.',
    labels: ['state'],
    samples: (repairs) =>
      repairs.off === true
        ? []
        : Object.entries(repairs.counts).map(([state, value]) => ({ labels: { state }, value })),
  },
  {
    name: 'ganeti_ha_incidents',
    help: 'Number of faults that nodes reported, by the status of the reaction.',
    labels: ['status'],
    samples: ({ incidents }) =>
      INCIDENT_STATUSES.map((status) => ({
        labels: { status },
        value: incidents.filter((incident) => incident.status === status).length,
      })),
  },
];
