// An unexpected error in the work on one instance costs only that instance.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { toRepairPlanView } from '../../../src/cli/repair-view.ts';
import { isolateInstance } from '../../../src/ganeti/isolate.ts';
import { LuxiError } from '../../../src/ganeti/luxi.ts';
import type { RepairFacts, RepairInstance } from '../../../src/repair/facts.ts';
import { listPlacementRequests, planRepairPass } from '../../../src/repair/rules/plan.ts';
import { createFailoverRiskLookup, predictInstanceFailovers } from '../../../src/repair/rules/prediction.ts';
import { listInstanceProblems } from '../../../src/repair/rules/problems.ts';
import { clusterWith, P } from '../repair/small-cluster.ts';

function fail(): never {
  throw new Error(`broken\n${'x'.repeat(10_000)}`);
}

it('an error becomes one short line, whether the work is synchronous or not', async () => {
  const texts = [
    isolateInstance<string>(fail, String),
    await isolateInstance<Promise<string>>(async () => fail(), String),
  ];
  for (const text of texts) assert.match(text, /^ganeti-ha has met an internal error \(GNH011\).{20,500}$/);
});

it('a failure of luxid is not blamed on one instance', async () => {
  const work = (): Promise<string> => Promise.reject(new LuxiError('timeout', 'no answer'));
  await assert.rejects(isolateInstance(work, String), LuxiError);
});

/** Returns a cluster whose guests are down. Each use of the tags of the second one throws. */
function createClusterWithBadInstance(): RepairFacts {
  const facts = clusterWith({}, { clusterTags: [`${P}failover`] });
  const [first] = facts.instances;
  assert.ok(first !== undefined);

  const good: RepairInstance = { ...first, observed: { state: { kind: 'down' }, mirror: 'none' } };
  const bad = { ...good, name: 'bad', tags: new Proxy([], { get: fail }) };
  return { ...facts, instances: [{ ...good, name: 'a' }, bad, { ...good, name: 'z' }] };
}

it('an instance that cannot be planned or displayed has a problem, and the others are repaired', () => {
  const facts = createClusterWithBadInstance();
  const plan = planRepairPass(facts, () => 'id');
  const actions = plan.instances.map(({ instance, action }) => `${instance}: ${action.kind}`);
  assert.deepEqual(actions, ['a: repair', 'z: repair', 'bad: none']);
  assert.doesNotThrow(() => listPlacementRequests(facts));

  const problems = plan.instances.flatMap((instancePlan) => listInstanceProblems(instancePlan, facts));
  assert.match(problems.find(({ instances }) => instances?.includes('bad'))?.text ?? '', /GNH011.*broken/);
  assert.match(toRepairPlanView(plan, facts).instances[2]?.because ?? '', /GNH011.*broken/);
});

it('an instance that cannot be planned is not called protected', () => {
  const facts = createClusterWithBadInstance();
  const [, bad] = facts.instances;
  assert.ok(bad !== undefined);

  const prediction = predictInstanceFailovers(facts, [bad.primary]).find(
    ({ instance }) => instance === 'bad',
  );
  assert.match(prediction?.kind === 'stays-down' ? prediction.because : '', /GNH011/);
  assert.equal(createFailoverRiskLookup(facts)(bad), 'blocked');
});
