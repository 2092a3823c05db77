import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { inWorld } from './in-world.ts';
import type { LuxidServer } from './luxid-server.ts';
import { CERTIFICATES, type NodedServer } from './noded-server.ts';
import { offlined, watchingMaster } from './watching-master.ts';
import type { World } from './world.ts';

const H3 = 'h3.lab.test';
const AUTOMATIC = { tags: ['ocf:node-offline:on-return:readmit', 'ocf:node-offline:readmit-after:60'] };

/**
 * This node is the master. h3 has rejoined the cluster, but is still offline in Ganeti. Our agents marked it offline.
 */
async function returned(world: World): Promise<{ luxid: LuxidServer; noded: NodedServer }> {
  const luxid = await watchingMaster(world);
  const noded = await world.noded(H3);
  Object.assign(luxid.nodes[2] ?? {}, {
    ...{ offline: true, candidate: false, serial: 10, tags: ['ocf:node-offline:offlined:10'] },
  });
  luxid.instances.push({ name: 'web', pnode: H3 }, { name: 'db', pnode: 'h2.lab.test' });
  world.put('/var/lib/ganeti/ssconf_offline_nodes', `${H3}\n`);
  world.pacemaker({});
  return { luxid, noded };
}

function kinds(luxid: LuxidServer): readonly (readonly string[])[] {
  return luxid.jobs.map(({ ops }) => ops.map(({ OP_ID }) => String(OP_ID)));
}

/** Volumes of `db` were on h3 before. Ganeti does not update the nodes in the `children` of a DRBD disk. */
const MOVED_AWAY = {
  serial_no: 8,
  cluster: { master_node: 'u1' },
  nodes: { u1: { name: 'h1.lab.test' }, u2: { name: 'h2.lab.test' }, u3: { name: H3 } },
  instances: { i1: { name: 'db', disks: ['d1'] }, i2: { name: 'web', disks: ['d2'] } },
  disks: {
    d1: {
      ...{ dev_type: 'drbd', logical_id: ['u2', 'u1', 11000, 0, 0, 'secret'], nodes: ['u2', 'u1'] },
      children: ['data', 'meta'].map((part) => ({
        ...{ dev_type: 'plain', logical_id: ['vg', `db.disk0_${part}`], nodes: ['u2', 'u3'] },
      })),
    },
    d2: { dev_type: 'plain', logical_id: ['vg', 'web.disk0'], nodes: ['u3'], children: [] },
  },
};

const SET_ONLINE = [['OP_NODE_SET_PARAMS', 'OP_CLUSTER_REDIST_CONF', 'OP_TAGS_DEL', 'OP_TAGS_SET']] as const;

/** Ends every submitted job with this status, until `running` has finished. */
async function endJobs(
  luxid: LuxidServer,
  status: 'success' | 'error',
  running: Promise<unknown>,
): Promise<void> {
  let over = false;
  const done = running.finally(() => {
    over = true;
  });
  while (!over) {
    for (const job of luxid.jobs) job.status = status;
    await sleep(20);
  }
  await done;
}

/** Moves the time since when each node has been healthy or stopped `ms` further into the past. */
function healthyFor(world: World, ms: number): void {
  const path = '/run/ganeti-ha/conditions.json';
  const text = world.read(path) ?? assert.fail('nobody keeps count');
  world.put(
    path,
    text.replace(/"sinceMs":(\d+)/g, (_, since: string) => `"sinceMs":${Number(since) - ms}`),
  );
}

describe('a rejoined node that is offline in Ganeti', { concurrency: 3 }, () => {
  inWorld(
    'stays offline by default, and the monitor on the master reports the command to set it online',
    {},
    async (world) => {
      const { luxid } = await returned(world);
      const run = await world.run('ganeti-node', 'monitor');
      assert.equal(run.code, 190);
      assert.match(run.reason, /^GNH330 h3\.lab\.test .* When it is healthy: gnt-ha readmit h3\.lab\.test$/);
      const calls = luxid.methods.length;
      await world.run('ganeti-node', 'monitor');
      assert.deepEqual([luxid.jobs, luxid.methods.length], [[], calls], 'luxid is not asked');
    },
  );

  inWorld('is not reported while it is still joining', {}, async (world) => {
    await returned(world);
    world.pacemaker({ nodes: [{ name: 'h3', pending: true, standby: true, expectedUp: false }] });
    const run = await world.run('ganeti-node', 'monitor');
    assert.equal(run.code, 0, run.stderr);
  });

  inWorld('is reported if the job to set it online fails', AUTOMATIC, async (world) => {
    const { luxid } = await returned(world);
    await world.run('ganeti-node', 'monitor');
    healthyFor(world, 60_000);
    await world.run('ganeti-node', 'monitor');
    for (const job of luxid.jobs) job.status = 'error';
    const run = await world.run('ganeti-node', 'monitor');
    assert.match(
      run.told,
      /GNH334 Job 1 to set h3\.lab\.test online failed \(.*not tried again.* See: gnt-job info 1/,
    );
  });

  inWorld('starts its delay again after a membership change', AUTOMATIC, async (world) => {
    const { luxid } = await returned(world);
    await world.run('ganeti-node', 'monitor');
    healthyFor(world, 60_000);
    world.pacemaker({});
    await world.run('ganeti-node', 'monitor');
    assert.deepEqual(luxid.jobs, []);
  });

  inWorld(
    'is not set online automatically while it runs instances that have moved away',
    AUTOMATIC,
    async (world) => {
      const { luxid, noded } = await returned(world);
      noded.running.push('web', 'db');
      await world.run('ganeti-node', 'monitor');
      healthyFor(world, 60_000);
      const run = await world.run('ganeti-node', 'monitor');
      assert.deepEqual(luxid.jobs, []);
      assert.match(run.told, /^GNH333 .*db .*Stop them on h3\.lab\.test/);
    },
  );

  inWorld('gets its ownership tag from a second job when it is marked offline', AUTOMATIC, async (world) => {
    const luxid = await watchingMaster(world, [H3]);
    Object.assign(luxid.nodes[2] ?? {}, { serial: 4 });
    world.pacemaker({ nodes: [{ name: 'h3', online: false }], fencings: [{ target: 'h3' }] });
    await world.run('ganeti-node', 'monitor');
    assert.deepEqual(offlined(luxid), [H3]);
    const [mark] = luxid.jobs[1]?.ops ?? [];
    assert.deepEqual(mark?.tags, ['ocf:node-offline:offlined:7']);
    assert.deepEqual(mark?.depends, [[1, ['success']]]);
  });
});

describe('gnt-ha readmit', { concurrency: 3 }, () => {
  inWorld('sets a node online by its short name, and prints the result', {}, async (world) => {
    const { luxid, noded } = await returned(world);
    noded.running.push('web', 'stray');
    const running = world.gntHa('readmit', 'h3');
    await endJobs(luxid, 'success', running);
    const run = await running;
    assert.equal(run.code, 0, run.stderr);
    assert.deepEqual(kinds(luxid), SET_ONLINE);
    assert.match(run.stdout, /h3\.lab\.test is online again/);
    assert.match(run.stderr, /also runs stray, which Ganeti does not know/);
    const [change, , , tag] = luxid.jobs[0]?.ops ?? [];
    assert.deepEqual([change?.offline, change?.node_name, change?.force], [false, H3, false]);
    assert.match(String(tag?.tags), /^ocf:node-offline:readmitted:\d+$/);
    assert.match(world.read('/var/lib/ganeti-ha/events.jsonl') ?? '', /"event":"readmit-submitted"/);
    assert.ok(noded.functions.every((name) => !/(^|_)(write|start|stop|demote)(_|$)/.test(name)));
  });

  inWorld(
    'prints the volumes that moved instances left there, and the command to remove them',
    {},
    async (world) => {
      const { noded } = await returned(world);
      world.put('/var/lib/ganeti/config.data', JSON.stringify(MOVED_AWAY));
      noded.volumes.push('vg/db.disk0_data', 'vg/db.disk0_meta', 'vg/web.disk0', 'vg/root');
      const run = await world.gntHa('readmit', '--dry-run', H3);
      assert.equal(run.code, 0, run.stderr);
      assert.match(
        run.stderr,
        /moved away: db\. .*run: ssh h3\.lab\.test lvremove -f vg\/db\.disk0_data vg\/db\.disk0_meta\n/,
      );
      assert.ok(noded.functions.every((name) => !name.includes('remove')));
    },
  );

  inWorld('exits with 1 and prints the reason if the job fails', {}, async (world) => {
    const { luxid } = await returned(world);
    const running = world.gntHa('readmit', H3);
    await endJobs(luxid, 'error', running);
    const run = await running;
    assert.equal(run.code, 1);
    assert.match(run.stderr, /The job failed: .*gnt-job info 1/);
  });

  const REFUSED: readonly [
    string,
    (made: { luxid: LuxidServer; noded: NodedServer }, world: World) => unknown,
    RegExp,
  ][] = [
    [
      'the node runs an instance that has moved away',
      ({ noded }) => noded.running.push('db'),
      /db \(its primary is h2\.lab\.test\)/,
    ],
    [
      'the clock of the node is wrong',
      ({ noded }) => (noded.clockMs = 200_000),
      /clock of h3\.lab\.test is 200 s off/,
    ],
    ['noded on the node is down', ({ noded }) => noded.close(), /noded .*did not answer.*ECONNREFUSED/],
    [
      'noded on the node rejects the certificate of this master',
      (_, world) =>
        world.put('/var/lib/ganeti/client.pem', readFileSync(join(CERTIFICATES, 'stranger.pem')), 0o440),
      /noded .*did not answer.*gnt-node add --readd/,
    ],
    [
      'the node is about to be fenced',
      (_, world) => world.pacemaker({ fencings: [{ target: 'h3', status: 'pending' }] }),
      /about to be fenced/,
    ],
    [
      'the node is already online in Ganeti',
      ({ luxid }) => Object.assign(luxid.nodes[2] ?? {}, { offline: false }),
      /not offline in Ganeti/,
    ],
    ['luxid hangs', ({ luxid }) => Object.assign(luxid, { hung: true }), /luxid did not answer/],
  ];
  for (const [why, make, told] of REFUSED) {
    inWorld(`refuses if ${why}`, {}, async (world) => {
      const made = await returned(world);
      await make(made, world);
      const run = await world.gntHa('readmit', H3);
      assert.equal(run.code, 1, run.stdout);
      assert.match(run.stderr, told);
      assert.deepEqual(made.luxid.jobs, []);
    });
  }

  inWorld('refuses if ConfD on the node does not answer', {}, async (world) => {
    const luxid = await watchingMaster(world, [H3]);
    await world.noded(H3);
    Object.assign(luxid.nodes[2] ?? {}, { offline: true, candidate: false });
    const run = await world.gntHa('readmit', H3);
    assert.equal(run.code, 1);
    assert.match(run.stderr, /ConfD on h3\.lab\.test does not answer.*daemon-util start ganeti-confd/);
  });

  inWorld('needs one known node name, and works only on the master', {}, async (world) => {
    await returned(world);
    assert.equal((await world.gntHa('readmit')).code, 64);
    for (const name of ['', 'h', 'h9', 'h3.lab']) {
      const run = await world.gntHa('readmit', name);
      assert.deepEqual([run.code, /is unknown or ambiguous/.test(run.stderr)], [1, true], name);
    }
    world.put('/answers/luxid-master', 'h2.lab.test\n');
    const elsewhere = await world.gntHa('readmit', H3);
    assert.equal(elsewhere.code, 1);
    assert.match(elsewhere.stderr, /luxid names h2\.lab\.test as master/);
  });
});
