// The jobs of a repair pass: their opcodes, their order, and what happens if luxid rejects them.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { InstanceJob } from '../../../src/ganeti/instances.ts';
import { type LuxiCall, LuxiError } from '../../../src/ganeti/luxi.ts';
import { failover } from '../../../src/ganeti/opcodes.ts';
import type { RepairFacts, RepairInstance, RepairStepKind, RepairType } from '../../../src/repair/facts.ts';
import { toRepairJob } from '../../../src/repair/load-jobs.ts';
import { findTagJobBackoffs } from '../../../src/repair/rules/jobs.ts';
import { planRepairPass } from '../../../src/repair/rules/plan.ts';
import { buildStepOpcodes } from '../../../src/repair/step-opcodes.ts';
import { type JobRequest, submitJobRequests, submitRepairPlanJobs } from '../../../src/repair/submit.ts';
import { JUST_OBSERVED, permissionContextWith } from '../permissions/contexts.ts';
import { clusterOf, instance, job, NOW_MS, offliningBy, P, planned } from './small-cluster.ts';

const tags = [`${P}failover`];
const MIRRORED = { template: 'drbd', tags } as const;
/** Down, because h1 is dead. Its other copy is on h3. */
const down = instance('down', { ...MIRRORED, secondary: 'h3.lab.test' });
/** Runs on h3. Its mirror on h1 is lost. */
const running = instance('running', { ...MIRRORED, primary: 'h3.lab.test', secondary: 'h1.lab.test' });

interface Sent {
  readonly instance: string;
  readonly ops: readonly string[];
  /** The jobs that the first opcode waits for. The other opcodes of the job run after it, so they wait too. */
  readonly depends: unknown;
}

/** Submits the plan for these facts to a simulated luxid, which numbers the jobs from 101. */
async function submitted(
  facts: RepairFacts,
  { dies = false, isUnattended = false } = {},
): Promise<readonly Sent[]> {
  const sent: Sent[] = [];
  const call: LuxiCall = async (_, [jobs]) => {
    const asked = jobs as readonly (readonly Record<string, unknown>[])[];
    return asked.map((ops) => {
      sent.push({
        instance: String(ops.at(-1)?.instance_name),
        ops: ops.map((op) => String(op.OP_ID)),
        depends: ops[0]?.depends ?? [],
      });
      return dies ? undefined : [true, 100 + sent.length];
    });
  };
  const plan = planned(facts, planRepairPass);
  const options = { reason: undefined, failing: new Map(), isUnattended };
  await submitRepairPlanJobs(call, JUST_OBSERVED, { facts, plan, tagging: new Set() }, options);
  return sent;
}

const FAILOVER = ['OP_TAGS_SET', 'OP_INSTANCE_FAILOVER'];
const NEW_MIRROR = ['OP_TAGS_SET', 'OP_INSTANCE_REPLACE_DISKS'];

describe('the jobs of a pass', () => {
  it('start failovers first, and replace secondaries after the failovers have ended', async () => {
    const sent = await submitted(clusterOf([running, down]));
    assert.deepEqual(sent, [
      { instance: 'down', ops: FAILOVER, depends: [] },
      { instance: 'running', ops: NEW_MIRROR, depends: [[101, ['success', 'error', 'canceled']]] },
    ]);
  });

  it('replace secondaries only after a failover that an earlier pass submitted', async () => {
    const failover = job(90, { status: 'unfinished', step: 'failover', instances: ['down'] });
    const sent = await submitted(clusterOf([running], { jobs: [failover] }));
    assert.deepEqual(
      sent.map(({ depends }) => depends),
      [[[90, ['success', 'error', 'canceled']]]],
    );
  });

  it('wait until the job that marks the failed node offline has succeeded', async () => {
    const sent = await submitted(offliningBy(clusterOf([down]), 40));
    assert.deepEqual(sent, [{ instance: 'down', ops: FAILOVER, depends: [[40, ['success']]] }]);
  });

  it('cover forty instances at once, because a later pass finds the master busy', async () => {
    const names = Array.from({ length: 40 }, (_, index) => `web${index}`);
    const instances = names.map((name, index) =>
      instance(name, { ...MIRRORED, secondary: `h${3 + (index % 2)}.lab.test` }),
    );
    const limits = { ...clusterOf([]).limits, cluster: 10, node: 5 };
    const survey = {
      needs: { ofInstances: new Map(), preallocating: new Set<string>() },
      answers: new Map(['h3', 'h4'].map((host) => [`${host}.lab.test`, { missing: [] }])),
    };
    const sent = await submitted(clusterOf(instances, { canFailOverInSteps: true, limits, survey }), {
      isUnattended: true,
    });
    const starts = sent.flatMap(({ ops }) => ops.filter((op) => /STARTUP|FAILOVER/.test(op)));
    assert.deepEqual({ jobs: sent.length, starts: starts.length }, { jobs: 40, starts: 40 });
  });

  it('are no longer submitted after luxid has failed to answer once', async () => {
    const sent = await submitted(clusterOf([running, down]), { dies: true });
    assert.deepEqual(
      sent.map(({ instance }) => instance),
      ['down'],
    );
  });
});

const WHY = { source: 'gnt-ha:repair:id', text: 'it is so', nowMs: 1 };

function jobRequest(name: string): JobRequest {
  return {
    of: { on: { object: 'instance', name } },
    permissionContext: permissionContextWith(),
    ops: () => [failover(name, { kind: 'secondary' }, WHY)],
  };
}

function shown(attempts: Awaited<ReturnType<typeof submitJobRequests>>): readonly unknown[] {
  return attempts.map((attempt) =>
    'job' in attempt ? [attempt.on.name, attempt.job] : [attempt.on.name, attempt.known, attempt.text],
  );
}

const refused = (method: string): LuxiError =>
  new LuxiError('rejected', `ganeti-luxid refused ${method}: GenericError: no`, method);

describe('several jobs', () => {
  it('are submitted in one call, and a rejected job does not block the others', async () => {
    const calls: string[] = [];
    const call: LuxiCall = async (method) => {
      calls.push(method);
      return [
        [true, 11],
        [false, 'no such instance'],
        [true, 12],
      ];
    };
    assert.deepEqual(shown(await submitJobRequests(call, JUST_OBSERVED, ['a', 'b', 'c'].map(jobRequest))), [
      ['a', 11],
      ['b', true, 'no such instance'],
      ['c', 12],
    ]);
    assert.deepEqual(calls, ['SubmitManyJobs']);
  });

  it('are submitted without a job that has an invalid instance name', async () => {
    const call: LuxiCall = async (_, [jobs]) =>
      (jobs as readonly unknown[]).map((__, index) => [true, index + 1]);
    const [first, second] = shown(
      await submitJobRequests(call, JUST_OBSERVED, [jobRequest('a/b'), jobRequest('b')]),
    );
    assert.deepEqual(first, ['b', 1]);
    assert.match(String(second), /^a\/b,true,.*Nothing was sent to Ganeti/);
  });

  it('are submitted one by one if luxid rejects the common call', async () => {
    const call: LuxiCall = async (method, args) => {
      const [jobs] = args as readonly (readonly unknown[])[];
      if (jobs?.length !== 1 || JSON.stringify(args).includes('"b"')) throw refused(method);
      return [[true, 7]];
    };
    assert.deepEqual(shown(await submitJobRequests(call, JUST_OBSERVED, ['a', 'b', 'c'].map(jobRequest))), [
      ['a', 7],
      ['b', true, 'ganeti-luxid refused SubmitManyJobs: GenericError: no'],
      ['c', 7],
    ]);
  });

  it('are reported as not confirmed if luxid does not answer', async () => {
    const call: LuxiCall = async (method) => {
      throw new LuxiError('closed', 'ganeti-luxid closed the connection', method);
    };
    const attempts = await submitJobRequests(call, JUST_OBSERVED, ['a', 'b'].map(jobRequest));
    assert.deepEqual(
      attempts.map((attempt) => 'known' in attempt && attempt.known),
      [false, false],
    );
  });

  it('cause no call to luxid if there are none', async () => {
    const call: LuxiCall = () => assert.fail('asked');
    assert.deepEqual(await submitJobRequests(call, JUST_OBSERVED, []), []);
  });
});

/** A job of ganeti-ha that has failed to write tags of web1. */
const TAG_JOB: InstanceJob = {
  id: 1,
  status: 'failed',
  source: 'gnt-ha:repair:x',
  instances: ['web1'],
  others: [],
  opcodes: ['OP_TAGS_SET'],
  tagsOnly: true,
  failedAtTags: true,
  reinstalls: false,
  untouched: false,
  endedMs: NOW_MS,
  error: 'disk full',
  noResources: false,
};

function failed(...secondsAgo: readonly number[]): readonly InstanceJob[] {
  return secondsAgo.map((agesSeconds, index) => ({
    ...TAG_JOB,
    id: index + 1,
    endedMs: NOW_MS - agesSeconds * 1_000,
  }));
}

const waits = (jobs: readonly InstanceJob[]): boolean => findTagJobBackoffs(jobs, NOW_MS).has('web1');

describe('after jobs have failed to write tags', () => {
  for (const [agesSeconds, isWaiting] of [
    [[0], false],
    [[100, 59], true],
    [[100, 61], false],
    [[400, 300, 239], true],
    [[400, 300, 241], false],
    [[4_000, 3_000, 2_000, 299], true],
    [[20_000, 10_000, 5_000, 4_000, 299], true],
    [[20_000, 10_000, 5_000, 4_000, 301], false],
  ] as const) {
    it(`${isWaiting ? 'no new job' : 'a new job'} is submitted if they failed ${agesSeconds.join(', ')} s ago`, () => {
      assert.equal(waits(failed(...agesSeconds)), isWaiting);
    });
  }

  it('other jobs do not count: those of other programs, and those that failed at another opcode', () => {
    assert.equal(waits(failed(2, 1).map((job) => ({ ...job, source: 'gnt:client' }))), false);
    assert.equal(waits(failed(2, 1).map((job) => ({ ...job, failedAtTags: false }))), false);
  });

  it('the tags of a node group wait, too', () => {
    const jobs = failed(2, 1).map((job) => ({ ...job, instances: [], others: ['nodegroup default'] }));
    assert.deepEqual([...findTagJobBackoffs(jobs, NOW_MS).keys()], ['nodegroup default']);
  });
});

const CONTEXT = {
  nowMs: 1,
  iallocator: 'hail',
  why: { source: 'gnt-ha:repair:x', text: 'its node is dead', nowMs: 1 },
  limits: { cluster: 8, node: 2 },
};
const DRBD = { template: 'drbd', secondary: 'h3.lab.test' } as const;

function ops(
  step: RepairStepKind,
  given: Partial<RepairInstance> = {},
  type: RepairType = 'failover',
  rest: { start?: boolean; target?: string } = {},
): readonly Readonly<Record<string, unknown>>[] {
  const pending = { type, id: 'x', since: 1, jobs: [], tag: 'p' };
  const { start = false, target } = rest;
  // Instances migrate from the drained h2.
  const web1 = instance('web1', step === 'migrate' ? { primary: 'h2.lab.test', ...given } : given);
  return buildStepOpcodes({ kind: 'repair', step, pending, start, target }, web1, {
    ...CONTEXT,
  });
}

const ids = (made: ReturnType<typeof ops>): readonly unknown[] => made.map(({ OP_ID }) => OP_ID);

describe('a repair step', () => {
  it('has the id of its repair in the reason of its job', () => {
    const [op] = ops('failover');
    assert.deepEqual(op?.reason, [
      ['gnt-ha:repair:x', 'failover of web1: its node is dead', 1_000_000],
      ['gnt-ha:repair:x', 'rate-limit:8:gnt-ha failovers on rbd', 1_000_000],
      ['gnt-ha:repair:x', 'only-if:unmoved', 1_000_000],
      ['gnt-ha:repair:x', 'primary:h1.lab.test', 1_000_000],
    ]);
  });

  it('is recognized by the opcodes of its job, also after a delay', () => {
    const stepOf = (opcodes: readonly unknown[]) =>
      toRepairJob({ ...TAG_JOB, tagsOnly: false, opcodes: opcodes.map(String) }).step;
    for (const step of ['replace-secondary', 'migrate', 'failover', 'move', 'reinstall', 'start'] as const) {
      for (const before of [[], ['OP_TEST_DELAY']]) {
        const made = ops(step, {}, 'reinstall', { start: true, target: 'h3.lab.test' });
        assert.equal(stepOf([...before, ...ids(made)]), step);
      }
    }
    assert.equal(stepOf(['OP_TEST_DELAY']), undefined);
  });

  it('locks no node during the next start if shared storage has timed out, unless the site has hooks', () => {
    const error = 'Error while assembling disk: rbd: map failed: (110) Connection timed out';
    const web1 = instance('web1', { template: 'rbd', failedStart: job(1, { status: 'failed', error }) });
    const absent: RepairInstance = { ...web1, observed: { ...web1.observed, state: { kind: 'down' } } };
    const pending = { type: 'failover', id: 'x', since: 1, jobs: [], tag: 'p' } as const;
    const action = {
      kind: 'repair',
      step: 'failover',
      pending,
      start: false,
      target: 'h3.lab.test',
    } as const;
    const build = (canFailOverInSteps: boolean) =>
      ids(buildStepOpcodes(action, absent, { ...CONTEXT, canFailOverInSteps }));

    assert.deepEqual(build(true), ['OP_INSTANCE_SET_PARAMS', 'OP_INSTANCE_STARTUP']);
    assert.deepEqual(build(false), ['OP_INSTANCE_FAILOVER']);
  });

  it('moves a DRBD instance to its secondary, and uses the iallocator for shared storage', () => {
    assert.deepEqual(
      [ops('failover', DRBD)[0]?.iallocator, ops('failover')[0]?.iallocator, ops('migrate')[0]?.iallocator],
      [undefined, 'hail', 'hail'],
    );
  });

  it('allows a failover instead of a live migration only if the repair type includes it', () => {
    const allowed = (type: RepairType): unknown => ops('migrate', DRBD, type)[0]?.allow_failover;
    assert.deepEqual([allowed('migrate'), allowed('failover'), allowed('reinstall')], [false, true, true]);
  });

  it('uses a failover instead of a migration for an instance that is down', () => {
    assert.deepEqual(ids(ops('migrate', { adminState: 'down' }, 'migrate')), ['OP_INSTANCE_FAILOVER']);
  });

  it('uses a failover instead of a migration for an instance that should run but does not', () => {
    const observed = { state: { kind: 'down' }, mirror: 'none' } as const;
    assert.deepEqual(ids(ops('migrate', { observed }, 'migrate')), ['OP_INSTANCE_FAILOVER']);
  });

  it('moves local data to the target node of the plan, and is not built without a target', () => {
    const [op] = ops('move', { template: 'file' }, 'failover', { target: 'h3.lab.test' });
    assert.deepEqual([op?.OP_ID, op?.target_node], ['OP_INSTANCE_MOVE', 'h3.lab.test']);
    assert.throws(() => ops('move', { template: 'file' }), /Nothing was sent to Ganeti/);
  });
});
