// The state and the protection of each instance, from a pass of the maintenance daemon.

import type { InstanceState } from '../../instances/facts.ts';
import { toShownState } from '../../instances/rules/health.ts';
import type { HealthState, RepairFacts, RepairPlan } from '../../repair/facts.ts';
import { type InstancePrediction, isRiskAccepted, RISKS } from '../../repair/rules/prediction.ts';
import { selectReason } from '../../repair/texts.ts';

/** Why an instance would not come back after a failure of its node. The names are labels of a metric. */
export const ALL_RISKS = {
  ...RISKS,
  'no-quorum': 'the next failure would cost the quorum',
  'no-fencing': 'fencing is off',
} as const;

/** `not-needed`: it does not run. `accepted`: it would stay down, and its tag accepts that. */
export type Protection = 'protected' | 'not-needed' | 'accepted' | 'not-checked' | keyof typeof ALL_RISKS;

export interface InstanceHealth {
  readonly instance: string;
  /** Its primary node. */
  readonly node: string;
  readonly state: InstanceState['kind'];
  readonly protection: Protection;
  readonly repair: HealthState;
  /** Why it is not healthy. Empty if it is. */
  readonly because: string;
}

/** It should run, and no node says that it does so. An instance that a job works on is not counted. */
export function isUnwell({ state }: Pick<InstanceHealth, 'state'>): boolean {
  return state === 'down' || state === 'paused' || state === 'unknown';
}

export function isAtRisk(protection: Protection): protection is keyof typeof ALL_RISKS {
  return Object.hasOwn(ALL_RISKS, protection);
}

/** Sorted by name. `protections`: by the name of the instance. */
export function listInstances(
  { facts, plan }: { readonly facts: RepairFacts; readonly plan: RepairPlan },
  protections: ReadonlyMap<string, Protection>,
): readonly InstanceHealth[] {
  const plans = new Map(plan.instances.map((line) => [line.instance, line]));
  const lines = facts.instances.map(({ name, primary, observed }): InstanceHealth => {
    const state = toShownState(observed.state);
    const line = plans.get(name);
    const isStopped = state === 'stopped' || state === 'user-down' || state === 'down';
    const predicted = protections.get(name) ?? 'not-checked';
    // The planner leaves it alone only until its job has ended.
    const protection = state === 'busy' && predicted === 'blocked' ? 'not-checked' : predicted;
    return {
      instance: name,
      node: primary,
      state,
      protection: isStopped ? 'not-needed' : protection,
      repair: line?.state ?? 'healthy',
      because: line === undefined || line.state === 'healthy' ? '' : selectReason(line),
    };
  });
  return lines.sort((left, right) => (left.instance < right.instance ? -1 : 1));
}

export function toProtections(
  facts: RepairFacts,
  predictions: readonly InstancePrediction[],
): ReadonlyMap<string, Protection> {
  const isAccepted = isRiskAccepted(facts);
  const toProtection = (prediction: InstancePrediction): Protection => {
    if (prediction.kind === 'fails-over') return 'protected';
    return isAccepted(prediction) ? 'accepted' : prediction.risk;
  };
  return new Map(predictions.map((prediction) => [prediction.instance, toProtection(prediction)]));
}

/** Changes with all that a prediction rests on, except for the free resources and the files of the nodes. */
export function describeBasis({ instances, nodes, groups, clusterTags, stopped }: RepairFacts): string {
  return JSON.stringify([
    instances.map(({ name, primary, secondary, tags, memory, observed: { state, mirror } }) =>
      [name, primary, secondary, tags, memory, state.kind, mirror].join(),
    ),
    [...nodes.values()].map(({ name, state }) => name + state),
    [...groups.values()].map(({ tags }) => tags),
    clusterTags,
    stopped,
  ]);
}
