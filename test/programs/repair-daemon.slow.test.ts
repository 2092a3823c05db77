// Repairs by the maintenance daemon, which runs as a real process with a simulated Ganeti cluster.

import assert from 'node:assert/strict';
import { describe } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { isFormerNodeOrVolumeTag } from '../../src/state/former-node-tags.ts';
import type { ClusterDescription } from '../luxi-cluster/description.ts';
import type { LuxiCluster } from '../luxi-cluster/server.ts';
import { assertExit } from './agent-run.ts';
import {
  AUTOREPAIR,
  changeConfiguration,
  maintain,
  nextPass,
  repairState,
  steps,
  withRepairs,
} from './repair-world.ts';
import { until } from './wait-until.ts';
import { EVENTS, fence } from './watching-master.ts';
import { TEST_PROCESS, type World } from './world.ts';

const FAILOVER = 'OP_INSTANCE_FAILOVER';
const CONFIG = '/var/lib/ganeti';

/** An instance on shared storage. One failover repairs it. */
const SHARED: Partial<ClusterDescription> = {
  instances: [{ name: 'web.lab.test', template: 'diskless', pnode: 'h3.lab.test' }],
};

/** Whether web.lab.test is healthy, and this is also in its tag. */
function isRepaired(luxid: LuxiCluster): boolean {
  const { running, tags } = luxid.cluster.instance('web');
  const [result = '', ...more] = tags.filter((tag) => !isFormerNodeOrVolumeTag(tag));
  return running && more.length === 0 && /:result:failover:\S+:success:/.test(result);
}

/** Waits until luxid has got no request for two seconds. A daemon that always asks never gets there. */
async function untilUnresponsive(luxid: LuxiCluster): Promise<void> {
  let last = -1;
  for (let rounds = 0; last !== luxid.requests.length; rounds += 1) {
    assert.ok(rounds < 20, 'the daemon still asks luxid');
    last = luxid.requests.length;
    await sleep(2_000);
  }
}

/** Without GNH421: no noded answers here, so the daemon cannot ask for faults. */
function codes(world: World): readonly string[] {
  const all = repairState(world)?.reasons.map(({ code }) => code) ?? [];
  return all.filter((code) => code !== 'GNH421');
}

describe('the maintenance daemon', { concurrency: 2 }, () => {
  withRepairs('repairs an instance in two steps, and then asks luxid no more', {}, async (world, luxid) => {
    await maintain(world);
    await until(() => isRepaired(luxid) && repairState(world)?.open === false, 'the repair');
    assert.deepEqual(steps(luxid), [FAILOVER, 'OP_INSTANCE_REPLACE_DISKS']);
    const { pnode, snode } = luxid.cluster.instance('web');
    assert.deepEqual([pnode, snode, codes(world)], ['h1.lab.test', 'h2.lab.test', []]);
    await untilUnresponsive(luxid);
    assert.match((await world.gntHa('report', '--log')).stdout, /web\.lab\.test.*failover.* {2}\[maintd\]/);
  });

  withRepairs(
    'submits no job while the cluster has the tag ocf:repair:off, but gnt-ha repair still works',
    { ...SHARED, tags: [`${AUTOREPAIR}failover`, 'ocf:repair:off'] },
    async (world, luxid) => {
      world.put(`${CONFIG}/ssconf_cluster_tags`, `${AUTOREPAIR}failover\nocf:repair:off\n`);
      await maintain(world);
      for (const _ of ['one', 'another']) assert.equal((await nextPass(world)).counts['not-allowed'], 1);
      assert.deepEqual(luxid.queue.jobs, []);
      assertExit(await world.gntHa('repair'), 0);
      assert.deepEqual(steps(luxid), [FAILOVER]);
    },
  );

  withRepairs('asks luxid no more while no tag allows the repair', { tags: [] }, async (world, luxid) => {
    await maintain(world);
    const { counts, open } = await nextPass(world);
    // An open repair causes a pass every five seconds, which `untilUnresponsive` would miss.
    assert.deepEqual([counts['not-allowed'], open], [1, false]);
    await untilUnresponsive(luxid);
    assert.deepEqual(luxid.queue.jobs, []);
  });

  withRepairs('submits no job without quorum, not even for a tag', {}, async (world, luxid) => {
    world.pacemaker({ nodes: [{ name: 'h3', online: false }], fencings: [{ target: 'h3' }], quorum: false });
    await maintain(world);
    for (const _ of ['one', 'another']) await nextPass(world);
    assert.deepEqual([luxid.queue.jobs, codes(world)], [[], ['GNH407']]);
    assert.match(repairState(world)?.reasons[0]?.text ?? '', /no quorum/);
  });

  withRepairs('continues soon after a luxid that was down answers again', {}, async (world, luxid) => {
    luxid.before = async () => 'hang-up';
    await maintain(world);
    for (const _ of ['one', 'another']) await nextPass(world);
    assert.deepEqual([codes(world), luxid.queue.jobs], [['GNH400'], []]);
    luxid.before = undefined;
    await until(() => isRepaired(luxid), 'the repair');
    assert.deepEqual(codes(world), []);
  });

  withRepairs('waits while gnt-ha repair runs a pass', SHARED, async (world, luxid) => {
    const lock = '/run/ganeti-ha/repair.lock';
    world.put(lock, TEST_PROCESS);
    await maintain(world);
    await until(() => world.read('/run/ganeti-ha/maintd.pid') !== undefined, 'the daemon');
    await sleep(2_000);
    assert.deepEqual(luxid.requests, []);
    world.remove(lock);
    await until(() => isRepaired(luxid), 'the repair');
  });

  withRepairs(
    'submits the repair while the job that marks the node offline still runs',
    { ...SHARED, nodes: ['h1', 'h2', 'h3'].map((name) => ({ name: `${name}.lab.test` })) },
    async (world, luxid) => {
      // The fencing proves that the instance runs nowhere, but only if this host has seen h3 as a member before.
      world.pacemaker({});
      assertExit(await world.run('ganeti-node', 'start'), 0);
      fence(world, 'h3');
      luxid.cluster.node('h3').unresponsive = true;
      await maintain(world);
      await nextPass(world);
      assert.deepEqual(steps(luxid), []);
      luxid.queue.script = ({ OP_ID }) => (OP_ID === 'OP_NODE_SET_PARAMS' ? { kind: 'running' } : undefined);
      const job = luxid.queue.submit([
        { OP_ID: 'OP_NODE_SET_PARAMS', node_name: 'h3.lab.test', offline: true },
      ]);
      const submitted = { event: 'offline-submitted', node: 'h3.lab.test', job, because: 'fenced' };
      world.put(EVENTS, `${JSON.stringify({ at: Date.now(), trigger: 'monitor', ...submitted })}\n`);
      await until(() => steps(luxid).includes(FAILOVER), 'a failover');
      assert.equal(luxid.cluster.instance('web').pnode, 'h3.lab.test');
      luxid.queue.finish(job);
      changeConfiguration(world);
      await until(() => isRepaired(luxid), 'the repair');
      assert.deepEqual(steps(luxid), ['OP_NODE_SET_PARAMS', FAILOVER]);
    },
  );
});

describe('a repair tag that cannot be written', () => {
  withRepairs(
    'holds up no failover, is reported after two tries, and tried again if an administrator names the instance',
    {},
    async (world, luxid) => {
      luxid.queue.script = ({ OP_ID: id }) =>
        id === 'OP_TAGS_SET' ? { kind: 'error', text: 'disk full' } : undefined;
      await maintain(world);
      await until(
        () => repairState(world)?.reasons.some(({ code }) => code === 'GNH406') === true,
        'a problem',
      );
      for (let times = 0; times < 3; times += 1) await nextPass(world);
      const listJobs = () => luxid.queue.jobs.map(({ status, ops }) => `${ops[0]?.OP_ID} ${status}`);
      const tried = [`${FAILOVER} success`, ...Array(2).fill('OP_TAGS_SET error')];
      assert.deepEqual(listJobs(), tried);
      assert.equal(luxid.cluster.instance('web').running, true);
      assert.match(
        repairState(world)?.reasons[0]?.text ?? '',
        /^web\.lab\.test: its job was not submitted .*disk full/,
      );
      assertExit(await world.gntHa('repair'), 1);
      assert.deepEqual(listJobs(), tried);
      luxid.queue.script = undefined;
      assert.equal((await world.gntHa('repair', 'web')).code, 0, 'a named instance is tried at once');
      await until(() => isRepaired(luxid), 'the result in a tag');
    },
  );
});
