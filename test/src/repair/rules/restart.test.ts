// What follows for an instance that is down on a node that runs: a start, a move, or slow retries.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  REPAIR_TYPES,
  type RepairFacts,
  type RepairInstance,
  type RepairJob,
} from '../../../../src/repair/facts.ts';
import { findWhyObsolete } from '../../../../src/repair/rules/jobs.ts';
import { orderUrgentSteps } from '../../../../src/repair/rules/order.ts';
import { clusterOf, INSTANCE_STATES, instance, job, NOW, P, plans, withNode } from '../small-cluster.ts';

const NODE = 'h3.lab.test';
const DOWN = { state: INSTANCE_STATES.down, mirror: 'none' } as const;

const ago = (seconds: number): Partial<RepairJob> => ({ endedMs: (NOW - seconds) * 1_000 });
const FAILED = { step: 'start', ...ago(290) } as const;
const THREE = [FAILED, FAILED, FAILED];

function crashed(
  jobs: readonly Partial<RepairJob>[],
  { tags = [], ...given }: Partial<RepairInstance> = {},
  policy = 'failover',
): RepairFacts {
  const pending = `${P}pending:fix-storage:a:${NOW - 900}:${jobs.map((_, index) => index + 1).join('+')}`;
  const web1 = instance('web1', { primary: NODE, tags: [pending, ...tags], ...given });
  const facts = clusterOf([], {
    clusterTags: [P + policy],
    jobs: jobs.map((rest, index) => job(index + 1, { repair: 'a', ...rest })),
  });
  return { ...facts, instances: [{ ...web1, observed: given.observed ?? DOWN }] };
}

/** The step, the reason of the wait, or the end of the repair. `failure`: only slow retries are left. */
function next(facts: RepairFacts): string | undefined {
  const { action, ended, state } = plans(facts).web1 ?? assert.fail('web1 has no plan');
  if (state === 'failed') return 'failure';
  if (action.kind === 'repair') return action.step;
  return action.kind === 'wait' ? action.wait : ended;
}

describe('an instance that does not start', () => {
  it('is started again after 10 s and after 20 s, and then fails over', () => {
    assert.equal(next(crashed([{ ...FAILED, ...ago(9) }])), 'retry-later');
    assert.equal(next(crashed([{ ...FAILED, ...ago(10) }])), 'start');
    assert.equal(next(crashed([FAILED, { ...FAILED, ...ago(19) }])), 'retry-later');
    assert.equal(next(crashed([FAILED, { ...FAILED, ...ago(20) }])), 'start');
    assert.equal(next(crashed(THREE)), 'failover');
  });

  it('has failed after three starts if no tag allows a failover, or no other node is online', () => {
    assert.equal(next(crashed(THREE, {}, 'migrate')), 'failure');
    assert.equal(next(withNode(crashed(THREE), 'h4.lab.test', { state: 'drained' })), 'failure');
  });

  it('does not move to a copy that may be old', () => {
    const drbd = { template: 'drbd', secondary: 'h4.lab.test' } as const;
    assert.equal(next(crashed(THREE, drbd)), 'failover');
    assert.equal(next(crashed(THREE, { ...drbd, observed: { ...DOWN, mirror: 'behind' } })), 'failure');
    assert.equal(next(crashed(THREE, { ...drbd, observed: { ...DOWN, mirror: 'syncing' } })), 'failure');
  });

  it('moves once, but a move that did not get as far as the start is tried three times', () => {
    const move = { ...FAILED, step: 'failover' } as const;
    assert.equal(next(crashed([...THREE, { ...move, error: 'Could not start instance web1' }])), 'failure');
    assert.equal(next(crashed([...THREE, { ...move, status: 'success' }])), 'failure');
    assert.equal(next(crashed([...THREE, move, move])), 'failover');
    assert.equal(next(crashed([...THREE, move, move, move])), 'failure');
  });

  it('is started again after it has failed: after one minute at first, and at least every five minutes', () => {
    const after = (firstSeconds: number, lastSeconds: number): string => {
      const jobs = [firstSeconds, lastSeconds, lastSeconds].map((age) => ({ ...FAILED, ...ago(age) }));
      return plans(crashed(jobs, {}, 'migrate')).web1?.action.kind ?? '';
    };
    assert.deepEqual([after(100, 59), after(100, 60)], ['wait', 'repair']);
    assert.deepEqual([after(9_000, 299), after(9_000, 300)], ['wait', 'repair']);
  });

  it('stays failed while such a start runs', () => {
    const running = { step: 'start', status: 'unfinished', endedMs: undefined } as const;
    const observed = { ...DOWN, state: INSTANCE_STATES.busy };
    assert.equal(next(crashed([FAILED, FAILED, running], { observed }, 'migrate')), 'jobs-running');
    assert.equal(next(crashed([...THREE, running], { observed }, 'migrate')), 'failure');
  });

  it('fails over at once when its node dies, whatever its starts did', () => {
    const starts = THREE.map((start) => ({ ...start, ...ago(1) }));
    const facts = withNode(crashed(starts), NODE, { state: 'dead' });
    const [web1 = assert.fail()] = facts.instances;
    const tags = web1.tags.map((tag) => tag.replace('fix-storage', 'failover'));
    assert.equal(next({ ...facts, instances: [{ ...web1, tags }] }), 'failover');
  });

  it('is neither started nor moved while ganeti-watcher is paused, also from a drained node', () => {
    for (const state of ['online', 'drained'] as const) {
      const { nodes } = withNode(crashed([]), NODE, {
        state,
        noStart: { kind: 'watcher-paused', because: 'ganeti-watcher is paused' },
      });
      for (const jobs of [[], THREE]) assert.equal(next({ ...crashed(jobs), nodes }), undefined);
    }
  });
});

describe('a failure tag', () => {
  const tagged = (type: string, given: Partial<RepairInstance> = {}): RepairFacts => {
    const web1 = instance('web1', { primary: NODE, tags: [`${P}result:${type}:a:${NOW - 900}:failure:1`] });
    return { ...clusterOf([], { clusterTags: [`${P}failover`] }), instances: [{ ...web1, ...given }] };
  };
  const listRemoved = (change: (type: string) => RepairFacts): readonly string[] =>
    REPAIR_TYPES.filter((type) => plans(change(type)).web1?.action.kind === 'tag');

  it('is removed when the instance is healthy or has crashed, unless a reinstallation has failed', () => {
    const removed = ['fix-storage', 'migrate', 'failover'];
    assert.deepEqual(listRemoved(tagged), removed);
    assert.deepEqual(
      listRemoved((type) => tagged(type, { observed: DOWN })),
      removed,
    );
  });

  it('forbids a failover only if a failover or a reinstallation has failed', () => {
    const onDeadNode = (type: string) => withNode(tagged(type), NODE, { state: 'dead' });
    assert.deepEqual(listRemoved(onDeadNode), ['fix-storage', 'migrate']);
  });

  it('forbids a migration', () => {
    assert.deepEqual(
      listRemoved((type) => withNode(tagged(type), NODE, { state: 'drained' })),
      [],
    );
  });
});

it('crashes that are hours apart do not add up, although their repair stays open', () => {
  const starts = (...seconds: readonly number[]): readonly Partial<RepairJob>[] =>
    seconds.map((age) => ({ step: 'start', status: 'success', ...ago(age) }));
  assert.equal(next(crashed(starts(90, 60, 30))), 'failover');
  assert.equal(next(crashed(starts(14_400, 7_200, 30))), 'start');
});

it('a move that waits is cancelled if the instance runs again, or somebody has stopped it', () => {
  const waiting = { step: 'failover', status: 'unfinished', endedMs: undefined } as const;
  const why = (given: Partial<RepairInstance>): string | undefined => {
    const facts = crashed([...THREE, waiting], given);
    return findWhyObsolete(facts.jobs[3] ?? assert.fail(), facts.instances[0] ?? assert.fail(), facts);
  };
  assert.equal(why({ observed: { ...DOWN, state: INSTANCE_STATES.busy } }), undefined);
  assert.equal(why({ observed: { ...DOWN, state: INSTANCE_STATES.running } }), 'it runs again');
  assert.equal(why({ adminState: 'down' }), 'somebody has stopped it');
});

it('a start waits for the job of a higher priority from an earlier pass, but not if that repair is old', () => {
  const after = (priority: number, ageSeconds: number): readonly number[] | undefined => {
    const tags = [`ocf:repair:priority:${priority}`, `${P}pending:failover:a:${NOW - ageSeconds}:`];
    const jobs = [job(7, { status: 'unfinished', repair: 'a', step: 'failover' })];
    const step = { instance: instance('web2'), action: { step: 'start', target: undefined } } as const;
    return orderUrgentSteps([step], clusterOf([instance('web1', { tags }), step.instance], { jobs }))[0]
      ?.after;
  };
  assert.deepEqual([after(80, 119), after(80, 120), after(50, 1)], [[7], [], []]);
});
