// Facts about one instance, and the plan for it. decision-table.golden has all combinations of single tags and jobs.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { InstanceRepairPlan, RepairFacts, RepairInstance } from '../../../../src/repair/facts.ts';
import { needsNodeCapacityQuery, planRepairPass } from '../../../../src/repair/rules/plan.ts';
import { permissionContextWith } from '../../permissions/contexts.ts';
import {
  clusterOf,
  clusterWith,
  instance,
  job,
  NOW,
  offliningBy,
  P,
  planFirstAction,
  plans,
  taggedCluster,
  withEvacuation,
  withNode,
} from '../small-cluster.ts';

/** web1 and its cluster. By default web1 needs a failover, because its node is dead. */
type Given = Partial<RepairInstance> &
  Partial<
    Pick<
      RepairFacts,
      'jobs' | 'clusterTags' | 'groups' | 'nodes' | 'permissionContext' | 'reinstallDelayMs' | 'mirrorWaitMs'
    >
  >;

/** Only the given fields are compared. `step`, `start` and `repairId` belong to an action that repairs. */
interface Expected extends Partial<Pick<InstanceRepairPlan, 'state' | 'action' | 'ended'>> {
  readonly step?: string;
  readonly start?: boolean;
  readonly repairId?: string;
  readonly because?: RegExp;
}

function assertPlan(given: Given, { because, ...expected }: Expected, planner = planFirstAction): void {
  const plan = plans(clusterWith(given, given), planner).web1 ?? assert.fail('no plan');
  const repair = plan.action.kind === 'repair' ? plan.action : undefined;
  const found = { ...plan, step: repair?.step, start: repair?.start, repairId: repair?.pending.id };
  assert.deepEqual(found, { ...found, ...expected });
  if (because !== undefined) assert.match(plan.because, because);
}

/** Each sentence has one or more pairs of facts and plan. */
type Table = Readonly<Record<string, readonly (readonly [Given, Expected])[]>>;

function table(subject: string, sentences: Table, planner = planFirstAction): void {
  describe(subject, () => {
    for (const [sentence, rows] of Object.entries(sentences)) {
      it(sentence, () => {
        for (const [given, expected] of rows) assertPlan(given, expected, planner);
      });
    }
  });
}

const pending = (id: string, jobs = '', type = 'failover', sinceSeconds = NOW - 100) =>
  `${P}pending:${type}:${id}:${sinceSeconds}:${jobs}`;
const result = (id: string, outcome: string, jobs = '', type = 'failover') =>
  `${P}result:${type}:${id}:${NOW}:${outcome}:${jobs}`;
const retag = (set: readonly string[], remove: readonly string[] = []) =>
  ({ kind: 'tag', set, remove }) as const;
const wait = <const Why>(why: Why) => ({ kind: 'wait', wait: why }) as const;
const onGroup = (tag: string): Given => ({ groups: taggedCluster({ group: [tag] }).groups });

const HEALTHY = { primary: 'h3.lab.test' };
const PAUSED = { permissionContext: permissionContextWith({ pause: 'the cluster is paused' }) };
const SUCCESS = { status: 'success' } as const;
const RUNNING = { status: 'unfinished' } as const;
const AFTER_JOB_7 = { tags: [pending('a', '7')] };

table('a pass', {
  'starts with the oldest of several pending repairs': [
    [{ tags: [pending('new', '', 'failover', NOW - 5), pending('old')] }, { repairId: 'old' }],
  ],
  'names a missing policy, unless that would suggest a reinstallation': [
    [{}, { state: 'not-allowed', because: /no repair policy is set/ }],
    [{ template: 'plain' }, { state: 'not-allowed', because: /^(?!.*policy)./ }],
  ],
  'ends all pending repairs of a healthy instance in one job': [
    [
      { ...HEALTHY, tags: [pending('a', '7'), pending('b')], jobs: [job(7)] },
      {
        ended: 'success',
        action: retag(
          [result('a', 'success', '7'), result('b', 'success')],
          [pending('a', '7'), pending('b')],
        ),
      },
    ],
  ],
  'adds the id of an ended job to the pending tag': [
    [
      { ...AFTER_JOB_7, jobs: [job(7), job(8, { repair: 'a' })] },
      { action: retag([pending('a', '7+8')], [pending('a', '7')]) },
    ],
  ],
  'ignores the job of another instance whose repair has the same id': [
    [{ tags: [pending('a')], jobs: [job(8, { repair: 'a', instances: ['web2'] })] }, { step: 'failover' }],
  ],
  'does not add an old job again that no longer fits into the pending tag': [
    [
      { tags: [pending('a', '6+7')], jobs: [5, 6, 7].map((id) => job(id, { ...SUCCESS, repair: 'a' })) },
      { step: 'failover' },
    ],
  ],
  'waits while any job works on the instance, also if another program submitted it': [
    [{ ...AFTER_JOB_7, jobs: [job(7, SUCCESS), job(8, RUNNING)] }, { action: wait('other-job') }],
    [
      { ...AFTER_JOB_7, jobs: [job(7, SUCCESS), job(8, { ...RUNNING, repair: 'a', tagsOnly: true })] },
      { action: wait('jobs-running') },
    ],
    [{ ...AFTER_JOB_7, jobs: [job(7, RUNNING)] }, { action: wait('jobs-running') }],
    [
      { ...AFTER_JOB_7, jobs: [job(7, SUCCESS), job(8, { ...RUNNING, instances: ['web2'] })] },
      { step: 'failover' },
    ],
  ],
  'does not take a job with a reused ID for the one that its tag lists': [
    [{ ...AFTER_JOB_7, jobs: [job(7, { ...RUNNING, instances: [] })] }, { step: 'failover' }],
    [{ ...AFTER_JOB_7, jobs: [job(7, { ...RUNNING, source: 'gnt:client' })] }, { action: wait('other-job') }],
    [
      { ...HEALTHY, tags: [pending('a', '7', 'reinstall')], jobs: [job(7, { ...SUCCESS, instances: [] })] },
      { ended: 'failure', because: /its disks may be empty/ },
    ],
  ],
  'waits if the result of an earlier job is not known': [
    [
      AFTER_JOB_7,
      { action: wait('jobs-running'), because: /the result of job 7 of its repair is not known yet/ },
    ],
  ],
  'starts no repair during a pause and says why, but still ends completed repairs': [
    [{ ...PAUSED, tags: [`${P}failover`] }, { because: /no new repair starts: the cluster is paused/ }],
    [{ ...PAUSED, tags: [pending('a')] }, { action: wait('stopped') }],
    [{ ...PAUSED, ...HEALTHY, tags: [pending('a')] }, { ended: 'success' }],
  ],
});

const MIGRATION = pending('a', '', 'migrate');
const OLD_RESULTS = [`${P}result:fix-storage:a:1:success:7`, `${P}result:migrate:b:2:enoperm:`];

table('a repair that is not allowed', {
  'replaces old results that are no failures': [
    [
      { tags: [`${P}fix-storage`, ...OLD_RESULTS] },
      { action: retag([result('id-1', 'enoperm')], OLD_RESULTS) },
    ],
  ],
  'ends, and the next pending repair stays': [
    [
      { tags: [MIGRATION, pending('b', '', 'failover', NOW)] },
      {
        state: 'pending',
        ended: 'not-allowed',
        action: retag([result('a', 'enoperm', '', 'migrate')], [MIGRATION]),
      },
    ],
  ],
});

const FAILURES = [result('a', 'failure', '7'), result('b', 'failure', '7')];

table('the reason why an instance is not repaired', {
  'counts as failed with several failure tags': [
    [
      { tags: [`${P}reinstall`, ...FAILURES, pending('c')] },
      { state: 'failed', because: /^its repair has failed$/ },
    ],
  ],
  'names the object that has the suspend tag': [
    [{ tags: [`${P}suspend`] }, { because: /suspended by \S+:suspend on web1, until that tag is removed$/ }],
    [onGroup(`${P}suspend:${NOW + 60}`), { because: /on group red, until 2023-11-14 22:14:20 UTC/ }],
    [{ clusterTags: [`${P}suspend`] }, { because: /suspend on the cluster, until that tag is removed/ }],
  ],
  'names the object that has an unknown tag': [
    [onGroup(`${P}fialover`), { because: /the tag \S+:fialover on group red is not understood, / }],
    [{ clusterTags: [`${P}suspended`] }, { because: /suspended on the cluster is not understood, / }],
  ],
});

const LOST = { template: 'plain' } as const;
const DOWN = { adminState: 'down' } as const;
const START = 'ocf:repair:start:a';

/** The tags of a reinstallation without a job. The instance was up when the repair began. */
const waiting = (seconds = 100): Given => ({ tags: [pending('a', '', 'reinstall', NOW - seconds), START] });

/** The same after one job. By default this job has failed. */
function after(ended: Parameters<typeof job>[1]): Given {
  return { tags: [pending('a', '7', 'reinstall'), START], jobs: [job(7, ended)] };
}

const MOVED = after({ ...SUCCESS, reinstalls: false });
const CANCELLED = after({ status: 'canceled', reinstalls: true, untouched: true });
const FAILOVER_FAILED = { ...after({ reinstalls: false }), tags: [pending('a', '7', 'reinstall')] };
const FIRST_TAGS = retag([pending('id-1', '', 'reinstall', NOW), 'ocf:repair:start:id-1']);

table('the reinstallation of a broken instance', {
  'waits for a minute unless a person started it, because the node may come back with the data': [
    [
      { ...LOST, ...waiting(59), reinstallDelayMs: 60_000 },
      { state: 'pending', action: wait('retry-later'), because: /may come back with the data/ },
    ],
    [{ ...LOST, ...waiting(60), reinstallDelayMs: 60_000 }, { step: 'reinstall' }],
    [{ ...LOST, ...waiting(0), reinstallDelayMs: 0 }, { step: 'reinstall' }],
  ],
  'starts the instance if an earlier attempt has stopped it': [
    [{ ...LOST, ...DOWN, ...after({ reinstalls: true, noResources: true }) }, { start: true }],
  ],
  'does not start an instance that its administrator has stopped': [
    [{ ...LOST, ...DOWN, ...waiting() }, { action: retag([], [START]) }],
    [{ ...LOST, ...DOWN, ...MOVED }, { action: retag([], [START]) }],
    [{ ...LOST, ...DOWN, tags: [pending('a', '', 'reinstall')] }, { start: false }],
  ],
  'retries a failover that has failed': [[FAILOVER_FAILED, { step: 'failover' }]],
});

table('the reinstallation of an instance that is healthy again', {
  'succeeds if no job has touched the disks, also if an administrator has stopped the instance': [
    [{ ...HEALTHY, ...DOWN, ...waiting() }, { ended: 'success' }],
    [{ ...HEALTHY, ...DOWN, ...MOVED }, { ended: 'success' }],
    [{ ...HEALTHY, ...FAILOVER_FAILED }, { ended: 'success' }],
  ],
  'fails if the instance was up before it and is down now': [
    [
      { ...HEALTHY, ...DOWN, ...after({ ...SUCCESS, reinstalls: true }) },
      { ended: 'failure', because: /it was up before its reinstallation, but it is down now/ },
    ],
  ],
  'fails if a job may have left the disks empty': [
    [{ ...HEALTHY, ...after({ reinstalls: true }) }, { ended: 'failure' }],
    [{ ...HEALTHY, ...after({ status: 'gone' }) }, { ended: 'failure' }],
  ],
  'succeeds after a cancelled job only if the instance is up': [
    [{ ...HEALTHY, ...CANCELLED }, { ended: 'success' }],
    [{ ...HEALTHY, ...DOWN, ...CANCELLED }, { ended: 'failure' }],
  ],
});

const COMBINED: Table = {
  'reinstalls an instance only when its tags are set and its node is marked offline': [
    [{ ...LOST, tags: [`${P}reinstall`] }, { action: FIRST_TAGS }],
    [
      { ...LOST, ...waiting(0), nodes: offliningBy(clusterOf([]), 40).nodes },
      { action: wait('jobs-running'), because: /first its node must be marked offline$/ },
    ],
    [{ ...LOST, ...waiting(0) }, { step: 'reinstall' }],
  ],
};

table('a plan that combines tags and steps', COMBINED, planRepairPass);

it('a pass does not list healthy instances without repair tags, but counts them', () => {
  const { instances, healthy } = planRepairPass(clusterOf([instance('web1', HEALTHY)]), () => 'id');
  assert.deepEqual({ instances, healthy }, { instances: [], healthy: 1 });
});

describe('the free resources of the nodes', () => {
  const wants = (given: Partial<RepairInstance>) =>
    needsNodeCapacityQuery(planRepairPass(withEvacuation(clusterOf([instance('web1', given)])), () => 'id'));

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

const MAY = `${P}failover`;
const CRASHED = { ...HEALTHY, observed: { state: { kind: 'down' }, mirror: 'none' } } as const;
const UNKNOWN = {
  ...HEALTHY,
  observed: { state: { kind: 'unknown', because: 'no answer' }, mirror: 'none' },
} as const;
const LOCAL = { template: 'plain' } as const;
const NOTHING = { kind: 'none' } as const;
const failed = (id: string, type = 'failover') => result(id, 'failure', '', type);
const standingBy = (step?: 'failover') => [job(7, { ...RUNNING, isStandingBy: true, step })];

table('a failed repair', {
  'is forgotten when the instance is healthy, and no job works on it': [
    [
      { ...HEALTHY, tags: [failed('a')] },
      { state: 'healthy', ended: 'success', action: retag([], [failed('a')]) },
    ],
    [
      { ...HEALTHY, tags: [failed('a')], jobs: [job(7, RUNNING)] },
      { state: 'failed', action: wait('other-job') },
    ],
    [
      { ...HEALTHY, tags: [failed('a'), pending('a')] },
      { ended: undefined, action: retag([], [pending('a')]) },
    ],
  ],
  'stays while the state is not known, or repairs are suspended': [
    [
      { ...UNKNOWN, tags: [failed('a')] },
      { state: 'failed', action: NOTHING, because: /has failed$/ },
    ],
    [
      { ...HEALTHY, tags: [failed('a'), `${P}suspend`] },
      { state: 'failed', action: NOTHING },
    ],
  ],
  'stays if one of them was a reinstallation': [
    [
      { ...HEALTHY, tags: [failed('a'), failed('b', 'reinstall')] },
      { action: NOTHING, because: /disks may be empty/ },
    ],
  ],
});

table('an instance', {
  'is not healthy while its nodes do not report it, and is not repaired then': [
    [
      { ...UNKNOWN, tags: [MAY] },
      { state: 'not-healthy', action: NOTHING, because: /no answer/ },
    ],
    [
      { ...UNKNOWN, tags: [pending('a')] },
      { state: 'pending', action: NOTHING },
    ],
  ],
  'gets only one result that says that its policy is too weak': [
    [
      { tags: [`${P}migrate`, result('a', 'enoperm', '', 'reinstall'), result('b', 'enoperm')] },
      { action: NOTHING },
    ],
  ],
  'waits for each job that works on it, and says whose it is': [
    [
      { tags: [MAY], jobs: [job(7, { ...RUNNING, tagsOnly: true, repair: 'a' })] },
      { because: /has to write its tags/ },
    ],
    [{ tags: [MAY], jobs: [job(7, { ...RUNNING, tagsOnly: true })] }, { action: wait('other-job') }],
    [{ tags: [MAY], jobs: [job(7, { ...RUNNING, isReconciling: true })] }, { because: /job 7 of ganeti-ha/ }],
    [
      { tags: [MAY], jobs: [job(7, { ...RUNNING, repair: 'b' })] },
      { because: /job 7 of its repair has not ended/ },
    ],
    [{ ...AFTER_JOB_7, jobs: [job(7, RUNNING)] }, { because: /job 7 of its repair has not ended/ }],
  ],
  'that is down goes before a job that only stands by, unless both are failovers': [
    [{ tags: [pending('a')], jobs: standingBy() }, { step: 'failover' }],
    [{ ...CRASHED, tags: [pending('a')], jobs: standingBy('failover') }, { step: 'start' }],
    [{ tags: [pending('a')], jobs: standingBy('failover') }, { action: wait('other-job') }],
  ],
  'that is not waiting for a start lets that job go first': [
    [{ adminState: 'down', tags: [pending('a')], jobs: standingBy() }, { action: wait('other-job') }],
    [{ ...LOCAL, tags: [pending('a', '', 'reinstall')], jobs: standingBy() }, { action: wait('other-job') }],
  ],
  'that is skipped still gets the tags that its job has deferred, when that job has ended': [
    [{ tags: [`${P}suspend`], writtenTags: [] }, { action: retag([]) }],
    [{ tags: [`${P}suspend`], writtenTags: [], jobs: [job(7, RUNNING)] }, { action: NOTHING }],
  ],
});

const REINSTALLING = pending('a', '', 'reinstall');
const WITHOUT_MIRROR = {
  ...HEALTHY,
  template: 'drbd',
  secondary: 'h1.lab.test',
  tags: [pending('a')],
} as const;
const JUST_OFFLINE = {
  mirrorWaitMs: 1,
  nodes: withNode(clusterOf([]), 'h1.lab.test', { changedMs: NOW * 1_000 }).nodes,
};

table('a pending repair', {
  'waits for the return of a node only before a new mirror or a first reinstallation': [
    [{ ...WITHOUT_MIRROR, ...JUST_OFFLINE }, { action: wait('node-return') }],
    [
      { ...LOCAL, tags: [REINSTALLING], reinstallDelayMs: 600_000 },
      { action: wait('retry-later'), because: / 600 s after/ },
    ],
    [{ tags: [pending('a')], reinstallDelayMs: 600_000 }, { step: 'failover' }],
  ],
  'records whether the instance is up before it is reinstalled': [
    [{ ...LOCAL, tags: [REINSTALLING] }, { action: retag(['ocf:repair:start:a']) }],
    [
      { ...LOCAL, adminState: 'down', tags: [REINSTALLING, 'ocf:repair:start:a'] },
      { action: retag([], ['ocf:repair:start:a']) },
    ],
  ],
  'fails with the type of its step after three failed jobs': [
    [
      { primary: 'h2.lab.test', tags: [pending('a', '7+8+9')], jobs: [7, 8, 9].map((id) => job(id)) },
      {
        ended: 'failure',
        action: retag([result('a', 'failure', '7+8+9', 'migrate')], [pending('a', '7+8+9')]),
      },
    ],
  ],
  'of a healthy instance ends at once, with its jobs in their order': [
    [
      { ...HEALTHY, tags: [pending('a', '7')], jobs: [job(7), job(8, { repair: 'a' })] },
      { because: /its repair is done$/, action: retag([result('a', 'success', '7+8')], [pending('a', '7')]) },
    ],
  ],
});

const STARTED = result('a', 'success', '', 'fix-storage');
const begun = (id: string, type: string) => pending(id, '', type, NOW);
const REINSTALL = `${P}reinstall`;

table('a new repair', {
  'goes on with a start that has just succeeded only if the guest has crashed again': [
    [{ ...CRASHED, tags: [MAY, STARTED] }, { action: retag([begun('a', 'fix-storage')], [STARTED]) }],
    [
      { tags: [MAY, STARTED] },
      { action: retag([begun('id-1', 'failover')], [STARTED]), because: /is offline$/ },
    ],
  ],
  'notes that the instance is up only before a reinstallation': [
    [
      { ...LOCAL, tags: [REINSTALL] },
      { action: retag([begun('id-1', 'reinstall'), 'ocf:repair:start:id-1']) },
    ],
    [{ ...LOCAL, adminState: 'down', tags: [REINSTALL] }, { action: retag([begun('id-1', 'reinstall')]) }],
  ],
  'begins even if the policy does not allow its second step': [
    [
      { ...WITHOUT_MIRROR, primary: 'h2.lab.test', tags: [`${P}fix-storage`] },
      { action: retag([begun('id-1', 'fix-storage')]) },
    ],
  ],
  'is not needed for a healthy instance, and waits for no job if it is not allowed': [
    [{ ...HEALTHY, tags: [STARTED] }, { action: NOTHING }],
    [{ jobs: [job(7, RUNNING)] }, { action: NOTHING }],
    [
      { tags: [MAY], jobs: [job(7, RUNNING)] },
      { state: 'needs-repair', action: wait('other-job') },
    ],
  ],
  'cleans up outdated tags when no job works on the instance': [
    [
      { tags: [MAY, pending('a'), result('a', 'success')] },
      {
        state: 'needs-repair',
        action: retag([begun('id-1', 'failover')], [pending('a'), result('a', 'success')]),
      },
    ],
    [
      { tags: [MAY, pending('a'), result('a', 'success')], jobs: [job(7, RUNNING)] },
      { action: wait('other-job') },
    ],
  ],
});

const JUST_FAILED = { endedMs: NOW * 1_000 };
const THREE_FAILURES = {
  tags: [pending('a', '7+8+9')],
  jobs: [7, 8, 9].map((id) => job(id, { step: 'failover', endedMs: (NOW - 60 * (9 - id)) * 1_000 })),
};

table('a failover that has failed three times in two minutes', {
  'counts as failed, and is tried again later': [
    [THREE_FAILURES, { state: 'failed', action: wait('retry-later') }],
  ],
  'still counts as failed while that attempt runs': [
    [
      { ...THREE_FAILURES, jobs: [...THREE_FAILURES.jobs, job(10, { ...RUNNING, repair: 'a' })] },
      { state: 'failed' },
    ],
  ],
  'names a pause instead, because no attempt follows during it': [
    [
      { ...THREE_FAILURES, ...PAUSED, jobs: [7, 8, 9].map((id) => job(id, { endedMs: 0 })) },
      { state: 'pending', action: wait('stopped') },
    ],
  ],
  'is not counted so before the third job has ended, or once the instance is healthy': [
    [{ ...THREE_FAILURES, jobs: [job(7), job(8), job(9, RUNNING)] }, { state: 'pending' }],
    [
      { ...THREE_FAILURES, ...HEALTHY, jobs: [job(7), job(8), job(9), job(10, RUNNING)] },
      { state: 'pending' },
    ],
  ],
});

table('the next step of a repair', {
  'depends on its newest job, in whatever order its tag names them': [
    [
      { tags: [pending('a', '7+8')], jobs: [job(7, SUCCESS), job(8, { repair: 'a', ...JUST_FAILED })] },
      { action: wait('retry-later') },
    ],
  ],
  'waits for no node if it is a start, or the second attempt to reinstall': [
    [{ ...WITHOUT_MIRROR, ...JUST_OFFLINE, ...CRASHED, tags: [pending('a')] }, { step: 'start' }],
    [
      {
        ...LOCAL,
        tags: [pending('a', '7', 'reinstall'), 'ocf:repair:start:a'],
        jobs: [job(7, { untouched: true })],
        reinstallDelayMs: 600_000,
      },
      { step: 'reinstall' },
    ],
  ],
});
