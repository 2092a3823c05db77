// Jobs for living nodes: they are set online again.

import assert from 'node:assert/strict';
import { readFileSync, utimesSync } from 'node:fs';
import { hostname } from 'node:os';
import { join } from 'node:path';
import { describe } from 'node:test';
import { getCurrentFormat } from '../../src/env/formats.ts';
import { smallConfig } from '../src/ganeti/config-data.ts';
import { assertExit } from './agent-run.ts';
import { inWorld } from './in-world.ts';
import type { LuxidServer } from './luxid-server.ts';
import { CERTIFICATES, type NodedAnswer, type NodedServer } from './noded-server.ts';
import { cibNodesXml } from './pacemaker-xml.ts';
import { until } from './wait-until.ts';
import { agePast, monitor, onMaster, watchingMaster } from './watching-master.ts';
import type { World } from './world.ts';

const H3 = 'h3.lab.test';
const AUTOMATIC = { tags: ['ocf:node-offline:on-return:readmit', 'ocf:node-offline:readmit-after:60'] };

/** Answers as a node that has the master's version of ganeti-ha. */
function reportCurrentFormat(name: string, args: unknown): NodedAnswer | undefined {
  if (name !== 'hooks_runner' || !JSON.stringify(args).includes('report-format')) return undefined;

  const output = JSON.stringify({ format: getCurrentFormat('properties') });
  return [true, [['maintd-guests-post.d/ganeti-ha', 2, output]]];
}

/**
 * This node is the master. h3 has rejoined the cluster, but is still offline in Ganeti. Our agents marked it offline.
 */
async function rejoined(world: World): Promise<{ luxid: LuxidServer; noded: NodedServer }> {
  const luxid = await watchingMaster(world);
  const noded = await world.noded(H3, { answer: reportCurrentFormat });
  const cause = `<crm_config><nvpair name="ganeti-ha-offline-${H3}" value="lost 10 1"/></crm_config>`;
  // A command reads there which Ganeti node this host is.
  const cib = `<cib><configuration>${cause}${cibNodesXml(hostname(), world.me)}</configuration></cib>`;
  world.put('/var/lib/pacemaker/cib/cib.xml', cib);
  Object.assign(luxid.nodes[2] ?? {}, {
    offline: true,
    candidate: false,
    serial: 10,
  });
  luxid.instances.push({ name: 'web', pnode: H3 }, { name: 'db', pnode: 'h2.lab.test' });
  world.put('/var/lib/ganeti/ssconf_offline_nodes', `${H3}\n`);
  world.pacemaker({});
  return { luxid, noded };
}

/** Removes the reasons for which each monitor would look again: a silent noded, and a recent membership change. */
async function settleMaster(world: World): Promise<void> {
  await world.noded(world.me);

  const earlier = new Date(Date.now() - 60_000);
  utimesSync(`${world.root}/var/lib/corosync/ringid_1`, earlier, earlier);
}

/** Volumes of `db` were on h3 before. Ganeti does not update the nodes in the `children` of a DRBD disk. */
const MOVED_AWAY = {
  ...smallConfig('u1', { u1: { name: 'h1.lab.test' }, u2: { name: 'h2.lab.test' }, u3: { name: H3 } }),
  serial_no: 8,
  instances: {
    i1: { name: 'db', primary_node: 'u2', hypervisor: 'fake', disks: ['d1'] },
    i2: { name: 'web', primary_node: 'u3', hypervisor: 'fake', disks: ['d2'] },
  },
  disks: {
    d1: {
      dev_type: 'drbd',
      logical_id: ['u2', 'u1', 11000, 0, 0, 'secret'],
      nodes: ['u2', 'u1'],
      children: ['data', 'meta'].map((part) => ({
        dev_type: 'plain',
        logical_id: ['vg', `db.disk0_${part}`],
        nodes: ['u2', 'u3'],
      })),
    },
    d2: { dev_type: 'plain', logical_id: ['vg', 'web.disk0'], nodes: ['u3'], children: [] },
  },
};

/** Says since when each node has been healthy or stopped. */
const CONDITIONS = '/run/ganeti-ha/conditions.json';

describe('a rejoined node that is offline in Ganeti', { concurrency: 3 }, () => {
  inWorld('stays offline by default, and is reported without asking luxid', {}, async (world) => {
    const { luxid } = await rejoined(world);
    await settleMaster(world);
    const run = await monitor(world);
    assertExit(run, 190);
    assert.match(
      run.reason,
      /^GNH330 h3\.lab\.test is back, but still offline in Ganeti.* See: gnt-ha status$/,
    );
    const calls = luxid.methods.length;
    await monitor(world);
    assert.deepEqual([luxid.jobs, luxid.methods.length], [[], calls], 'luxid is not asked');
  });

  inWorld('is not reported while it is still joining', {}, async (world) => {
    await rejoined(world);
    world.pacemaker({ nodes: [{ name: 'h3', pending: true, standby: true, expectedUp: false }] });
    assertExit(await monitor(world), 0);
  });

  inWorld('stays offline while it runs instances that have moved away', AUTOMATIC, async (world) => {
    const { luxid, noded } = await rejoined(world);
    noded.running.push('web', 'db');
    await monitor(world);
    agePast(world, 60_000, CONDITIONS);
    const run = await monitor(world);
    assert.deepEqual(luxid.jobs, []);
    assert.match(run.reported, /^GNH333 .*db .*gnt-ha repair --stop-copy h3\.lab\.test db/);
  });
});

describe('gnt-ha readmit', { concurrency: 3 }, () => {
  inWorld('sets a node online by its short name, and prints the result', {}, async (world) => {
    const { luxid, noded } = await rejoined(world);
    noded.running.push('web', 'alien');
    const running = world.gntHa('readmit', 'h3');
    await until(() => luxid.jobs.length > 0, 'the job', 60_000);
    for (const job of luxid.jobs) job.status = 'success';
    const run = await running;
    assertExit(run, 0);
    assert.match(run.stdout, /h3\.lab\.test is online again/);
    assert.match(run.stderr, /also runs alien, which Ganeti does not know/);
    const [change] = luxid.jobs[0]?.ops ?? [];
    assert.deepEqual([change?.offline, change?.node_name, change?.force], [false, H3, false]);
    assert.ok(noded.functions.every((name) => !/(^|_)(write|start|stop|demote)(_|$)/.test(name)));
  });

  inWorld('prints how to remove the volumes of instances that have moved away', {}, async (world) => {
    const { noded } = await rejoined(world);
    world.put('/var/lib/ganeti/config.data', JSON.stringify(MOVED_AWAY));
    noded.volumes.push('vg/db.disk0_data', 'vg/db.disk0_meta', 'vg/web.disk0', 'vg/root');
    const run = await world.gntHa('readmit', '--dry-run', H3);
    assertExit(run, 0);
    assert.match(
      run.stderr,
      /moved away: db\. .*run:\n {2}ssh h3\.lab\.test lvremove -f vg\/db\.disk0_data vg\/db\.disk0_meta\n/s,
    );
    assert.ok(noded.functions.every((name) => !name.includes('remove')));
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
      'noded on the node rejects the certificate of this master',
      (_, world) =>
        world.put('/var/lib/ganeti/client.pem', readFileSync(join(CERTIFICATES, 'stranger.pem')), 0o440),
      /noded .*did not answer.*gnt-node add --readd/s,
    ],
    [
      'the node is about to be fenced',
      (_, world) => world.pacemaker({ fencings: [{ target: 'h3', status: 'pending' }] }),
      /about to be fenced/,
    ],
  ];
  for (const [title, make, reported] of REFUSED) {
    inWorld(`refuses if ${title}`, {}, async (world) => {
      const made = await rejoined(world);
      await make(made, world);
      const run = await world.gntHa('readmit', H3);
      assert.equal(run.code, 1, run.stdout);
      assert.match(run.stderr, reported);
      assert.deepEqual(made.luxid.jobs, []);
    });
  }

  inWorld('needs one known node name, and works only on the master', {}, async (world) => {
    await rejoined(world);
    assertExit(await world.gntHa('readmit'), 2);
    for (const name of ['', 'h', 'h9', 'h3.la']) {
      const run = await world.gntHa('readmit', name);
      assert.deepEqual([run.code, /is unknown or ambiguous/.test(run.stderr)], [2, true], name);
    }
    world.put('/answers/luxid-master', 'h2.lab.test\n');
    const elsewhere = await world.gntHa('readmit', H3);
    assertExit(elsewhere, 1);
    assert.match(elsewhere.stderr, /luxid names h2\.lab\.test as master/);
  });
});

describe('the second monitor in an unchanged cluster', () => {
  onMaster(
    'starts no process, also with the tag on-return:readmit',
    { tags: ['ocf:node-offline:on-return:readmit'] },
    async (world) => {
      world.put('/var/lib/pacemaker/cib/cib.xml', '<cib><configuration><nodes/></configuration></cib>');
      for (const node of world.nodes.slice(1)) await world.noded(node);
      await settleMaster(world);
      await monitor(world);
      const callsBefore = world.calls().length;
      assertExit(await monitor(world), 0);
      assert.equal(world.calls().length, callsBefore);
    },
  );
});
