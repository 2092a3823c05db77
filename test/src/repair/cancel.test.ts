// Which waiting repair jobs are cancelled when a node is back.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Env } from '../../../src/env/env.ts';
import { type LuxiCall, LuxiError } from '../../../src/ganeti/luxi.ts';
import { cancelObsoleteRepairJobs } from '../../../src/repair/cancel.ts';
import type { RepairFacts, RepairInstance, RepairJob, RepairNodeState } from '../../../src/repair/facts.ts';
import { scopedMachine } from '../ganeti/on-machine.ts';
import { clusterOf, instance, job, withNode } from './small-cluster.ts';

const WAITING = job(7, {
  status: 'unfinished',
  endedMs: undefined,
  repair: 'a',
  step: 'reinstall',
  reinstalls: true,
  untouched: true,
});
const FAILOVER: RepairJob = { ...WAITING, step: 'failover', reinstalls: false };

/** `state` is the state of h1, by default the only node of the instance. */
function cluster(
  state: RepairNodeState,
  waiting: RepairJob,
  given: Partial<RepairInstance> = {},
): RepairFacts {
  const facts = clusterOf([instance('web1', { template: 'plain', ...given })], { jobs: [waiting] });
  return withNode(facts, 'h1.lab.test', { state });
}

/** Returns the jobs that were canceled, and the log. */
async function cancelled(
  given: RepairFacts,
  answer: () => unknown = () => [true, 'Job 7 canceled'],
): Promise<{ readonly jobs: readonly unknown[]; readonly log: string }> {
  const jobs: unknown[] = [];
  const log: string[] = [];
  const call: LuxiCall = async (method, args) => {
    assert.equal(method, 'CancelJob');
    jobs.push(args);
    return answer();
  };
  const env: Env = { ...scopedMachine().env, log: (level, text) => void log.push(`${level}: ${text}`) };
  await cancelObsoleteRepairJobs(call, env, { facts: given });
  return { jobs, log: log.join('\n') };
}

describe('a reinstallation that waits in the job queue', () => {
  for (const state of ['offline-running', 'online', 'drained', 'not-vm-capable'] as const) {
    it(`is cancelled without force if the node with the data is ${state} again`, async () => {
      const { jobs, log } = await cancelled(cluster(state, WAITING));
      assert.deepEqual(jobs, [[7, false]]);
      assert.match(log, /^warning: GNH402 web1: job 7 \(reinstall\) was cancelled: /);
    });
  }

  it('is cancelled if one of two copies is available again on a drained node', async () => {
    const given = cluster('dead', WAITING, { template: 'drbd', secondary: 'h2.lab.test' });
    assert.deepEqual((await cancelled(given)).jobs, [[7, false]]);
  });

  for (const state of ['dead', 'unknown'] as const) {
    it(`is not cancelled if the node with the data is ${state}`, async () => {
      assert.deepEqual(await cancelled(cluster(state, WAITING)), { jobs: [], log: '' });
    });
  }

  it('is not cancelled if it has started or if the job reinstalls nothing', async () => {
    const tags = { ...WAITING, reinstalls: false, untouched: false };
    for (const keptJob of [{ ...WAITING, untouched: false }, tags]) {
      assert.deepEqual((await cancelled(cluster('online', keptJob))).jobs, []);
    }
  });

  it('is not cancelled if ganeti-ha did not submit it', async () => {
    const foreignJob = { ...WAITING, repair: undefined };
    assert.deepEqual((await cancelled(cluster('online', foreignJob))).jobs, []);
  });

  it('is reported if it starts before luxid can cancel it', async () => {
    const { log } = await cancelled(cluster('online', WAITING), () => [false, 'Job 7 is running']);
    assert.match(log, /could not be cancelled \(Job 7 is running\)/);
  });

  it('is reported if luxid rejects the cancellation', async () => {
    const { log } = await cancelled(cluster('online', WAITING), () => {
      const args = ['Job 7 not found'];
      throw new LuxiError('rejected', `ganeti-luxid refused CancelJob: JobLost: ${args}`, 'CancelJob');
    });
    assert.match(log, /could not be cancelled \(.*Job 7 not found/);
  });
});

describe('a failover that waits in the job queue', () => {
  const shared = { template: 'sharedfile' } as const;

  for (const state of ['offline-running', 'online'] as const) {
    it(`is cancelled if the node of the instance is ${state} again`, async () => {
      assert.deepEqual((await cancelled(cluster(state, FAILOVER, shared))).jobs, [[7, false]]);
    });
  }

  for (const state of ['dead', 'unknown', 'drained'] as const) {
    it(`is not cancelled if the node of the instance is ${state}`, async () => {
      assert.deepEqual((await cancelled(cluster(state, FAILOVER, shared))).jobs, []);
    });
  }
});
