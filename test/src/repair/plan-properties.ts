// Properties that every plan must have. If a plan does not have one, the property throws and shows the smallest
// cluster.

import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import {
  REPAIR_NODE_STATES,
  type RepairFacts,
  type RepairInstance,
  type RepairPlan,
} from '../../../src/repair/facts.ts';
import { planRepairPass } from '../../../src/repair/rules/plan.ts';
import { checkLimits, checkPlan } from './invariants.ts';
import { anyTag, randomCluster } from './random-cluster.ts';
import { planFirstAction, planned } from './small-cluster.ts';
import { type Course, FATES, runToEnd, TAG_FATES } from './small-world.ts';

const HOSTILE: readonly Partial<RepairInstance>[] = [
  { primary: '' },
  { primary: 'nowhere.lab.test' },
  { template: 'drbd', secondary: undefined },
  { template: 'unknown' },
  { memory: Number.NaN, disk: -1 },
];

const course: fc.Arbitrary<Course> = fc.record({
  fates: fc.array(fc.constantFrom(...FATES), { maxLength: 12 }),
  afterThese: fc.constantFrom('success', 'success', 'failed', 'canceled', 'no-effect', 'not-started'),
  tagFates: fc.array(fc.constantFrom('done', ...TAG_FATES), { maxLength: 12 }),
  events: fc.array(
    fc.record({
      pass: fc.nat(8),
      node: fc.constantFrom('h1.lab.test', 'h2.lab.test', 'h3.lab.test'),
      state: fc.constantFrom(...REPAIR_NODE_STATES),
    }),
    { maxLength: 3 },
  ),
});

export const PROPERTIES = {
  'no step destroys the last good copy of an instance or runs it twice': fc.property(
    randomCluster,
    (facts) => {
      assert.deepEqual(checkPlan(facts, planned(facts)), []);
    },
  ),

  'the number of repairs at the same time stays within the limits': fc.property(randomCluster, (facts) => {
    assert.deepEqual(checkLimits(facts, planned(facts)), []);
  }),

  'the plan does not depend on the order of nodes, instances and jobs': fc.property(
    randomCluster,
    fc.iterator(fc.nat(), { minLength: Infinity }),
    (facts, keys) => {
      const shuffled = <Each>(items: Iterable<Each>): Each[] =>
        [...items]
          .map((item) => ({ each: item, key: keys.next().value ?? 0 }))
          .sort((left, right) => left.key - right.key)
          .map(({ each }) => each);
      // The IDs of new repairs are random in the product, so their order does not matter.
      const planWithOneId = (given: RepairFacts) => planFirstAction(given, () => 'id');
      const { instances, healthy } = planWithOneId({
        ...facts,
        instances: shuffled(facts.instances),
        jobs: shuffled(facts.jobs),
        nodes: new Map(shuffled(facts.nodes)),
      });
      const plan = planWithOneId(facts);
      assert.deepEqual({ instances, healthy }, { instances: plan.instances, healthy: plan.healthy });
    },
  ),

  'a problem with one instance does not change the plan for other instances': fc.property(
    randomCluster,
    fc.nat(6),
    fc.uniqueArray(anyTag, { maxLength: 6 }),
    fc.constantFrom(...HOSTILE),
    (drawn, changedIndex, tags, odd) => {
      // Only free resources and limits are shared between instances, so they are unlimited here.
      const facts = { ...drawn, freeResources: undefined, limits: { cluster: 99, node: 99 } };
      const instances = facts.instances.map((instance, index) =>
        index === changedIndex ? { ...instance, ...odd, tags } : instance,
      );
      const { name, observed } = facts.instances[changedIndex] ?? {};
      // The cleanup of its migration needs the locks of its nodes, and goes before other steps there.
      fc.pre(observed?.state.kind !== 'interrupted');
      const others = (cluster: RepairFacts) =>
        planRepairPass(cluster, () => 'ID').instances.filter(({ instance }) => instance !== name);
      assert.deepEqual(others({ ...facts, instances }), others(facts));
    },
  ),

  'repeated passes end in a stable state without duplicate or unfinished repairs': fc.property(
    randomCluster,
    course,
    (facts, drawnCourse) => {
      const rest = runToEnd(facts, drawnCourse, planRepairPass, (current, plan) => {
        assert.deepEqual([...checkPlan(current, plan), ...checkLimits(current, plan)], []);
      });
      assert.ok(rest !== undefined, 'the passes never end');
      assert.deepEqual(checkRest(facts, rest.facts, rest.plan), []);
    },
  ),
};

function checkRest(start: RepairFacts, end: RepairFacts, plan: RepairPlan): readonly string[] {
  const before = new Map(start.instances.map((instance) => [instance.name, pendingIds(instance)]));
  const states = new Map(plan.instances.map(({ instance, state }) => [instance, state]));
  return end.instances.flatMap((instance) => {
    const left = pendingIds(instance);
    const most = Math.max(1, before.get(instance.name) ?? 0);
    const isHealthy = (states.get(instance.name) ?? 'healthy') === 'healthy';
    return [
      ...(left > most ? [`${instance.name} has ${left} pending repairs`] : []),
      ...(isHealthy && left > 0 ? [`${instance.name} is healthy, and a repair of it is pending`] : []),
    ];
  });
}

function pendingIds({ tags }: RepairInstance): number {
  const pendings = tags.filter((tag) => tag.startsWith('ganeti:watcher:autorepair:pending:'));
  return new Set(pendings.map((tag) => tag.split(':')[5])).size;
}
