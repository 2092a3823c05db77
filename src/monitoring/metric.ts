// What a metric is, and what its tables share.

import type { ClusterView } from '../health/observe.ts';
import { REASONS, type ReasonCode } from '../ocf/reasons.ts';
import type { FailureRecord } from '../report/records.ts';
import type { RepairState } from '../state/repair-state.ts';

/** One number of a metric. All numbers also get the label `cluster`. */
export interface Sample {
  readonly labels?: Readonly<Record<string, string>>;
  readonly value: number;
}

/** What the metrics and the page show. */
export interface ShownCluster extends ClusterView {
  /** The newest last. */
  readonly failures: readonly FailureRecord[];
}

/** All metrics are gauges. */
interface MetricHead {
  readonly name: string;
  /** One sentence, without backslashes and line breaks: it is not escaped. */
  readonly help: string;
  /** In addition to `cluster`. */
  readonly labels?: readonly string[];
}

/** `samples` returns nothing if the numbers are not known. Zero would look healthy. */
export interface ClusterMetric extends MetricHead {
  /** `node`: every node knows it. `master`: only the Ganeti master. */
  readonly knownBy: 'node' | 'master';
  samples(view: ShownCluster): readonly Sample[];
}

export interface RepairMetric extends MetricHead {
  readonly knownBy: 'daemon';
  samples(repairs: RepairState): readonly Sample[];
}

export type Metric = ClusterMetric | RepairMetric;

/** Nothing for an unknown number. */
export function toSamples(value: number | boolean | null | undefined): readonly Sample[] {
  return value === null || value === undefined ? [] : [{ value: Number(value) }];
}

export function reasonLabels(code: ReasonCode): Readonly<Record<string, string>> {
  return { code, reason: REASONS[code].title };
}
