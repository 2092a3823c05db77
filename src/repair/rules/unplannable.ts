// Keeps an instance whose planning throws out of the plan, so that the others are still repaired.

import { isolateInstance } from '../../ganeti/isolate.ts';
import { Reason } from '../../problems/codes.ts';
import { DEFAULT_REMEDIES } from '../../problems/remedies.ts';
import type { InstanceRepairPlan, RepairFacts, RepairInstance } from '../facts.ts';
import { toBlockedDiagnosis } from './guest-diagnosis.ts';

interface IsolatedPlan<T> {
  /** The result for the instances that could be planned. */
  readonly result: T;
  /** The plans of the other instances, which do nothing and name the error. */
  readonly unplannable: readonly InstanceRepairPlan[];
}

/**
 * Calls `plan`, and repeats it without the instances that make it throw. They have to be searched for, because
 * placement works on all instances at once.
 */
export function planWithoutUnplannable<T>(
  facts: RepairFacts,
  plan: (facts: RepairFacts) => T,
): IsolatedPlan<T> {
  const search = (instances: readonly RepairInstance[]): readonly InstanceRepairPlan[] =>
    isolateInstance<readonly InstanceRepairPlan[]>(
      () => {
        plan({ ...facts, instances });
        return [];
      },
      (because) => {
        if (instances.length <= 1) return instances.map((instance) => toBlockedPlan(instance, because));

        const half = Math.floor(instances.length / 2);
        return [...search(instances.slice(0, half)), ...search(instances.slice(half))];
      },
    );

  return isolateInstance<IsolatedPlan<T>>(
    () => ({ result: plan(facts), unplannable: [] }),
    () => {
      const unplannable = search(facts.instances);
      const names = new Set(unplannable.map(({ instance }) => instance));
      const instances = facts.instances.filter(({ name }) => !names.has(name));
      return { result: plan({ ...facts, instances }), unplannable };
    },
  );
}

function toBlockedPlan(subject: RepairInstance, because: string): InstanceRepairPlan {
  return {
    instance: subject.name,
    subject,
    state: 'not-healthy',
    policy: { kind: 'none' },
    diagnosis: toBlockedDiagnosis('not-observed', because, DEFAULT_REMEDIES[Reason.internalError]),
    action: { kind: 'none' },
    because,
  };
}
