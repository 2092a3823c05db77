// In which order the failovers and starts of a pass run.

import type { RepairFacts, RepairInstance } from '../facts.ts';
import { readRepairTagState } from '../tags.ts';
import { isUrgent } from './jobs.ts';
import { createImportanceLookup } from './policy.ts';

interface UrgentStep {
  readonly instance: RepairInstance;
}

/** The steps of one priority. They wait for the jobs of all higher priorities. */
export interface PriorityClass<Step> {
  /** Unfinished jobs of earlier passes with a higher priority. */
  readonly after: readonly number[];
  readonly plain: readonly Step[];
}

/** A job of an earlier pass may hang. If its repair is older than this, it holds up no instance of another failure. */
const MAX_WAIT_MS = 120_000;

/**
 * Groups the steps by priority, the highest first. `steps`: most important first. Instances that stay stopped come
 * last, because nobody waits for them. Scenario: `instances-of-a-higher-priority-run-before-others-are-started`.
 */
export function orderUrgentSteps<Step extends UrgentStep>(
  steps: readonly Step[],
  facts: RepairFacts,
): readonly PriorityClass<Step>[] {
  if (steps.length === 0) return [];
  const importanceOf = createImportanceLookup(facts);
  const rank = (instance: RepairInstance): number =>
    instance.adminState === 'up' ? importanceOf(instance, undefined).priority : -1;
  const underWay = listRecentJobs(facts).map(({ id, instance }) => ({ id, rank: rank(instance) }));
  return [...Map.groupBy(steps, ({ instance }) => rank(instance))]
    .sort(([left], [right]) => right - left)
    .map(([own, plain]) => ({ after: underWay.flatMap((job) => (job.rank > own ? [job.id] : [])), plain }));
}

function listRecentJobs({
  jobs,
  instances,
  nowMs,
}: RepairFacts): readonly { readonly id: number; readonly instance: RepairInstance }[] {
  const byName = new Map(instances.map((instance) => [instance.name, instance]));
  return jobs.flatMap(({ id, status, step, repair, instances: [name = ''] }) => {
    const instance = byName.get(name);
    if (status !== 'unfinished' || repair === undefined || !isUrgent(step) || instance === undefined)
      return [];
    // A job that still waits has not written its tag.
    const since = readRepairTagState(instance.tags).active?.since;
    return since === undefined || nowMs - since * 1_000 < MAX_WAIT_MS ? [{ id, instance }] : [];
  });
}
