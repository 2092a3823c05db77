// The state of each instance, from a pass of the maintenance daemon, and its protection, from the last check.

import type { InstanceState } from '../../instances/facts.ts';
import { isAbsent, toShownState } from '../../instances/rules/health.ts';
import { findRefusal } from '../../permissions/rules/table.ts';
import type { Problem } from '../../problems/problem.ts';
import type { Severity } from '../../problems/meanings/meaning.ts';
import type { HealthState, RepairFacts } from '../../repair/facts.ts';
import type { RepairSnapshot } from '../../repair/load.ts';
import { createRiskLookup, RISKS } from '../../repair/rules/prediction.ts';

/** Why an instance would not come back after a failure of its node. The names are labels of a metric. */
export const ALL_RISKS = {
  ...RISKS,
  'no-quorum': 'the next failure would cost the quorum',
  'no-fencing': 'its node could not be fenced',
  'no-master': 'no other node would become the master',
  'not-offline': 'its node would not be marked offline at once',
  'check-fails': 'gnt-ha check fails',
} as const;

export type AtRisk = keyof typeof ALL_RISKS;

/**
 * `not-needed`: it does not run. `accepted`: it would stay down, and its tag accepts that.
 * `after-recover`: it would come back, but ganeti-ha only observes.
 */
export type Protection = 'protected' | 'after-recover' | 'not-needed' | 'accepted' | 'not-checked' | AtRisk;

export interface InstanceHealth {
  readonly instance: string;
  /** Its primary node. */
  readonly node: string;
  readonly state: InstanceState['kind'];
  /** It should run, and no node says that it does. */
  readonly isAbsent: boolean;
  readonly protection: Protection;
  readonly repair: HealthState;
}

/** What the last pass of the maintenance daemon has seen. */
export interface InstanceList {
  /** A hash of `describeInstanceBasis`. */
  readonly basis: string;
  /** Sorted by name. */
  readonly instances: readonly ListedInstance[];
}

interface ListedInstance extends Omit<InstanceHealth, 'protection'> {
  /** Why it is not protected, as far as the pass alone shows that. No check runs during a recovery. */
  readonly risk?: AtRisk | 'accepted' | undefined;
}

/** What a run of all checks on the master has found. */
export interface CheckVerdict {
  /** What it rests on: see `describeClusterBasis`, and `InstanceList`. */
  readonly basis: { readonly cluster: string; readonly instances: string };
  /** When the nodes and the fence devices were asked. Uptime in milliseconds. */
  readonly askedMs: number;
  /** The failed checks that no other problem explains. */
  readonly problems: readonly Problem[];
  /** False if a check has failed, or a protection is unknown. That may end without a change that a view shows. */
  readonly isSettled: boolean;
  /** Name and protection of each instance that should run. */
  readonly protections: readonly (readonly [string, Protection])[];
  /** The result of each check, for the status page. */
  readonly results: readonly { readonly id: string; readonly status: Severity | 'ok' | 'unknown' }[];
}

/** It should run, and no node says that it does so. An instance that a job works on is not counted. */
export function isUnwell({ state }: Pick<InstanceHealth, 'state'>): boolean {
  return state === 'down' || state === 'paused' || state === 'unknown';
}

/** It is down, or a repair is still starting it. An administrator's reboot does not count. */
export function isInstanceDown({ state, isAbsent, repair }: InstanceHealth): boolean {
  return state === 'down' || (isAbsent && repair === 'pending');
}

export function isAtRisk(protection: Protection): protection is AtRisk {
  return Object.hasOwn(ALL_RISKS, protection);
}

export function listInstances({
  facts,
  plan,
}: Pick<RepairSnapshot, 'facts' | 'plan'>): InstanceList['instances'] {
  const repairs = new Map(plan.instances.map(({ instance, state }) => [instance, state]));
  const riskOf = createRiskLookup(facts);
  const lines = facts.instances.map((instance) => {
    const { name, primary, adminState, observed } = instance;
    return {
      instance: name,
      node: primary,
      state: toShownState(observed.state),
      isAbsent: adminState === 'up' && isAbsent(observed.state),
      repair: repairs.get(name) ?? 'healthy',
      risk: riskOf(instance),
    };
  });
  return lines.sort((left, right) => (left.instance < right.instance ? -1 : 1));
}

/** Only a check of the cluster as it is now can call an instance protected. */
export function addProtections(
  { basis, instances }: InstanceList,
  checked: CheckVerdict | null,
  clusterBasis: string,
): readonly InstanceHealth[] {
  const isCurrent = checked?.basis.cluster === clusterBasis && checked.basis.instances === basis;
  const protections = new Map(isCurrent ? checked.protections : []);
  return instances.map(({ risk, ...line }) => {
    const { state } = line;
    const predicted = protections.get(line.instance) ?? risk ?? 'not-checked';
    const isStopped = ['stopped', 'user-down', 'down'].includes(state) || (state === 'busy' && line.isAbsent);
    // The planner leaves it alone only until its job has ended.
    const protection = state === 'busy' && predicted === 'blocked' ? 'not-checked' : predicted;
    return { ...line, protection: isStopped ? 'not-needed' : protection };
  });
}

/** Changes with all that a prediction rests on, except for the free resources and the files of the nodes. */
export function describeInstanceBasis({
  instances,
  nodes,
  groups,
  clusterTags,
  situation,
  hasLastingExport,
}: RepairFacts): string {
  return JSON.stringify([
    instances.map(
      ({
        name,
        primary,
        secondary,
        tags,
        memory,
        observed: { state, mirror, isAsynchronous, mayRunOnSilentNode },
      }) =>
        [
          name,
          primary,
          secondary,
          tags,
          memory,
          state.kind,
          mirror,
          isAsynchronous,
          mayRunOnSilentNode,
        ].join(),
    ),
    [...nodes.values()].map(({ name, state }) => name + state),
    [...groups.values()].map(({ tags }) => tags),
    clusterTags,
    findRefusal(situation, 'move-instance'),
    hasLastingExport,
  ]);
}
