// Lets a repair round die before or after each call to luxid. The next round must complete each repair exactly once.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { runRepairRound } from '../../../src/repair/round.ts';
import { isFormerNodeOrVolumeTag } from '../../../src/state/former-node-tags.ts';
import type { LuxiCluster } from '../../luxi-cluster/server.ts';
import type { World } from '../../programs/world.ts';
import { DeadError, mortal, onMaster, REQUEST } from './on-master.ts';

const POLICY = 'ganeti:watcher:autorepair:reinstall';

/** h3 is dead. One of its instances has a copy on h1, one uses shared storage, and one has lost its only copy. */
const CLUSTER = {
  // Without Pacemaker no list names a DRBD copy, so its failover needs a consent.
  tags: [POLICY, 'ocf:repair:prefer-availability'],
  instances: [
    { name: 'drbd.lab.test', template: 'drbd', pnode: 'h3.lab.test', snode: 'h1.lab.test' },
    { name: 'share.lab.test', template: 'sharedfile', pnode: 'h3.lab.test' },
    { name: 'file.lab.test', template: 'file', pnode: 'h3.lab.test' },
  ],
} as const;

const REPAIRS: Readonly<Record<string, readonly string[]>> = {
  'drbd.lab.test': ['INSTANCE_FAILOVER', 'INSTANCE_REPLACE_DISKS'],
  'share.lab.test': ['INSTANCE_FAILOVER'],
  'file.lab.test': ['INSTANCE_SHUTDOWN', 'INSTANCE_RECREATE_DISKS', 'INSTANCE_REINSTALL', 'INSTANCE_STARTUP'],
};

function round(env: ReturnType<typeof mortal>['env']): ReturnType<typeof runRepairRound> {
  return runRepairRound({ ...REQUEST, env });
}

/** Runs a round that dies at this call. Returns false if the round made fewer calls. */
async function dieAt(
  number: number,
  when: 'before' | 'after',
  world: World,
  luxid: LuxiCluster,
): Promise<boolean> {
  const process = mortal(world.root);
  let hasDied = false;
  luxid[when] = async (_, count) => {
    if (count !== number) return undefined;
    process.die();
    hasDied = true;
    return 'hang-up';
  };
  await round(process.env).catch((error: unknown) => {
    if (!(error instanceof DeadError)) throw error;
  });
  luxid[when] = undefined;
  return hasDied;
}

async function isRepairedOnce(world: World, luxid: LuxiCluster, moment: string): Promise<void> {
  const report = await round(mortal(world.root).env);
  assert.equal(report.kind, 'ok', `${moment}: ${JSON.stringify(report)}`);
  for (const { name, history, tags, running, blank } of luxid.cluster.instances) {
    assert.deepEqual(
      history.map((summary) => summary.replace(/\(.*/, '')),
      REPAIRS[name],
      `${moment}: ${name} is repaired once`,
    );
    assert.deepEqual([running, blank], [true, false], `${moment}: ${name}`);
    const state = tags.filter((tag) => !isFormerNodeOrVolumeTag(tag));
    assert.equal(state.length, 1, `${moment}: ${name} has ${tags.join(' ')}`);
    assert.match(state[0] ?? '', /^ganeti:watcher:autorepair:result:\w+:[-\da-f]{36}:\d+:success:\d/, moment);
  }
  assert.deepEqual(
    luxid.queue.jobs.filter(({ status }) => status !== 'success').map(({ ops }) => ops),
    [],
    `${moment}: no job fails`,
  );
}

for (const when of ['before', 'after'] as const) {
  test(`the next round completes each repair once if a round dies ${when} any luxid call`, async () => {
    let number = 1;
    for (let hasDied = true; hasDied; number += 1) {
      await onMaster(CLUSTER, async (world, luxid) => {
        hasDied = await dieAt(number, when, world, luxid);
        await isRepairedOnce(world, luxid, `${when} call ${number}`);
      });
    }
    assert.ok(number > 40, `it made only ${number} calls`);
  });
}

test('each repair completes exactly once if a round dies and more rounds run during its jobs', async () => {
  let number = 1;
  for (let hasDied = true; hasDied; number += 1) {
    await onMaster(CLUSTER, async (world, luxid) => {
      luxid.queue.script = ({ OP_ID: id }) =>
        id === 'OP_INSTANCE_FAILOVER' || id === 'OP_INSTANCE_RECREATE_DISKS'
          ? { kind: 'running' }
          : undefined;
      hasDied = await dieAt(number, 'after', world, luxid);
      await round(mortal(world.root).env);
      await round(mortal(world.root).env);
      luxid.queue.script = undefined;
      for (const { id, status } of luxid.queue.jobs) if (status === 'running') luxid.queue.finish(id);
      // A job that ends in the same millisecond as a snapshot still counts as running.
      await sleep(5);
      await isRepairedOnce(world, luxid, `after call ${number}, with jobs running`);
    });
  }
  assert.ok(number > 15, `it made only ${number} calls`);
});
