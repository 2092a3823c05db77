import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { RepairInstance } from '../../../src/repair/facts.ts';
import { needsFreeResources, planPass } from '../../../src/repair/plan.ts';
import { clusterOf, instance, job, NOW, P, plans } from './small-cluster.ts';

const one = (given: Partial<RepairInstance>, rest: Parameters<typeof clusterOf>[1] = {}) => {
  const plan = plans(clusterOf([instance('web1', given)], rest)).web1;
  assert.ok(plan);
  return plan;
};
const HEALTHY = { primary: 'h3.lab.test' };
const pending = (id: string, jobs = '', since = NOW - 100, type = 'failover') =>
  `${P}pending:${type}:${id}:${since}:${jobs}`;

describe('a pass', () => {
  it('sets the pending tag and the start tag before a reinstallation starts', () => {
    const lost = { template: 'plain', tags: [`${P}reinstall`] } as const;
    assert.deepEqual(one(lost).action, {
      kind: 'tag',
      set: [pending('id-1', '', NOW, 'reinstall'), 'ocf:repair:start:id-1'],
      remove: [],
    });
  });

  it('starts the step of a pending repair, also without a policy', () => {
    const { action, policy } = one({ tags: [pending('once')] });
    assert.equal(policy.kind, 'none');
    assert.equal(action.kind === 'repair' && action.step, 'failover');
  });

  it('starts with the oldest of several pending repairs', () => {
    const { action } = one({ tags: [pending('new', '', NOW - 5), pending('old', '', NOW - 50)] });
    assert.equal(action.kind === 'repair' && action.pending.id, 'old');
  });

  it('ends all pending repairs of a healthy instance in one job', () => {
    const { action, ended } = one(
      { ...HEALTHY, tags: [pending('a', '7'), pending('b')] },
      { jobs: [job(7)] },
    );
    assert.equal(ended, 'success');
    assert.deepEqual(action, {
      kind: 'tag',
      set: [`${P}result:failover:a:${NOW}:success:7`, `${P}result:failover:b:${NOW}:success:`],
      remove: [pending('a', '7'), pending('b')],
    });
  });

  it('adds the id of an ended job to the pending tag', () => {
    const jobs = [job(7), job(8, { repair: 'a', status: 'failed' })];
    assert.deepEqual(one({ tags: [pending('a', '7')] }, { jobs }).action, {
      kind: 'tag',
      set: [pending('a', '7+8')],
      remove: [pending('a', '7')],
    });
  });

  it('ignores the job of another instance whose repair has the same id', () => {
    const jobs = [job(8, { repair: 'a', instances: ['web2'] })];
    assert.equal(one({ tags: [pending('a')] }, { jobs }).action.kind, 'repair');
  });

  it('does not add an old job again that no longer fits into the pending tag', () => {
    const jobs = [5, 6, 7].map((id) => job(id, { repair: 'a', status: 'success' }));
    assert.equal(one({ tags: [pending('a', '6+7')] }, { jobs }).action.kind, 'repair');
  });

  it('waits while any job works on the instance, also if another program submitted it', () => {
    const waits = (given: Parameters<typeof job>[1], tags = [pending('a', '7')]) => {
      const jobs = [job(7, { status: 'success' }), job(8, { status: 'unfinished', ...given })];
      const { action } = one({ tags }, { jobs });
      return action.kind === 'wait' ? action.wait : action.kind;
    };
    assert.equal(waits({}), 'other-job');
    assert.equal(waits({ repair: 'a', tagsOnly: true }), 'jobs-running');
    assert.equal(waits({ instances: [] }, [pending('a', '8')]), 'jobs-running');
    assert.equal(waits({ instances: ['web2'] }), 'repair');
  });

  it('waits if the result of an earlier job is not known', () => {
    const { action, because } = one({ tags: [pending('a', '7')] });
    assert.deepEqual(action, { kind: 'wait', wait: 'jobs-running' });
    assert.match(because, /the result of job 7 of its repair is not known yet/);
  });

  it('starts no repair during a pause and says why, but still ends completed repairs', () => {
    const stopped = 'the cluster is paused';
    assert.match(
      one({ tags: [`${P}failover`] }, { stopped }).because,
      /no new repair starts: the cluster is paused/,
    );
    assert.deepEqual(one({ tags: [pending('a')] }, { stopped }).action, { kind: 'wait', wait: 'stopped' });
    assert.equal(one({ ...HEALTHY, tags: [pending('a')] }, { stopped }).ended, 'success');
  });

  it('writes the result enoperm only once if the policy does not allow the repair', () => {
    const first = one({ tags: [`${P}migrate`] });
    const enoperm = `${P}result:failover:id-1:${NOW}:enoperm:`;
    assert.deepEqual(first.action, { kind: 'tag', set: [enoperm], remove: [] });
    assert.deepEqual(one({ tags: [`${P}migrate`, enoperm] }).action, { kind: 'none' });
  });

  it('replaces the secondary if the policy allows only this step and not the move after it', () => {
    const both = { template: 'drbd', primary: 'h2.lab.test', secondary: 'h1.lab.test' } as const;
    const { action } = one({ ...both, tags: [`${P}fix-storage`] });
    assert.deepEqual(action.kind === 'tag' && action.set, [pending('id-1', '', NOW, 'fix-storage')]);
    assert.equal(one({ ...both, tags: [pending('id-1', '', NOW, 'fix-storage')] }).action.kind, 'repair');
    assert.equal(
      one({ ...both, secondary: 'h3.lab.test', tags: [pending('id-1', '', NOW, 'fix-storage')] }).ended,
      'enoperm',
    );
  });

  it('starts an instance after its reinstallation if an earlier attempt has stopped it', () => {
    const down = { template: 'plain', adminState: 'down' } as const;
    const tags = [pending('a', '7', NOW - 100, 'reinstall'), 'ocf:repair:start:a'];
    const { action } = one({ ...down, tags }, { jobs: [job(7, { noResources: true, reinstalls: true })] });
    assert.equal(action.kind === 'repair' && action.start, true);
  });

  it('does not start an instance that its administrator has stopped before the first attempt', () => {
    const down = { template: 'plain', adminState: 'down' } as const;
    const tags = [pending('a', '', NOW - 100, 'reinstall'), 'ocf:repair:start:a'];
    assert.deepEqual(one({ ...down, tags }).action, { kind: 'tag', set: [], remove: ['ocf:repair:start:a'] });
    assert.equal(one({ ...down, ...HEALTHY, tags }).ended, 'success');
  });

  it('fails a reinstallation if the instance was up before it and is down now', () => {
    const tags = [pending('a', '7', NOW - 100, 'reinstall'), 'ocf:repair:start:a'];
    const jobs = [job(7, { status: 'success', reinstalls: true })];
    const { ended, because } = one({ ...HEALTHY, adminState: 'down', tags }, { jobs });
    assert.equal(ended, 'failure');
    assert.match(because, /it was up before its reinstallation, but it is down now/);
  });

  it('ends a cancelled reinstallation with success only if the instance is healthy and up', () => {
    const tags = [pending('a', '7', NOW - 100, 'reinstall'), 'ocf:repair:start:a'];
    const jobs = [job(7, { status: 'canceled', reinstalls: true, untouched: true })];
    assert.equal(one({ ...HEALTHY, tags }, { jobs }).ended, 'success');
    assert.equal(one({ ...HEALTHY, adminState: 'down', tags }, { jobs }).ended, 'failure');
  });

  it('names all failure tags that must be removed before an instance is repaired again', () => {
    const failures = ['a', 'b'].map((id) => `${P}result:failover:${id}:${NOW - 9}:failure:7`);
    const { state, because } = one({ tags: [`${P}reinstall`, ...failures, pending('c')] });
    assert.equal(state, 'failed');
    assert.ok(because.endsWith(`gnt-instance remove-tags web1 ${failures.join(' ')}`), because);
  });

  it('names the object whose tag blocks the repair of an instance', () => {
    const because = (tag: string) => one({}, { clusterTags: [tag] }).because;
    assert.match(
      because(`${P}suspend`),
      /suspended by \S+:suspend on the cluster, until that tag is removed/,
    );
    assert.match(because(`${P}suspended`), /the tag \S+:suspended on the cluster is not understood/);
    const groups = new Map([['uuid', { uuid: 'uuid', name: 'default', tags: [`${P}suspend:${NOW + 60}`] }]]);
    assert.match(one({}, { groups }).because, /on group default, until 2023-11-14T22:14:20\.000Z/);
  });

  it('does not list healthy instances without repair tags, but counts them', () => {
    const { instances, healthy } = planPass(clusterOf([instance('web1', HEALTHY)]), () => 'id');
    assert.deepEqual({ instances, healthy }, { instances: [], healthy: 1 });
  });
});

describe('free resources', () => {
  const wants = (given: Partial<RepairInstance>) =>
    needsFreeResources(planPass(clusterOf([instance('web1', given)]), () => 'id'));

  it('are queried only if an instance must be moved', () => {
    assert.equal(wants(HEALTHY), false);
    assert.equal(wants({}), false);
    assert.equal(wants({ ...HEALTHY, tags: [pending('a')] }), false);
    assert.equal(wants({ tags: [`${P}migrate`] }), false);
    assert.equal(wants({ tags: [`${P}failover`] }), true);
    assert.equal(wants({ tags: [pending('a')] }), true);
    assert.equal(wants({ template: 'plain', primary: 'h2.lab.test', tags: [pending('a')] }), true);
  });
});
