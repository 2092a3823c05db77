// In which order the failovers and starts of a pass run, and which failovers run side by side.

import type { RepairFacts, RepairInstance, StepKind } from '../facts.ts';
import { readRepairTagState } from '../tags.ts';
import { STORAGE } from './diagnose.ts';
import { isUrgent } from './jobs.ts';
import { createImportanceLookup } from './policy.ts';

interface UrgentStep {
  readonly instance: RepairInstance;
  readonly action: { readonly step: StepKind; readonly target: string | undefined };
}

/** The steps of one priority. They wait for the jobs of all higher priorities. */
export interface PriorityClass<Step> {
  /** Unfinished jobs of earlier passes with a higher priority. */
  readonly after: readonly number[];
  readonly plain: readonly Step[];
  /** Failovers that run side by side, each after the plain one of `leader`. See `failOverInSteps`. */
  readonly inSteps: readonly { readonly step: Step; readonly leader: Step }[];
}

/** A failover in steps is more work for Ganeti. With fewer instances on a node, the last one would come later. */
const MIN_SIDE_BY_SIDE = 4;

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
  // A DRBD instance cannot avoid a locked node. The others must not wait with it.
  const isHeld = ({ secondary = '' }: RepairInstance): boolean =>
    facts.nodes.get(secondary)?.isLocked === true;
  const rank = (instance: RepairInstance): number =>
    instance.adminState === 'up' && !isHeld(instance) ? importanceOf(instance, undefined).priority : -1;
  const underWay = listRecentJobs(facts).map(({ id, instance }) => ({ id, rank: rank(instance) }));
  return [...Map.groupBy(steps, ({ instance }) => rank(instance))]
    .sort(([left], [right]) => right - left)
    .map(([own, members]) => {
      const inSteps = findSideBySide(members, facts);
      const followers = new Set(inSteps.map(({ step }) => step));
      return {
        after: underWay.flatMap((job) => (job.rank > own ? [job.id] : [])),
        plain: members
          .filter((step) => !followers.has(step))
          .toSorted((left, right) => Number(waitsForDrbd(left)) - Number(waitsForDrbd(right))),
        inSteps,
      };
    });
}

/**
 * DRBD needs about 21 s to notice that its peer has died (run, 8.4.11). Until then a failover waits with the lock of the
 * dead node. So the others of its priority go first.
 */
function waitsForDrbd({ instance, action }: UrgentStep): boolean {
  return action.step === 'failover' && STORAGE[instance.template] === 'mirrored';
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

/** The first instance of each node takes the plain way, alone. That is the fastest for one instance. */
function findSideBySide<Step extends UrgentStep>(
  steps: readonly Step[],
  { nodes, limits, canFailOverInSteps }: RepairFacts,
): PriorityClass<Step>['inSteps'] {
  if (canFailOverInSteps !== true || limits.cluster < 2) return [];
  const possible = steps.filter(
    ({ instance: { template, primary, adminState }, action: { step, target } }) =>
      step === 'failover' &&
      target !== undefined &&
      adminState === 'up' &&
      STORAGE[template] === 'shared' &&
      nodes.get(primary)?.state === 'offline',
  );
  return [...Map.groupBy(possible, ({ instance }) => instance.primary).values()].flatMap(
    ([leader, ...others]) =>
      leader === undefined || others.length + 1 < MIN_SIDE_BY_SIDE
        ? []
        : others.map((step) => ({ step, leader })),
  );
}
