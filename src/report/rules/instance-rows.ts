// The lines of a report about its instances: one for each, or one for each group if they are many.

import { formatCount, listSome } from '../../env/format.ts';
import { type InstanceHealth, isUnwell } from '../../health/rules/instances.ts';

export interface ReportInstance {
  readonly instance: string;
  readonly from: string;
  /** Where it was started. Null, like `seconds`, if the recovery has not started it. */
  readonly to: string | null;
  readonly sinceSeconds: number;
  readonly seconds: number | null;
  /** Null if that is not known here, or if it was removed. */
  readonly now: Pick<InstanceHealth, 'node' | 'state'> | null;
}

/** A line of the report, and a bar on the page. `seconds`: when the last of its instances was started. */
export interface InstanceRow extends Pick<ReportInstance, 'sinceSeconds' | 'seconds'> {
  readonly text: string;
}

/** With the steps of a failure, this many lines fill a terminal. */
const MAX_ROWS = 12;

/** Groups many instances by what became of them. Input and result are sorted by their seconds, with null last. */
export function listInstanceRows(instances: readonly ReportInstance[]): readonly InstanceRow[] {
  if (instances.length <= MAX_ROWS) return instances.map((instance) => toRow([instance]));
  const byState = Map.groupBy(instances, (instance) =>
    [instance.to === null, isAsStarted(instance) || instance.now?.state].join(),
  );
  return [...byState.values()]
    .map(toRow)
    .sort((left, right) => (left.seconds ?? 1e9) - (right.seconds ?? 1e9));
}

/** One line for instances of which the same is true, except for their nodes. It names those that need a look. */
export function toRow(group: readonly ReportInstance[]): InstanceRow {
  const names = group.map(({ instance }) => instance);
  const started = group.flatMap(({ seconds }) => seconds ?? []);
  const times = {
    sinceSeconds: Math.min(...group.map(({ sinceSeconds }) => sinceSeconds)),
    seconds: started.length === 0 ? null : Math.max(...started),
  };
  if (group.length === 1) return { ...times, text: `${names[0]} ${describeFate(group)}` };
  const first = started.length === 0 ? '' : `; the first ran after ${Math.min(...started).toFixed(1)} s`;
  const needsLook = group.some(({ to, now }) => to === null || (now !== null && isUnwell(now)));
  const named = needsLook ? `: ${listSome(names)}` : '';
  return {
    ...times,
    text: `${formatCount(group.length, 'instance')} ${describeFate(group)}${named}${first}`,
  };
}

function isAsStarted({ to, now }: ReportInstance): boolean {
  return now === null || (now.state === 'running' && now.node === to);
}

/** The rest of a sentence that begins with these instances. */
function describeFate(group: readonly ReportInstance[]): string {
  const [runs, is, was, it, them] =
    group.length === 1 ? ['runs', 'is', 'was', 'it', 'it'] : ['run', 'are', 'were', 'they', 'them'];
  const targets = group.flatMap(({ to }) => to ?? []);
  const state = group[0]?.now?.state ?? 'unknown';
  const place = nameNodes(group.flatMap(({ now }) => now?.node ?? []));
  if (targets.length > 0) {
    const since = group.every(isAsStarted) ? '' : `; now ${it} ${is} ${state} on ${place}`;
    return `${runs} on ${nameNodes(targets)}${since}`;
  }
  // The record is older than `now`. So only `now` can say that an instance does not run.
  if (state === 'unknown') return `${was} not seen running again`;
  if (state === 'down') return `${is} down`;
  if (state === 'busy') return `${is} on ${place}, and a job of Ganeti works on ${them}`;
  return `${is} ${state} on ${place} now`;
}

function nameNodes(nodes: readonly string[]): string {
  const { size } = new Set(nodes);
  return size === 1 ? (nodes[0] ?? '') : formatCount(size, 'node');
}
