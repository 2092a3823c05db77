// Which jobs give way to a recovery.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Opcode } from '../../../../src/ganeti/opcodes.ts';
import type { UnfinishedJobWithOpcodes } from '../../../../src/ganeti/open-jobs.ts';
import { OBSERVE_MODE_REASON } from '../../../../src/permissions/rules/observe-only.ts';
import { formatProblemForTerminal } from '../../../../src/problems/problem.ts';
import { formatRemedy } from '../../../../src/problems/remedy.ts';
import type {
  RepairFacts,
  RepairInstance,
  RepairJob,
  RepairNode,
  SubmittedRepairJob,
} from '../../../../src/repair/facts.ts';
import {
  collectRecoveryJobs,
  describeBlockingJob,
  describeSlowHook,
  EXPORT_OPCODE,
  hasUninterruptibleExport,
  isRecoveryStalled,
  type JobQueueFacts,
  listBlockingJobs,
  planEndingBlockingJobs,
} from '../../../../src/repair/rules/blocking-jobs.ts';
import { formatRepairReasonTrailSource } from '../../../../src/repair/rules/jobs.ts';
import { permissionContextWith } from '../../permissions/contexts.ts';
import {
  clusterOf,
  clusterWith,
  INSTANCE_STATES,
  instance,
  P,
  planned,
  job as repairJob,
  withNode,
  withObserved,
} from '../small-cluster.ts';

function job(
  id: number,
  status: UnfinishedJobWithOpcodes['status'],
  op: Opcode = { OP_ID: EXPORT_OPCODE },
): UnfinishedJobWithOpcodes {
  return { id, status, ops: [op], running: status === 'running' ? op : undefined };
}

const LOCKS = [
  { name: 'node/[lockset]', owners: [1], waiting: [2] },
  { name: 'node/h3', owners: [], waiting: [9] },
];

/** Job 9 is the recovery. Returns the ids of the jobs that are ended, and of those that are cancelled. */
function plan(
  others: readonly UnfinishedJobWithOpcodes[],
  facts: Partial<JobQueueFacts> = {},
  status: UnfinishedJobWithOpcodes['status'] = 'waiting',
): number[][] {
  const own = job(9, status, { OP_ID: 'OP_INSTANCE_FAILOVER' });
  const { end, cancel } = planEndingBlockingJobs([own], {
    jobs: [...others, own],
    locks: LOCKS,
    slots: 20,
    clusterTags: [],
    stranded: [],
    ...facts,
  });
  return [end, cancel].map((jobs) => jobs.map(({ id }) => id));
}

test('a backup that holds the locks of all nodes is ended, and the next one steps aside', () => {
  assert.deepEqual(plan([job(1, 'running'), job(2, 'waiting')]), [[1], [2]]);
});

test('a job that changes data is neither ended nor cancelled', () => {
  const ops = [
    { OP_ID: EXPORT_OPCODE, remove_instance: true },
    { OP_ID: EXPORT_OPCODE, zero_free_space: true },
    { OP_ID: 'OP_INSTANCE_MOVE' },
  ];
  for (const op of ops) {
    for (const status of ['running', 'waiting'] as const) {
      assert.deepEqual(plan([job(1, status, op)]), [[], []]);
    }
  }
});

/** The recovery waits for this lock of job 2, which waits for the backup. */
function planBehindWaitingJob(lock: string): number[][] {
  const locks = [...LOCKS.slice(0, 1), { name: lock, owners: [2], waiting: [9] }];
  return plan([job(1, 'running'), job(2, 'waiting', { OP_ID: 'OP_INSTANCE_GROW_DISK' })], { locks });
}

test('a backup is ended if the recovery waits for a job that waits for that backup', () => {
  assert.deepEqual(planBehindWaitingJob('node/h3'), [[1], []]);
});

test('no backup is ended for a waiting job that has only the instance, and soon lets go of it', () => {
  assert.deepEqual(planBehindWaitingJob('instance/web'), [[], []]);
});

test('waiting backups give up their job slots only if the recovery lacks one', () => {
  const backups = [job(1, 'running'), job(2, 'waiting')];
  assert.deepEqual(plan(backups, { locks: [], slots: 2 }, 'queued'), [[], [2]]);
  assert.deepEqual(plan(backups, { locks: [], slots: 3 }, 'queued'), [[], []]);
});

test('a waiting job of several opcodes is not cancelled, because it may have done a part of its work', () => {
  const several = { ...job(2, 'waiting'), ops: [{ OP_ID: EXPORT_OPCODE }, { OP_ID: 'OP_INSTANCE_STARTUP' }] };
  assert.deepEqual(plan([job(1, 'running'), several]), [[1], []]);
});

test('only a plain migration of the same instance steps aside', () => {
  const behind = (op: Opcode, ...names: string[]) =>
    plan([job(2, 'waiting', op)], { locks: names.map((name) => ({ name, owners: [2], waiting: [9] })) });
  const MIGRATE = { OP_ID: 'OP_INSTANCE_MIGRATE' };
  assert.deepEqual(behind(MIGRATE, 'instance/web', 'node/h3'), [[], [2]]);
  assert.deepEqual(behind(MIGRATE, 'node/h3'), [[], []]);
  assert.deepEqual(behind({ ...MIGRATE, cleanup: true }, 'instance/web'), [[], []]);
  assert.deepEqual(plan([job(1, 'running'), job(2, 'waiting', MIGRATE)]), [[1], []]);
});

test('a backup is ended if it has the instance, or if the recovery depends on it', () => {
  assert.deepEqual(
    plan([job(1, 'running')], { locks: [{ name: 'instance/web', owners: [1, 5], waiting: [9] }] }),
    [[1], []],
  );
  const own = job(9, 'queued', { OP_ID: 'OP_INSTANCE_FAILOVER', depends: [[1, []]] });
  const backup = job(1, 'running');
  assert.deepEqual(planEndingBlockingJobs([own], { ...QUEUE, jobs: [backup, own] }).end, [backup]);
});

const QUEUE: JobQueueFacts = { jobs: [], locks: [], slots: 20, clusterTags: [], stranded: [] };

test('a local export lasts if a tag keeps it, or if it changes data', () => {
  const lasts = (op: object, ...tags: string[]) =>
    hasUninterruptibleExport([{ OP_ID: 'OP_TAGS_SET' }, { OP_ID: EXPORT_OPCODE, ...op }], tags);
  assert.deepEqual(
    [
      lasts({}),
      lasts({}, 'ocf:repair:keep-exports'),
      lasts({ remove_instance: true }),
      lasts({ mode: 'remote' }, 'ocf:repair:keep-exports'),
    ],
    [false, true, true, false],
  );
});

const FAILOVER = { OP_ID: 'OP_INSTANCE_FAILOVER', instance_name: 'web1', target_node: 'h3' };
const OURS = { ...FAILOVER, reason: [[formatRepairReasonTrailSource('a'), '', 0]] };

test('the problem of a slow hook names the hook, its job and the instances that wait', () => {
  const hook = { path: '/slow', isPost: false, opId: FAILOVER.OP_ID, target: 'web1', ageMs: 20_000 };
  const { text, remedy, ...about } = describeSlowHook(job(1, 'running'), hook, ['web1']);
  assert.match(text, /^The recovery of web1 waits for the hook \/slow of job 1$/);
  assert.match(formatRemedy(remedy ?? []), /in the background/);
  assert.deepEqual(about, { code: 'GNH346', topic: 'job-1', job: 1, instances: ['web1'] });
});

test('the problem names the job in the way, and the remedy for a backup', () => {
  const describe = (obstacle: UnfinishedJobWithOpcodes) =>
    formatProblemForTerminal(describeBlockingJob(obstacle, ['web1']));
  assert.match(describe(job(1, 'running')), /job 1 \(OP_BACKUP_EXPORT\)\. To let a recovery end backups/);
  assert.match(
    describe(job(1, 'running', FAILOVER)),
    /\(OP_INSTANCE_FAILOVER of web1\)\. See:\n {2}gnt-job info 1$/,
  );
  assert.match(describe(job(1, 'waiting')), /gnt-job info 1$/);
});

const ONLINE = { primary: 'h3.lab.test' };
const inState = (kind: keyof typeof INSTANCE_STATES) =>
  ({ ...ONLINE, observed: { state: INSTANCE_STATES[kind], mirror: 'none' } }) as const;
const CRASHED = inState('down');
const REPAIR = { repair: 'a', step: 'failover' } as const;

/** The job 7 works on web1, whose node is dead by default. */
const RECOVERIES: readonly (readonly [
  string,
  Partial<RepairJob>,
  Partial<RepairInstance>,
  string,
  Partial<RepairFacts>?,
])[] = [
  ['our failover is a part of the recovery', REPAIR, {}, 'recovery'],
  ['a failover by hand from a dead node is a part of it, too', { step: 'failover' }, {}, 'recovery stranded'],
  ['the start of a crashed guest is a part of it', { ...REPAIR, step: 'start' }, CRASHED, 'recovery'],
  [
    'our failover is a part of it while the state of the guest is unknown',
    REPAIR,
    inState('unknown'),
    'recovery',
  ],
  [
    'another job of ganeti-ha is a part of it if the guest is down',
    { isReconciling: true },
    CRASHED,
    'recovery stranded',
  ],
  ['no such job is a part of it otherwise', { repair: 'a' }, inState('unknown'), ''],
  ['no job that has ended is a part of it', { step: 'failover', status: 'failed' }, {}, ''],
  ['no failover of a running guest is a part of it', REPAIR, ONLINE, ''],
  ['no failover of a stopped instance is a part of it', REPAIR, { ...CRASHED, adminState: 'down' }, ''],
  [
    'no job is a part of it during a pause',
    REPAIR,
    {},
    '',
    { permissionContext: permissionContextWith({ pause: 'a pause' }) },
  ],
  [
    'a backup of a guest on a dead node is in its way',
    { instances: ['other', 'web1'] },
    { tags: [] },
    'stranded',
  ],
  ['a failover by hand of a crashed guest is in its way', { step: 'failover' }, CRASHED, 'stranded'],
  ['no job is in its way if no tag allows the start', {}, { ...CRASHED, tags: [] }, ''],
  ['no job is in the way of a guest that runs', {}, { primary: 'h2.lab.test' }, ''],
  [
    'no job is in its way if the guest is only paused',
    {},
    { ...inState('paused'), primary: 'h2.lab.test' },
    '',
  ],
  [
    'no backup is ended for a crashed guest in observe-only',
    {},
    CRASHED,
    '',
    {
      permissionContext: permissionContextWith(
        { 'observe-only': OBSERVE_MODE_REASON },
        { fenced: ['h1.lab.test'] },
      ),
    },
  ],
  ['no job that stands by is in its way', { isStandingBy: true }, {}, ''],
];

for (const [title, givenJob, given, expected, rest] of RECOVERIES) {
  test(title, () => {
    const jobs = [repairJob(7, { status: 'unfinished', ...givenJob })];
    const facts = clusterWith({ tags: [`${P}failover`], ...given }, { jobs, ...rest });
    const found = collectRecoveryJobs(facts, planned(facts), []);
    assert.deepEqual([...found.jobs], expected.includes('recovery') ? [[7, 'web1']] : []);
    assert.deepEqual(found.stranded, expected.includes('stranded') ? [7] : []);
  });
}

test('a job that this pass has submitted is a part of the recovery', () => {
  const facts = clusterWith({});
  const submitted = { job: 8, step: 'failover', on: { name: 'web1' } } as SubmittedRepairJob;
  assert.deepEqual([...collectRecoveryJobs(facts, planned(facts), [submitted]).jobs], [[8, 'web1']]);
});

const EMPTIES_H1: Partial<RepairJob> = {
  status: 'unfinished',
  source: 'gnt-ha',
  others: ['node h1.lab.test'],
};

for (const [title, given, isGoingDown, expected] of [
  ['other jobs give way to our migration before a reboot', { instances: ['web2'] }, true, [[7, 'web2']]],
  ['they also give way to the job that drains the node', { instances: [] }, true, [[7, 'web1']]],
  ['they do not give way to a maintenance of a node that stays up', {}, false, []],
  ['they do not give way to a job for another node', { others: ['node h2.lab.test'] }, true, []],
  ['they do not give way to a job for no node', { others: undefined }, true, []],
  ["they do not give way to a person's job", { source: undefined }, true, []],
  ['they do not give way to a job that has ended', { status: 'failed' }, true, []],
] as const) {
  test(title, () => {
    const jobs = [repairJob(7, { ...EMPTIES_H1, ...given } as Partial<RepairJob>)];
    const instances = [instance('stray', { primary: 'h9.lab.test' }), instance('web1')];
    const facts = withNode(clusterOf(instances, { jobs }), 'h1.lab.test', {
      state: 'online',
      ...(isGoingDown && { isGoingDown }),
    });
    assert.deepEqual([...collectRecoveryJobs(facts, planned(facts), []).jobs], expected);
  });
}

const REPAIRS_OFF = { 'repairs-off': 'repairs are switched off' };

const BESIDE_HAREP = {
  clusterTags: [`${P}failover`, 'ocf:repair:off', 'ocf:check:accept:harep'],
  permissionContext: permissionContextWith(REPAIRS_OFF),
};

const ON_DRBD = { template: 'drbd', secondary: 'h4.lab.test' } as const;

/** Returns the jobs of the recovery of web1, while job 9 is to mark the dead h1 offline. */
function collectBeforeOffline(given: Partial<RepairInstance>, rest: Partial<RepairFacts>) {
  const facts = withNode(clusterWith(given, { ...BESIDE_HAREP, ...rest }), 'h1.lab.test', { offlineBy: 9 });
  return collectRecoveryJobs(facts, planned(facts), []);
}

test('the offline job is a part of the recovery of a guest that harep will fail over', () => {
  assert.deepEqual([...collectBeforeOffline(ON_DRBD, {}).jobs], [[9, 'web1']]);
});

test("once the node is offline, the recovery consists of harep's failover", () => {
  const jobs = [repairJob(7, { status: 'unfinished', step: 'failover' })];
  const facts = clusterWith(ON_DRBD, { ...BESIDE_HAREP, jobs });
  assert.deepEqual([...collectRecoveryJobs(facts, planned(facts), []).jobs], [[7, 'web1']]);
});

for (const [title, given, rest] of [
  ['harep ignores its storage', {}, {}],
  ['its policy allows no failover', { ...ON_DRBD, tags: [`${P}migrate`] }, {}],
  ['its repair has failed', { ...ON_DRBD, tags: [`${P}result:failover:a:1:failure:7`] }, {}],
  [
    'its surviving copy is outdated',
    {
      ...ON_DRBD,
      observed: {
        state: INSTANCE_STATES.down,
        mirror: 'behind',
        badCopies: [{ node: ON_DRBD.secondary, kind: 'outdated', sinceMs: 0 }],
      },
    },
    {},
  ],
  ['nobody has declared that harep runs', ON_DRBD, { clusterTags: [`${P}failover`, 'ocf:repair:off'] }],
  [
    'the cluster is paused',
    ON_DRBD,
    { permissionContext: permissionContextWith({ ...REPAIRS_OFF, pause: 'paused' }) },
  ],
] as const) {
  test(`no job gives way to the offline job for a guest if ${title}`, () => {
    assert.deepEqual([...collectBeforeOffline(given, rest).jobs], []);
  });
}

test('the offline job also counts as recovery if our own failover is queued behind it', () => {
  const rest = { clusterTags: [`${P}failover`], permissionContext: permissionContextWith() };
  assert.deepEqual([...collectBeforeOffline(ON_DRBD, rest).jobs], [[9, 'web1']]);
});

/** Returns the recovery of web1, whose only disks are on h1. The jobs 7 and 8 change h1, and only 8 is unfinished. */
function collectForLocalGuest(node: Partial<RepairNode>, given: Partial<RepairInstance> = {}) {
  const others = ['node h1.lab.test'];
  const jobs = [
    repairJob(7, { instances: [], others }),
    repairJob(8, { instances: [], others, status: 'unfinished' }),
  ];
  const cluster = clusterWith({ template: 'plain', ...given }, { clusterTags: [`${P}failover`], jobs });
  const facts = withObserved(withNode(cluster, 'h1.lab.test', node), {
    state: INSTANCE_STATES.down,
    mirror: 'none',
  });
  return collectRecoveryJobs(facts, planned(facts), []);
}

test('the readmission of a node that a guest needs is a part of the recovery', () => {
  assert.deepEqual([...collectForLocalGuest({ state: 'offline-running' }).jobs], [[8, 'web1']]);
});

test('a job that changes an online node is no part of the recovery', () => {
  assert.deepEqual([...collectForLocalGuest({ state: 'online' }, { tags: [`${P}suspend`] }).jobs], []);
});

test('a node is awaited only if a guest needs it, and it is expected back', () => {
  assert.equal(collectForLocalGuest({ isExpectedBack: true }).isNodeAwaited, true);
  assert.equal(collectForLocalGuest({}).isNodeAwaited, false);
  assert.equal(collectForLocalGuest({ isExpectedBack: true }, { adminState: 'down' }).isNodeAwaited, false);
});

test('no job gives way for a crashed guest, which harep does not start', () => {
  const jobs = [repairJob(7, { status: 'unfinished', isReconciling: true })];
  assert.deepEqual([...collectBeforeOffline({ ...ON_DRBD, ...CRASHED }, { jobs }).jobs], []);
});

test('a job is not in its own way, and a migration steps aside only for a recovery of its own instance', () => {
  const jobs = [
    job(2, 'waiting', { OP_ID: 'OP_INSTANCE_MIGRATE' }),
    job(3, 'waiting', FAILOVER),
    job(9, 'running', OURS),
  ];
  const locks = [
    { name: 'node/h3', owners: [3], waiting: [9] },
    { name: 'instance/db', owners: [2], waiting: [3] },
  ];
  assert.deepEqual(listBlockingJobs(9, { ...QUEUE, jobs, locks }), []);
});

test('a backup gives up its slot as soon as one job of the recovery lacks one', () => {
  const backup = job(1, 'waiting');
  const begun = job(8, 'waiting', OURS);
  const queued = job(9, 'queued', OURS);
  const cancel = (...recovery: UnfinishedJobWithOpcodes[]) =>
    planEndingBlockingJobs(recovery, { ...QUEUE, jobs: [backup, begun, queued], slots: 2 }).cancel;
  assert.deepEqual([cancel(begun), cancel(begun, queued)], [[], [backup]]);
});

test('a recovery is stalled only if none of its jobs runs, and one of our jobs is queued behind no unfinished job', () => {
  const op = { OP_ID: 'OP_INSTANCE_FAILOVER', reason: [[formatRepairReasonTrailSource('a'), '', 0]] };
  const queued = job(9, 'queued', { ...op, depends: [7, 8].map((id) => [id, ['success']]) });
  const offline = { OP_ID: 'OP_NODE_SET_PARAMS', reason: [['ocf:ganeti:ganeti-node', '', 0]] };
  const isStalledBeside = (...others: UnfinishedJobWithOpcodes[]) =>
    isRecoveryStalled([queued], [...others, queued]);
  assert.equal(isStalledBeside(), true);
  assert.equal(isStalledBeside(job(1, 'running')), true);
  assert.equal(isStalledBeside(job(8, 'queued', offline)), true);
  assert.equal(isStalledBeside({ ...job(8, 'queued'), ops: [{ OP_ID: 'OP_TAGS_SET' }, offline] }), true);
  assert.equal(isStalledBeside(job(8, 'waiting', offline), job(1, 'queued')), false);
  const both = [queued, job(6, 'running', op)];
  assert.equal(isRecoveryStalled(both, both), false);
  assert.equal(isRecoveryStalled([], [queued]), false);
});
