// A job is killed only while it waits for a lock, also if it begins at that very moment.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { killJobIfWaitingForLock } from '../../../src/ganeti/changes/jobs.ts';
import { queryFailedInstanceJobs } from '../../../src/ganeti/instances.ts';
import type { LuxiCall } from '../../../src/ganeti/luxi.ts';
import { scopedMachine } from './on-machine.ts';

const OF_JOB = 'python3\0/usr/share/ganeti/3.0/ganeti/jqueue/exec.py\u00007\0';

/** Returns the signals and the calls of luxid. `atStop`: the status that the job has reached when it is stopped. */
async function tryKill(status: string, atStop: string, command: string): Promise<readonly string[]> {
  const machine = scopedMachine();
  const putJob = (now: string): void =>
    machine.put('/var/lib/ganeti/queue/job-7', JSON.stringify({ ops: [{ status: now }], process_id: 4711 }));
  putJob(status);
  machine.put('/proc/4711/cmdline', command);
  const done: string[] = [];
  const signal = (_: number, name: string): boolean => {
    if (name === 'SIGSTOP') putJob(atStop);
    return done.push(name) > 0;
  };
  const call: LuxiCall = async (method) => done.push(method);
  const isKilled = await killJobIfWaitingForLock(
    call,
    { ...machine.env, host: { ...machine.env.host, signal } },
    7,
  );
  assert.equal(isKilled, done.includes('SIGKILL'));
  return done;
}

describe('the kill of a job that waits', () => {
  for (const [title, status, atStop, command, expected] of [
    ['ends it, and tells luxid', 'waiting', 'waiting', OF_JOB, ['SIGSTOP', 'SIGKILL', 'CancelJob']],
    ['lets a job go on that has just begun', 'waiting', 'running', OF_JOB, ['SIGSTOP', 'SIGCONT']],
    ['does not touch a job that runs', 'running', 'running', OF_JOB, []],
    ['does not touch another process with its number', 'waiting', 'waiting', 'qemu\0', []],
  ] as const) {
    it(title, async () => assert.deepEqual(await tryKill(status, atStop, command), expected));
  }
});

/** Reads a job that has lost its process, as luxid shows it: all opcodes have failed. */
async function readDeadJob(opId: string, hasBegun: boolean) {
  const cells: Readonly<Record<string, unknown>> = {
    id: 7,
    status: 'error',
    ops: [{ OP_ID: 'OP_TAGS_SET' }, { OP_ID: opId }],
    opstatus: ['error', 'error'],
    opresult: ['detected death of job 7', 'detected death of job 7'],
    opexec: [[1, 0], hasBegun ? [2, 0] : null],
    end_ts: [3, 0],
  };
  const call: LuxiCall = async (_, args) => {
    const names = (args as readonly [string, readonly string[]])[1];
    return { fields: names.map((name) => ({ name })), data: [names.map((name) => [0, cells[name]])] };
  };
  const [job] = await queryFailedInstanceJobs(call);
  return [job?.status, job?.untouched, job?.failedAtTags];
}

describe('a job that has lost its process', () => {
  for (const [title, opId, hasBegun, expected] of [
    [
      'counts as cancelled if its failover had not begun',
      'OP_INSTANCE_FAILOVER',
      false,
      ['canceled', true, false],
    ],
    ['may have left empty disks', 'OP_INSTANCE_RECREATE_DISKS', true, ['failed', false, false]],
    ['may have begun its migration in any case', 'OP_INSTANCE_MIGRATE', false, ['failed', false, false]],
  ] as const) {
    it(title, async () => assert.deepEqual(await readDeadJob(opId, hasBegun), expected));
  }
});
