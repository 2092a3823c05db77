// Which jobs of a plan are submitted in this pass, in which order, and with which tags.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { type LuxiCall, LuxiError } from '../../../src/ganeti/luxi.ts';
import type { Opcode } from '../../../src/ganeti/opcodes.ts';
import type { RepairFacts, RepairInstance, RepairJob, RepairPlan } from '../../../src/repair/facts.ts';
import { formatTargetNodeReason } from '../../../src/repair/rules/jobs.ts';
import { planRepairPass } from '../../../src/repair/rules/plan.ts';
import { submitJobRequests, submitRepairPlanJobs } from '../../../src/repair/submit.ts';
import { capLimitsToJobSlots } from '../../../src/repair/tags.ts';
import { JUST_OBSERVED, permissionContextWith } from '../permissions/contexts.ts';
import { clusterOf, instance, job, NOW, offliningBy, P, planned, withNode } from './small-cluster.ts';

const ALLOWED = `${P}failover`;
const PENDING = `${P}pending:failover:abc:${NOW}:`;
const DAEMON = { isUnattended: true };

/** Returns a DRBD instance of the dead node h1. */
function down(name: string, given: Partial<RepairInstance> = {}): RepairInstance {
  return instance(name, { template: 'drbd', secondary: 'h3.lab.test', tags: [ALLOWED], ...given });
}

const many = (count: number, given: Partial<RepairInstance> = {}) =>
  Array.from({ length: count }, (_, index) => down(`web${10 + index}`, given));

const WEB = down('web');
const IMPORTANT = down('important', { tags: [ALLOWED, 'ocf:repair:priority:90'] });
const STOPPED = down('stopped', { adminState: 'down' });
const UNMIRRORED = down('unmirrored', { primary: 'h3.lab.test', secondary: 'h1.lab.test' });
const REPAIRED = down('repaired', { primary: 'h4.lab.test', tags: [ALLOWED, PENDING] });
const ALL_KINDS = [UNMIRRORED, REPAIRED, STOPPED, WEB, IMPORTANT];

const unfinished = (id: number, name: string, given: Partial<RepairJob> = {}) =>
  job(id, { status: 'unfinished', repair: 'x', step: 'failover', instances: [name], ...given });

/** Returns a cluster that can fail over in steps, with this limit for parallel failovers. */
function inSteps(
  instances: readonly RepairInstance[],
  limit = 100,
  jobs: readonly RepairJob[] = [],
): RepairFacts {
  const survey = {
    needs: { ofInstances: new Map(), preallocating: new Set<string>() },
    answers: new Map([['h3.lab.test', { missing: [] }]]),
  };
  return clusterOf(instances, {
    canFailOverInSteps: true,
    survey,
    jobs,
    limits: { cluster: limit, node: limit },
  });
}

interface Options extends Partial<Parameters<typeof submitRepairPlanJobs>[3]> {
  readonly plan?: Partial<RepairPlan>;
  readonly tagging?: readonly string[];
  /** The call, counted from 1, that luxid does not answer. */
  readonly lostCall?: number;
}

/** Submits the plan to a luxid that numbers the jobs from 1. `order` has each job's objects and dependencies. */
async function submit(facts: RepairFacts, { plan, tagging, lostCall, ...options }: Options = {}) {
  const jobs: Opcode[][] = [];
  const calls: number[] = [];
  const call: LuxiCall = async (method, args) => {
    const batch = args[0] as Opcode[][];
    calls.push(batch.length);
    if (calls.length === lostCall) throw new LuxiError('closed', 'no answer', method);
    return batch.map((ops) => [true, jobs.push(ops)]);
  };
  const snapshot = {
    facts,
    plan: { ...planned(facts, planRepairPass), ...plan },
    tagging: new Set(tagging),
  };
  const results = await submitRepairPlanJobs(call, JUST_OBSERVED, snapshot, {
    reason: undefined,
    failing: new Map(),
    ...options,
  });

  const order = jobs.map((ops) => {
    const names = new Set(ops.map((op) => op.instance_name ?? op.name ?? op.kind).filter(Boolean));
    const depends = (ops[0]?.depends ?? []) as [id: number][];
    return [...names, ...depends.map(([id]) => String(id))].join(' ');
  });
  const opcodes = jobs.map((ops) => ops.map(({ OP_ID }) => OP_ID.replace(/^OP_(INSTANCE_)?/, '')).join(' '));
  const trails = jobs.map((ops) => String(ops[0]?.reason));
  return { jobs, calls, results, order, opcodes, trails };
}

describe('the order of repair jobs', () => {
  it('is: guests by priority, stopped instances, tags, and new mirrors', async () => {
    const { order } = await submit(clusterOf(ALL_KINDS));
    assert.deepEqual(order, ['important', 'web', 'stopped', 'repaired', 'unmirrored 1 2 3']);
  });

  it('ends at the first call that luxid does not answer', async () => {
    for (const facts of [clusterOf(ALL_KINDS), inSteps([...many(12), STOPPED, UNMIRRORED])]) {
      for (const lostCall of [1, 2, 3, 4]) {
        assert.equal((await submit(facts, { lostCall })).calls.length, lostCall);
      }
    }
  });

  it('lets the daemon submit nothing else while a guest waits for its job', async () => {
    assert.deepEqual((await submit(clusterOf(ALL_KINDS), DAEMON)).order, ['important', 'web']);
    assert.deepEqual(
      (await submit(clusterOf([WEB, STOPPED], { jobs: [unfinished(90, 'web')] }), DAEMON)).order,
      [],
    );
    assert.deepEqual((await submit(clusterOf([STOPPED]), DAEMON)).order, ['stopped']);
  });

  it('makes a new mirror wait for no ended failover, and for no migration', async () => {
    const jobs = [unfinished(90, 'a', { status: 'success' }), unfinished(91, 'b', { step: 'migrate' })];
    assert.deepEqual((await submit(clusterOf([UNMIRRORED], { jobs }))).order, ['unmirrored']);
  });

  it('makes a new mirror wait for the offline job of the old one', async () => {
    assert.deepEqual((await submit(offliningBy(clusterOf([UNMIRRORED]), 40))).order, ['unmirrored 40']);
  });

  it('lets only a failover in steps do without the dependency on an offline job that runs', async () => {
    const facts = offliningBy(inSteps([WEB, STOPPED]), 40);
    const orderWhileMarking = async (node: string) =>
      (await submit(facts, { beingMarkedOffline: [node] })).order;

    assert.deepEqual(await orderWhileMarking('h5.lab.test'), ['web 40', 'stopped 40']);
    assert.deepEqual(await orderWhileMarking('h1.lab.test'), ['web', 'stopped 40']);
  });

  it('is sent in calls of eight jobs', async () => {
    assert.deepEqual((await submit(clusterOf(many(17)))).calls, [8, 8, 1]);
  });
});

describe('failovers in steps', () => {
  it('begin with the highest priority, and wait for no other job', async () => {
    const { order, opcodes } = await submit(inSteps([IMPORTANT, ...many(2), STOPPED]));
    assert.deepEqual(order, ['important', 'web10', 'web11', 'stopped']);
    assert.deepEqual(opcodes, [...Array(3).fill('TAGS_SET SET_PARAMS STARTUP'), 'TAGS_SET FAILOVER']);
  });

  it('get one job each, even if only a few may run at once', async () => {
    assert.deepEqual((await submit(inSteps(many(4), 2), DAEMON)).order, ['web10', 'web11', 'web12', 'web13']);
  });

  it('leave their tags to a job of their own if another job competes for the instance', async () => {
    const facts = inSteps([WEB], 100, [job(90, { instances: ['web'], isStandingBy: true })]);
    assert.deepEqual((await submit(facts)).opcodes, ['TAGS_SET', 'SET_PARAMS STARTUP']);
  });
});

describe('a failover whose mirror is still connected to the dead node', () => {
  const connected = { ...IMPORTANT, observed: { ...WEB.observed, isSecondaryConnected: true } } as const;
  const deadFor = (seconds: number, others = [WEB]): RepairFacts => {
    const facts = withNode(inSteps(others), 'h1.lab.test', { changedMs: (NOW - seconds) * 1_000 });
    return { ...facts, instances: [connected, ...facts.instances] };
  };

  it('holds up stopped instances, but no guest that should run', async () => {
    assert.deepEqual((await submit(deadFor(0), DAEMON)).order, ['web']);
    assert.deepEqual((await submit(deadFor(59, [STOPPED]), DAEMON)).order, []);
  });

  it('becomes a plain failover after a minute, and in a command at once', async () => {
    assert.deepEqual((await submit(deadFor(60, []), DAEMON)).opcodes, ['FAILOVER']);
    assert.deepEqual((await submit(deadFor(0))).opcodes, [
      'TAGS_SET FAILOVER',
      'TAGS_SET SET_PARAMS STARTUP',
    ]);
  });
});

describe('the rate limits of a failover', () => {
  it('are those of its disk template, so that hanging storage holds up no other kind', async () => {
    const onCeph = instance('shop', { template: 'rbd', tags: [ALLOWED] });
    const { jobs } = await submit(inSteps([WEB, onCeph], 8));
    const limits = jobs.map(
      (ops) => /"rate-limit:8:gnt-ha failovers on (\w+)"/.exec(JSON.stringify(ops))?.[1],
    );
    assert.deepEqual(limits, ['rbd', 'drbd']);
  });

  it("leave two of Ganeti's job slots free, however many templates hang", () => {
    const limits = [1, 2, 3, 5].map(
      (count) => capLimitsToJobSlots({ cluster: 8, node: 2 }, 20, count).cluster,
    );
    assert.deepEqual(limits, [8, 8, 6, 3]);
  });
});

describe('the tags of a repair step', () => {
  const failing = new Map([['web', 'disk full']]);

  it('are deferred by the daemon for a failover, even if tags cannot be written', async () => {
    const { opcodes, trails } = await submit(clusterOf([WEB]), { ...DAEMON, failing });
    assert.deepEqual(opcodes, ['FAILOVER']);
    assert.match(String(trails), /set-later:ganeti:watcher:autorepair:pending:failover/);
  });

  it('are written first for a new mirror, and for a repair that has begun', async () => {
    for (const subject of [UNMIRRORED, down('web', { tags: [ALLOWED, PENDING] })]) {
      assert.match(String((await submit(clusterOf([subject]), DAEMON)).opcodes), /^TAGS_SET /);
    }
  });

  it('stop only their own job if they cannot be written', async () => {
    const facts = clusterOf([WEB, down('web2'), STOPPED]);
    const { order, results } = await submit(facts, { failing });
    assert.deepEqual(order, ['web2', 'stopped']);
    assert.deepEqual(results[1], {
      on: { object: 'instance', name: 'web' },
      step: 'failover',
      text: 'disk full',
      known: true,
    });
    assert.deepEqual((await submit(facts, { failing, lostCall: 1 })).calls, [1]);
  });

  it('are split from all opcodes of the step, also if one tag replaces another', async () => {
    const facts = clusterOf([down('web', { tags: [ALLOWED, 'old'] })], {
      jobs: [job(90, { instances: ['web'], isStandingBy: true })],
    });
    const instances = planned(facts, planRepairPass).instances.map((instancePlan) => ({
      ...instancePlan,
      action: { ...instancePlan.action, memoryLimit: 512 },
      tags: { set: [], remove: ['old'] },
    }));
    const { opcodes } = await submit(facts, { plan: { instances } });
    assert.deepEqual(opcodes, ['TAGS_SET TAGS_DEL', 'FAILOVER SET_PARAMS']);
  });

  it('get a job of their own if another job competes for the instance, and both jobs wait alike', async () => {
    const facts = offliningBy(clusterOf([WEB, down('web2')]), 40);
    const contended = {
      ...facts,
      jobs: [job(90, { instances: ['web'], isStandingBy: true }), job(91, { instances: ['web2'] })],
    };
    const { order, opcodes, results } = await submit(contended);
    assert.deepEqual(order, ['web 40', 'web 40', 'web2 40']);
    assert.deepEqual(opcodes, ['TAGS_SET', 'FAILOVER', 'TAGS_SET FAILOVER']);
    assert.deepEqual(
      results.map(({ step }) => step),
      [undefined, 'failover', 'failover'],
    );
    assert.deepEqual((await submit(contended, DAEMON)).opcodes, ['FAILOVER', 'FAILOVER']);
  });
});

describe('the reason trail of a job', () => {
  it("has the administrator's reason, the incident and the chosen node", async () => {
    const incident = '6f1c2f6e-4d3a-8c0e-8a43-0d5d5a1b7e11';
    const facts = withNode(clusterOf([WEB]), 'h1.lab.test', {
      tags: [`maintd:event:${incident}:evacuate:1`],
    });
    const { trails } = await submit(facts, { reason: 'ticket 7' });
    for (const text of [
      'gnt-ha:repair:id-1',
      'ticket 7: ',
      incident,
      formatTargetNodeReason('h3.lab.test'),
    ]) {
      assert.ok(String(trails).includes(text), text);
    }
  });

  it('names no reason and no node if there is none', async () => {
    const { trails } = await submit(clusterOf([instance('web', { tags: [ALLOWED] }), UNMIRRORED]));
    assert.equal(trails.length, 2);
    assert.doesNotMatch(String(trails), /undefined/);
  });

  it('names the repair whose tags the job changes', async () => {
    const facts = clusterOf([REPAIRED]);
    const action = { kind: 'tag', set: ['other'], remove: [PENDING] } as const;
    const instances = planned(facts).instances.map((instancePlan) => ({ ...instancePlan, action }));
    assert.match(String((await submit(facts, { plan: { instances } })).trails), /^gnt-ha:repair:abc,/);
  });
});

describe('expired suspensions', () => {
  const expired = [
    { on: { object: 'cluster', name: 'lab' }, tag: 'a' },
    { on: { object: 'group', name: 'red' }, tag: 'b' },
    { on: { object: 'instance', name: 'web' }, tag: 'c' },
    { on: { object: 'instance', name: 'web' }, tag: 'd' },
  ] as const;
  const plan = { expired };

  it('are removed by one job for each object', async () => {
    const others = [unfinished(90, 'web'), job(91, { instances: ['web'], tagsOnly: true })];
    const { jobs, trails } = await submit(clusterOf([], { jobs: others }), { plan });
    assert.deepEqual(
      jobs.flat().map((op) => [op.OP_ID, op.kind, op.tags]),
      [
        ['OP_TAGS_DEL', 'cluster', ['a']],
        ['OP_TAGS_DEL', 'nodegroup', ['b']],
        ['OP_TAGS_DEL', 'instance', ['c', 'd']],
      ],
    );
    assert.match(String(trails), /^gnt-ha:repair:tags,the suspension has expired/);
  });

  it('stay while another job changes the tags of the object, or such jobs fail', async () => {
    const facts = clusterOf([], { jobs: [unfinished(90, 'web', { tagsOnly: true })] });
    const { order } = await submit(facts, {
      plan,
      tagging: ['cluster'],
      failing: new Map([['nodegroup red', 'disk full']]),
    });
    assert.deepEqual(order, []);
  });

  it('get at most a hundred jobs in one pass', async () => {
    const all = many(101).map(({ name }) => ({ on: { object: 'instance', name }, tag: 'a' }) as const);
    assert.equal((await submit(clusterOf([]), { plan: { expired: all } })).jobs.length, 100);
  });
});

describe('a programming error', () => {
  it('in one job refuses that job as an internal error, and any other ends the pass', async () => {
    const crash = (): never => {
      throw new TypeError('bug');
    };
    const request = {
      of: { on: { object: 'instance', name: 'web' } },
      permissionContext: permissionContextWith(),
    } as const;
    const refused = await submitJobRequests(crash, JUST_OBSERVED, [{ ...request, ops: crash }]);
    assert.match(JSON.stringify(refused), /internal error \(GNH011\) with it: .*bug/);
    await assert.rejects(submitJobRequests(crash, JUST_OBSERVED, [{ ...request, ops: () => [] }]), /bug/);
  });
});
