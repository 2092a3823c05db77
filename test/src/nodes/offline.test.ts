// The jobs for dead nodes, and what is reported if luxid does not take all of them.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { type LuxiCall, LuxiError, withLuxi } from '../../../src/ganeti/luxi.ts';
import type { Opcode } from '../../../src/ganeti/opcodes.ts';
import { queryNodes } from '../../../src/ganeti/queries.ts';
import {
  describeJobsSkippedForSlowLuxid,
  describeLuxidFailure,
  submitMarkOfflineJobs,
  submitPowerOffJobs,
} from '../../../src/nodes/offline.ts';
import { type PlannedNodeAction, planNodePass } from '../../../src/nodes/rules/plan.ts';
import { openEventLog } from '../../../src/state/event-log.ts';
import { snapshotOf } from '../cluster/rules/small-snapshot.ts';
import { idleCluster } from '../idle-cluster.ts';
import { permissionContextWith } from '../permissions/contexts.ts';

const offline = (node: string): PlannedNodeAction => ({
  do: 'mark-offline',
  node,
  because: 'fenced',
  evidence: [],
});
const power = (node: string): PlannedNodeAction => ({ do: 'power', node });
const allFor = (node: string): PlannedNodeAction[] => [offline(node), power(node)];

/** Carries out the actions in a cluster of four. luxid numbers the jobs from 1, and runs none of them. */
async function submit(
  actions: readonly PlannedNodeAction[],
  { isExpired = false, rejected = /^$/, poolSize = 10, permissionContext = permissionContextWith() } = {},
) {
  const cluster = await idleCluster({ hosts: 4, domain: '', candidate_pool_size: poolSize });
  const ops: Opcode[] = [];
  const methods: string[] = [];
  const result = await cluster.on('h1', (env) =>
    withLuxi(env, { connectMs: 1_000, requestMs: 1_000 }, async (luxid) => {
      const call: LuxiCall = async (method, args) => {
        methods.push(method);
        if (method !== 'SubmitJob') return await luxid(method, args);
        if (rejected.test(JSON.stringify(args))) throw new LuxiError('rejected', 'no', method);
        return ops.push(...(args[0] as Opcode[]));
      };
      const eventLog = openEventLog(env, 'monitor');
      const plan = { ...planNodePass(snapshotOf()), actions };
      const submitter = {
        env,
        call,
        permissionContext,
        eventLog,
        plan,
        source: 'test',
        nowMs: 1,
        isExpired: () => isExpired,
      };
      const ganeti = { masterNode: 'h1', queueDrained: false, jobs: [], nodes: await queryNodes(luxid) };

      const jobs = await submitMarkOfflineJobs(submitter, ganeti);
      const powered = await submitPowerOffJobs(submitter, jobs);
      return {
        done: { offlined: [...jobs.keys()], powered },
        events: eventLog.entries().map(({ event }) => event),
      };
    }),
  );
  assert.ok(result.kind === 'ok');
  return { ...result.value, ops, methods };
}

describe('the jobs for dead nodes', () => {
  it('power off each node only after its own offline job has succeeded', async () => {
    const { ops, done } = await submit([...allFor('h2'), ...allFor('h3')]);
    assert.deepEqual(
      ops.map((op) => [op.OP_ID, op.node_name ?? op.node_names ?? op.name, op.depends]),
      [
        ['OP_NODE_SET_PARAMS', 'h2', null],
        ['OP_NODE_SET_PARAMS', 'h3', null],
        ['OP_OOB_COMMAND', ['h2'], [[1, ['success']]]],
        ['OP_OOB_COMMAND', ['h3'], [[2, ['success']]]],
      ],
    );
    assert.deepEqual(done, { offlined: ['h2', 'h3'], powered: ['h2', 'h3'] });
  });

  it('are logged after the decision, and name their source', async () => {
    const { events, ops } = await submit(allFor('h2'));
    assert.deepEqual(events, ['decided', 'offline-submitted', 'power-submitted']);
    for (const op of ops) assert.match(String(op.reason), /^test,/);
  });

  it('ask luxid nothing if no node is to be marked offline', async () => {
    assert.deepEqual((await submit([power('h2')])).methods, []);
  });

  it('power off a node after the offline job of an earlier pass', async () => {
    const { ops } = await submit([{ do: 'power', node: 'h2', offlineJob: 40 }]);
    assert.deepEqual(ops[0]?.depends, [[40, ['success']]]);
  });

  it('leave out a node whose offline job is rejected, but not the next one', async () => {
    const { done } = await submit([...allFor('h2'), ...allFor('h3')], { rejected: /SET_PARAMS.*h2/ });
    assert.deepEqual(done, { offlined: ['h3'], powered: ['h3'] });
  });

  it('do not count a rejected power job as submitted', async () => {
    const { done } = await submit(allFor('h2'), { rejected: /OOB/ });
    assert.deepEqual(done, { offlined: ['h2'], powered: [] });
  });

  it('end after the first offline job if the snapshot has expired', async () => {
    const { done } = await submit([...allFor('h2'), ...allFor('h3')], { isExpired: true });
    assert.deepEqual(done, { offlined: ['h2'], powered: [] });
  });

  it('only mark the fenced node offline in observe mode, and cut no power', async () => {
    const permissionContext = permissionContextWith({ 'observe-only': 'observing' }, { fenced: ['h3'] });
    const { done } = await submit([...allFor('h2'), ...allFor('h3')], { permissionContext });
    assert.deepEqual([done.offlined, done.powered], [['h3'], []]);
  });

  it('promote another candidate only while a node is left to be promoted', async () => {
    const promotes = async (...nodes: string[]) =>
      (await submit(nodes.map(offline), { poolSize: 3 })).ops.map((op) => op.auto_promote === true);
    assert.deepEqual(await promotes('h2', 'h3'), [true, true]);
    assert.deepEqual(await promotes('h4', 'h3'), [false, false]);
  });
});

describe('the report of a failed call to luxid', () => {
  for (const [reason, method, waiting, text] of [
    [
      'timeout',
      'SubmitJob',
      ['a', 'b'],
      'took too long (x); it is not known yet whether a is being marked offline; not marked offline: b',
    ],
    ['closed', 'SubmitJob', [], 'took too long (x); luxid may still have accepted the job'],
    ['rejected', 'SubmitJob', ['a'], 'cannot be used (x); not marked offline: a'],
    ['timeout', 'Query', [], 'cannot be used (x); not all jobs were checked'],
    ['timeout', undefined, [], 'cannot be used (x); jobs were not checked'],
  ] as const) {
    it(`says what is left undone after "${reason}" in ${method ?? 'the connection'}`, () => {
      assert.equal(
        describeLuxidFailure(new LuxiError(reason, 'x', method), waiting, ['a']),
        `luxid on this master ${text}.`,
      );
    });
  }
});

describe('the report of an expired snapshot', () => {
  const submitted = { offlined: ['a', 'b'], powered: ['a'] };

  it('names each skipped job', () => {
    const text = describeJobsSkippedForSlowLuxid(['a', 'b', 'c'], submitted, {
      usePoweroff: true,
    });
    assert.match(text ?? '', /jobs: the next passes mark c offline; the next pass powers off b/);
  });

  it('is left out if the settings ask for no further job', () => {
    assert.equal(describeJobsSkippedForSlowLuxid(['a', 'b'], submitted, snapshotOf().settings), undefined);
  });
});
