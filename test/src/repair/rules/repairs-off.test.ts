// With repairs off, the plan describes each instance, and changes neither an instance nor a tag.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { formatRemedy } from '../../../../src/problems/remedy.ts';
import type { RepairFacts, RepairInstance } from '../../../../src/repair/facts.ts';
import { adviseOnUnhealthyInstance } from '../../../../src/repair/rules/advice.ts';
import { permissionContextWith } from '../../permissions/contexts.ts';
import { clusterWith, INSTANCE_STATES, job, NOW, P, planned } from '../small-cluster.ts';

const OFF = { 'repairs-off': 'repairs are switched off' };
const HAREP = [`${P}failover`, 'ocf:repair:off', 'ocf:check:accept:harep'];
const DRBD = { template: 'drbd', secondary: 'h4.lab.test' } as const;
const HEALTHY = { primary: 'h3.lab.test' };
const PENDING = { tags: [`${P}pending:failover:a:${NOW}:7`] };

function decide(given: Partial<RepairInstance>, rest: Partial<RepairFacts> = {}) {
  const facts = clusterWith(given, {
    clusterTags: HAREP,
    permissionContext: permissionContextWith(OFF),
    jobs: [job(7)],
    ...rest,
  });
  const plan = planned(facts).instances[0] ?? assert.fail('the instance has no plan');
  return { ...plan, advice: formatRemedy(adviseOnUnhealthyInstance(plan, facts.nodes, undefined)) };
}

for (const [title, given, expected] of [
  ['an instance on a dead node', DRBD, 'not-allowed'],
  ['an instance whose policy is too weak', { tags: [`${P}fix-storage`] }, 'not-allowed'],
  ['a pending repair whose job has failed', PENDING, 'not-allowed'],
  ['a pending repair of a healthy instance', { ...HEALTHY, ...PENDING }, 'healthy'],
  [
    'a reinstallation that may have left empty disks',
    { ...HEALTHY, tags: [`${P}pending:reinstall:a:${NOW}:7`] },
    'failed',
  ],
  ['an old failure', { ...HEALTHY, tags: [`${P}result:failover:a:${NOW}:failure:7`] }, 'failed'],
  ['a suspended instance', { tags: [`${P}suspend`] }, 'suspended'],
  [
    'a paused guest',
    { ...HEALTHY, observed: { state: INSTANCE_STATES.paused, mirror: 'none' } },
    'not-healthy',
  ],
] as const) {
  it(`${title} counts as ${expected}, and is left alone`, () => {
    const { state, action } = decide(given);
    assert.deepEqual([state, action.kind], [expected, 'none']);
  });
}

it("a repair is pending while harep's job runs, but not during any other job", () => {
  const jobs = [job(7, { status: 'unfinished' })];
  assert.equal(decide(PENDING, { jobs }).state, 'pending');
  assert.equal(decide({}, { jobs }).state, 'not-allowed');
});

it('the advice starts no second repair beside harep, even during a pause or without quorum', () => {
  const permissionContext = permissionContextWith({ ...OFF, pause: 'paused', 'no-quorum': 'no quorum' });
  assert.match(decide(DRBD, { permissionContext }).advice, /^Wait for harep/);
  assert.match(decide({}).advice, /gnt-instance failover web1/);
});

it('until the dead node is offline, the advice names the offline job instead of harep', () => {
  const { nodes } = clusterWith(DRBD);
  const markedSoon = new Map([...nodes].map(([name, node]) => [name, { ...node, offlineBy: 9 }]));
  assert.match(decide(DRBD, { nodes: markedSoon }).advice, /^Wait for job 9 to end/);
});

it('without harep, the advice is a manual repair, which the switch does not forbid', () => {
  const { because, advice } = decide(DRBD, { clusterTags: HAREP.slice(0, 2) });
  assert.match(because, /repairs are switched off/);
  assert.match(advice, /gnt-ha repair --watch web1/);

  const permissionContext = permissionContextWith(OFF, { purpose: 'person' });
  assert.equal(decide(DRBD, { permissionContext }).action.kind, 'tag');
});
