// What a metric is, and what its tables share.

import type { ClusterStatus } from '../health/observe.ts';
import { ALL_RISKS } from '../health/rules/instances.ts';
import type { Problem } from '../problems/problem.ts';
import { is } from '../problems/reasons.ts';
import type { Remedy } from '../problems/remedy.ts';
import type { FailureRecord } from '../report/records.ts';

/** One number of a metric. All numbers also get the label `cluster`. */
export interface Sample {
  readonly labels?: Readonly<Record<string, string>>;
  readonly value: number;
}

/** What the metrics and the page show. */
export interface ShownCluster extends ClusterStatus {
  /** The newest last. */
  readonly failures: readonly FailureRecord[];
}

/** All metrics are gauges. */
export interface Metric {
  readonly name: string;
  /** One sentence, without backslashes and line breaks: it is not escaped. */
  readonly help: string;
  /** In addition to `cluster`. */
  readonly labels?: readonly string[];
  /** Returns nothing if the numbers are not known. Zero would look healthy. */
  samples(view: ShownCluster): readonly Sample[];
}

/** Nothing for an unknown number. */
export function toSamples(value: number | boolean | null | undefined): readonly Sample[] {
  return value === null || value === undefined ? [] : [{ value: Number(value) }];
}

/** One sample for each value of the label, with the number of items that have it. Nothing for an unknown list. */
export function countBy<T>(
  items: readonly T[] | null | undefined,
  label: string,
  values: readonly string[],
  toValue: (item: T) => string,
): readonly Sample[] {
  if (!items) return [];
  const groups = Map.groupBy(items, toValue);
  return values.map((value) => ({ labels: { [label]: value }, value: groups.get(value)?.length ?? 0 }));
}

/** Nothing shows that such an instance would restart by itself after a failure of its node, and nobody has accepted that. */
export const UNPROTECTED_REASONS: readonly string[] = [
  ...Object.keys(ALL_RISKS),
  'after-recover',
  'not-checked',
];

/**
 * Returns the problem's own remedy if it may be shown without a login. That of an instance has only names and commands,
 * and must not give way to the general one: where the data is on a dead node, a retry could erase it.
 */
export function findPublicRemedy({ code, remedy, isPublic, instances }: Problem): Remedy | undefined {
  return isPublic || (instances !== undefined && !is('harmless')({ code })) ? remedy : undefined;
}
