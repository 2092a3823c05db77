// The metrics about the work of the maintenance daemon.

import { INCIDENT_STATUSES } from '../state/incident-tags.ts';
import { countBy, type Metric, toSamples } from './metric.ts';

export const REPAIR_METRICS: readonly Metric[] = [
  {
    name: 'ganeti_ha_last_pass_timestamp_seconds',
    help: 'When the maintenance daemon last checked the instances, in seconds since 1970.',
    samples: ({ repairs }) => toSamples(repairs && repairs.atMs / 1_000),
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
      repairs === undefined || repairs.off === true
        ? []
        : Object.entries(repairs.counts).map(([state, value]) => ({ labels: { state }, value })),
  },
  {
    name: 'ganeti_ha_incidents',
    help: 'Number of faults that nodes reported, by incident status.',
    labels: ['status'],
    samples: ({ repairs }) =>
      countBy(repairs?.incidents, 'status', INCIDENT_STATUSES, ({ status }) => status),
  },
];
