// Which permission a job needs, and what the actions on jobs send to luxid.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { DONE } from '../../../src/env/attempt.ts';
import type { Env } from '../../../src/env/env.ts';
import { type LuxiCall, LuxiError } from '../../../src/ganeti/luxi.ts';
import {
  cancelOrKillBlockingJob,
  markDeadJobAsFailed,
  requeueJobForLater,
  submitJob,
  submitJobs,
} from '../../../src/permissions/jobs.ts';
import { drainForSwitchover } from '../../../src/permissions/queue.ts';
import { makeHosts } from '../../simulator/tests/hosts.ts';
import { DATA } from '../ganeti/machine.ts';
import { JUST_OBSERVED, permissionContextWith } from './contexts.ts';

const ALLOWED = permissionContextWith();
const PAUSED = permissionContextWith({ pause: 'paused' });
const START = { OP_ID: 'OP_INSTANCE_STARTUP' };
const TAG = { OP_ID: 'OP_TAGS_SET' };

describe('a submission', () => {
  const inMaintenance = permissionContextWith({ 'maintenance-mode': 'on' });
  const repairsOff = permissionContextWith({ 'repairs-off': 'off' });
  const ofHarep = { OP_ID: 'OP_TAGS_DEL', tags: ['other', 'ganeti:watcher:autorepair:suspend:1'] };
  const setNode = { OP_ID: 'OP_NODE_SET_PARAMS' };
  const shutdown = { OP_ID: 'OP_INSTANCE_SHUTDOWN' };

  for (const [title, permissionContext, op, expected] of [
    ['marks a node offline in maintenance mode', inMaintenance, { ...setNode, offline: true }, 'submitted'],
    ['readmits no node in maintenance mode', inMaintenance, { ...setNode, offline: false }, 'refused'],
    ['drains no node in maintenance mode', inMaintenance, { ...setNode, drained: true }, 'refused'],
    ["touches none of harep's tags while repairs are off", repairsOff, ofHarep, 'refused'],
    ['writes other tags while repairs are off', repairsOff, { ...TAG, tags: ['other'] }, 'submitted'],
    ['is not allowed by having such tags', ALLOWED, { ...ofHarep, OP_ID: 'OP_INSTANCE_CREATE' }, 'refused'],
    ['stops no instance during a pause', PAUSED, shutdown, 'refused'],
    [
      "records a guest's own shutdown during a pause",
      PAUSED,
      { ...shutdown, admin_state_source: 'user' },
      'submitted',
    ],
  ] as const) {
    it(title, async () => {
      assert.equal((await submitJob(async () => 7, JUST_OBSERVED, permissionContext, [op])).kind, expected);
    });
  }

  it('names an opcode that has no row in the permissions table', async () => {
    const submission = await submitJob(async () => 7, JUST_OBSERVED, ALLOWED, [{ OP_ID: 'OP_NODE_REMOVE' }]);
    assert.match(JSON.stringify(submission), /refused.*no row for OP_NODE_REMOVE/);
  });

  it('counts as refused if luxid rejects it, but not after a timeout, when the job may exist', async () => {
    const submit = (error: Error) => submitJob(() => Promise.reject(error), JUST_OBSERVED, ALLOWED, [START]);
    assert.deepEqual(await submit(new LuxiError('rejected', 'drained')), {
      kind: 'refused',
      text: 'drained',
    });
    await assert.rejects(submit(new LuxiError('timeout', 'no answer')), /no answer/);
  });

  it('of several jobs sends only the allowed ones', async () => {
    const jobs = [START, TAG].map((op) => ({ permissionContext: PAUSED, ops: [op] }));
    const { sent } = await withJob('running', (call, env) => submitJobs(call, env, jobs));
    assert.deepEqual(sent, [['SubmitManyJobs', [[TAG]]]]);
  });
});

const ANSWERS: Readonly<Record<string, unknown>> = {
  SubmitJob: 8,
  SubmitManyJobs: [[true, 8]],
  CancelJob: [false, 'it runs'],
};

/** Runs an action on a master that has job 7. Returns its result, and the requests and signals that it has sent. */
async function withJob<T>(status: 'waiting' | 'running', act: (call: LuxiCall, env: Env) => Promise<T>) {
  const sent: unknown[] = [];
  const call: LuxiCall = async (method, args) => {
    sent.push([method, ...args]);
    return ANSWERS[method];
  };

  const hosts = makeHosts(1);
  const { disk, pids } = hosts.host('h1');
  disk.put(`${DATA}/queue/job-7`, JSON.stringify({ id: 7, process_id: 70, ops: [{ status, input: START }] }));
  disk.put('/proc/70/cmdline', ['python3', '/ganeti/jqueue/exec.py', '7', ''].join('\0'));
  pids.set(70, { signal: (signal) => sent.push(signal) });

  return await hosts.on('h1', async (env) => ({ result: await act(call, env), sent }));
}

const KILL = ['CancelJob', 7, true];

for (const [title, status, how, isDone, expected] of [
  ['canceling does not kill a running job', 'running', 'cancel', false, [['CancelJob', 7, false]]],
  ['unblocking leaves a running job alone', 'running', 'unblock', false, []],
  ['unblocking kills a job that waits for a lock', 'waiting', 'unblock', true, ['SIGKILL', KILL]],
  ['killing ends a running job', 'running', 'kill', true, [KILL]],
] as const) {
  it(title, async () => {
    const { result, sent } = await withJob(status, (call, env) =>
      cancelOrKillBlockingJob(call, env, ALLOWED, 7, how),
    );
    assert.deepEqual([result.done, sent], [isDone, expected]);
  });
}

it('no job is ended during a pause, and the result says why', async () => {
  const ended = await withJob('waiting', (call, env) =>
    cancelOrKillBlockingJob(call, env, PAUSED, 7, 'kill'),
  );
  assert.deepEqual(ended, { result: { done: false, message: 'paused' }, sent: [] });
});

it('a postponed job is submitted again only after it was ended', async () => {
  const postpone = (call: LuxiCall, env: Env) =>
    requeueJobForLater(call, env, ALLOWED, { id: 7, ops: [START] });
  assert.deepEqual(await withJob('running', postpone), { result: undefined, sent: [] });
  assert.deepEqual(await withJob('waiting', postpone), {
    result: 8,
    sent: ['SIGKILL', KILL, ['SubmitJob', [{ ...START, depends: null }]]],
  });
});

it('a dead job is failed, except on a replaced master', async () => {
  const replaced = permissionContextWith({ 'newer-master': 'h2 is the master' });
  assert.deepEqual(await withJob('running', (call, env) => markDeadJobAsFailed(call, env, ALLOWED, 7)), {
    result: true,
    sent: [KILL],
  });
  assert.deepEqual(await withJob('running', (call, env) => markDeadJobAsFailed(call, env, replaced, 7)), {
    result: false,
    sent: [],
  });
});

it('a switchover drains the queue', async () => {
  const drained = await withJob('running', (call, env) => drainForSwitchover(call, env, ALLOWED));
  assert.deepEqual(drained, { result: DONE, sent: [['SetDrainFlag', true]] });
});
