// Builds the instance rows of a failure report: one per instance, or one per group if there are many.

import { formatCount, formatTruncatedList } from '../../env/format.ts';
import { type InstanceHealth, isInstanceUnavailable } from '../../health/rules/instances.ts';

/** The outage of one instance, as a failure report shows it. */
export interface InstanceOutage {
  readonly instance: string;
  readonly from: string;
  /** The node on which the recovery started the instance, or null if it has not. */
  readonly to: string | null;
  /** When the instance could first have been restarted, in seconds since the failure began. */
  readonly sinceSeconds: number;
  /** When the instance ran again, in seconds since the failure began, or null if it has not been started. */
  readonly seconds: number | null;
  /** The instance's current node and state, or null if they are unknown here or the instance was removed. */
  readonly now: Pick<InstanceHealth, 'node' | 'state'> | null;
}

/**
 * One or more instances, shown as a line of a failure report or as a bar on the status page. `seconds` is
 * when the last of these instances started.
 */
export interface InstanceRow extends Pick<InstanceOutage, 'sinceSeconds' | 'seconds'> {
  readonly text: string;
}

/**
 * The most instances that a report lists one per row. More are grouped, so that the report fits a terminal.
 */
const MAX_ROWS = 12;

/**
 * Returns the report rows for the instances, grouped by outcome if there are many. The rows are in the order
 * in which the instances ran again, and instances that have not started come last.
 */
export function listInstanceRows(instances: readonly InstanceOutage[]): readonly InstanceRow[] {
  if (instances.length <= MAX_ROWS) return instances.map((instance) => toInstanceRow([instance]));

  const byState = Map.groupBy(instances, (instance) =>
    [instance.to === null, isAsStarted(instance) || instance.now?.state].join(),
  );
  return [...byState.values()]
    .map(toInstanceRow)
    .sort((left, right) => (left.seconds ?? 1e9) - (right.seconds ?? 1e9));
}

/**
 * Returns one report row for instances with the same outcome.
 *
 * Several instances are shown as a count, such as "5 instances". Their names are added if any of them needs
 * attention.
 */
export function toInstanceRow(group: readonly InstanceOutage[]): InstanceRow {
  const names = group.map(({ instance }) => instance);
  const started = group.map(({ seconds }) => seconds).filter((seconds) => seconds !== null);
  const times = {
    sinceSeconds: Math.min(...group.map(({ sinceSeconds }) => sinceSeconds)),
    seconds: started.length === 0 ? null : Math.max(...started),
  };
  if (group.length === 1) return { ...times, text: `${names[0]} ${describeOutcome(group)}` };

  const first = started.length === 0 ? '' : `; the first ran after ${Math.min(...started).toFixed(1)} s`;
  const needsAttention = group.some(
    ({ to, now }) => to === null || (now !== null && isInstanceUnavailable(now)),
  );
  const named = needsAttention ? `: ${formatTruncatedList(names)}` : '';
  const count = formatCount(group.length, 'instance');
  return { ...times, text: `${count} ${describeOutcome(group)}${named}${first}` };
}

/** Whether the instance still runs where the recovery started it, as far as is known. */
function isAsStarted({ to, now }: InstanceOutage): boolean {
  return now === null || (now.state === 'running' && now.node === to);
}

const SINGULAR = { runs: 'runs', is: 'is', was: 'was', it: 'it', them: 'it' };
const PLURAL = { runs: 'run', is: 'are', was: 'were', it: 'they', them: 'them' };

/** Describes what became of the instances, as a phrase that follows their names, such as "runs on node2". */
function describeOutcome(group: readonly InstanceOutage[]): string {
  const { runs, is, was, it, them } = group.length === 1 ? SINGULAR : PLURAL;
  const targets = group.map(({ to }) => to).filter((to) => to !== null);
  const state = group[0]?.now?.state ?? 'unknown';
  const place = nameNodes(group.map(({ now }) => now?.node).filter((node) => typeof node === 'string'));

  if (targets.length > 0) {
    const since = group.every(isAsStarted) ? '' : `; now ${it} ${is} ${state} on ${place}`;
    return `${runs} on ${nameNodes(targets)}${since}`;
  }

  // Say "down" only if the current state confirms it. The instance may have been started after the failure
  // record was last updated.
  if (state === 'unknown') return `${was} not seen running again`;
  if (state === 'down') return `${is} down`;
  if (state === 'busy') return `${is} on ${place}, and a job of Ganeti works on ${them}`;
  return `${is} ${state} on ${place} now`;
}

function nameNodes(nodes: readonly string[]): string {
  const { size } = new Set(nodes);
  return size === 1 ? (nodes[0] ?? '') : formatCount(size, 'node');
}
