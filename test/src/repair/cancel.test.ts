import assert from 'node:assert/strict';
import { describe, it, test } from 'node:test';
import { realEnv } from '../../../src/env/real.ts';
import { type LuxiCall, LuxiError, luxiSocket } from '../../../src/ganeti/luxi.ts';
import { reinstall } from '../../../src/ganeti/opcodes.ts';
import type { RepairFacts, RepairInstance, RepairJob, RepairNodeState } from '../../../src/repair/facts.ts';
import { formatJobSource } from '../../../src/repair/load.ts';
import { repairPass } from '../../../src/repair/pass.ts';
import { cancelObsoleteJobs } from '../../../src/repair/submit.ts';
import { makeWorld } from '../../agents/world.ts';
import { luxiCluster } from '../../luxi-cluster/server.ts';
import { facts, ID, job } from '../cli/repair-facts.ts';

const WAITING: RepairJob = {
  ...job(7, 'unfinished'),
  ...{ repair: ID, step: 'reinstall', reinstalls: true, untouched: true },
};
const FAILOVER: RepairJob = { ...WAITING, step: 'failover', reinstalls: false };

function cluster(
  state: RepairNodeState,
  waiting: RepairJob,
  instance: Partial<RepairInstance> = {},
): RepairFacts {
  const its = { template: 'plain', secondary: undefined, ...instance } as const;
  const given = facts([its], { jobs: [waiting] });
  const nodes = [...given.nodes.values()].map((node) =>
    node.name === 'h3.lab.test' ? { ...node, state } : node,
  );
  return { ...given, nodes: new Map(nodes.map((node) => [node.name, node])) };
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
  await cancelObsoleteJobs(call, { log: (level, text) => void log.push(`${level}: ${text}`) }, given);
  return { jobs, log: log.join('\n') };
}

describe('a reinstallation that waits in the job queue', () => {
  for (const state of ['offline-running', 'online', 'drained', 'not-vm-capable'] as const)
    it(`is cancelled without force if the node with the data is ${state} again`, async () => {
      const { jobs, log } = await cancelled(cluster(state, WAITING));
      assert.deepEqual(jobs, [[7, false]]);
      assert.match(log, /^warning: GNH402 web1\.lab\.test: job 7 \(reinstall\) was cancelled: /);
    });

  it('is cancelled if one of two copies is available again on a drained node', async () => {
    const drbd = { template: 'drbd', primary: 'h2.lab.test', secondary: 'h3.lab.test' } as const;
    const given = cluster('drained', WAITING, drbd);
    const nodes = new Map(given.nodes).set('h2.lab.test', {
      ...{ name: 'h2.lab.test', group: 'uuid-default', state: 'offline', because: 'it is dead' },
    });
    assert.deepEqual((await cancelled({ ...given, nodes })).jobs, [[7, false]]);
  });

  for (const state of ['offline', 'unknown'] as const)
    it(`is not cancelled if the node with the data is ${state}`, async () => {
      assert.deepEqual(await cancelled(cluster(state, WAITING)), { jobs: [], log: '' });
    });

  it('is not cancelled if it has started or if the job reinstalls nothing', async () => {
    const tags = { ...WAITING, reinstalls: false, untouched: false };
    for (const other of [{ ...WAITING, untouched: false }, tags])
      assert.deepEqual((await cancelled(cluster('online', other))).jobs, []);
  });

  it('is not cancelled if ganeti-ha did not submit it', async () => {
    const theirs = { ...WAITING, repair: undefined };
    assert.deepEqual((await cancelled(cluster('online', theirs))).jobs, []);
  });

  it('is reported if it starts before luxid can cancel it', async () => {
    const { log } = await cancelled(cluster('online', WAITING), () => [false, 'Job 7 is running']);
    assert.match(log, /could not be cancelled \(Job 7 is running\)/);
  });

  it('is reported if luxid rejects the cancellation', async () => {
    const { log } = await cancelled(cluster('online', WAITING), () => {
      const args = ['Job 7 not found'];
      throw new LuxiError({ kind: 'rejected', method: 'CancelJob', className: 'JobLost', args });
    });
    assert.match(log, /could not be cancelled \(.*Job 7 not found/);
  });
});

describe('a failover that waits in the job queue', () => {
  const shared = { template: 'sharedfile' } as const;

  for (const state of ['offline-running', 'online'] as const)
    it(`is cancelled if the node of the instance is ${state} again`, async () => {
      assert.deepEqual((await cancelled(cluster(state, FAILOVER, shared))).jobs, [[7, false]]);
    });

  for (const state of ['offline', 'unknown', 'drained'] as const)
    it(`is not cancelled if the node of the instance is ${state}`, async () => {
      assert.deepEqual((await cancelled(cluster(state, FAILOVER, shared))).jobs, []);
    });
});

test('a pass cancels only its own waiting reinstallation if the node answers again', async () => {
  const world = await makeWorld();
  world.remove('/var/lib/pacemaker/cib/cib.xml');
  for (const node of ['h2', 'h3']) await world.confd(node);
  const socket = luxiSocket('/var/run/ganeti');
  const luxid = await luxiCluster(`${world.root}${socket}`, {
    defaultIallocator: 'hail',
    nodes: [{ name: 'h1.lab.test' }, { name: 'h2.lab.test' }, { name: 'h3.lab.test', offline: true }],
    instances: [
      { name: 'file.lab.test', template: 'file', pnode: 'h3.lab.test', tags: [pendingTag('reinstall')] },
    ],
  });
  try {
    luxid.queue.script = () => ({ kind: 'running' });
    const why = { source: 'gnt:client:gnt-instance', text: '', nowMs: 0 };
    const options = { iallocator: 'hail', up: true, start: true };
    const theirs = luxid.queue.submit(reinstall('file.lab.test', options, why));
    const ours = luxid.queue.submit(
      reinstall('file.lab.test', options, { ...why, source: formatJobSource(ID) }),
    );
    const env = realEnv({ GANETI_HA_ROOT: world.root }, () => {});
    await repairPass({ env, dataDir: '/var/lib/ganeti', socket, trigger: 'monitor' });
    assert.equal(luxid.queue.find(ours)?.status, 'canceled');
    assert.equal(luxid.queue.find(theirs)?.status, 'running');
  } finally {
    await luxid.close();
    await world.close();
  }
});

function pendingTag(type: string): string {
  return `ganeti:watcher:autorepair:pending:${type}:${ID}:1:`;
}
