import assert from 'node:assert/strict';
import { describe } from 'node:test';
import * as v from 'valibot';
import { inWorld } from '../../agents/in-world.ts';
import type { LuxidServer } from '../../agents/luxid-server.ts';
import { fence, gone, watchingMaster } from '../../agents/watching-master.ts';
import type { World } from '../../agents/world.ts';

const PREDICTION = v.object({
  assumed: v.array(v.string()),
  steps: v.array(v.object({ afterMs: v.number(), host: v.optional(v.string()), what: v.string() })),
  end: v.object({ master: v.string(), offline: v.array(v.string()), drained: v.array(v.string()) }),
});

type Prediction = v.InferOutput<typeof PREDICTION>;

async function failing(world: World, ...nodes: readonly string[]): Promise<Prediction> {
  const run = await world.gntHa('simulate', '--fail', ...nodes, '-o', 'json');
  assert.equal(run.code, 0, run.stderr);
  return v.parse(PREDICTION, JSON.parse(run.stdout));
}

/** Returns the assumptions of a prediction, one on each line. */
async function assumptions(world: World, node = 'h3'): Promise<string> {
  return (await failing(world, node)).assumed.join('\n');
}

function matching({ steps }: Prediction, pattern: RegExp): readonly string[] {
  return steps.flatMap(({ what }) => (pattern.test(what) ? [what] : []));
}

function nodeOf(luxid: LuxidServer, name: string) {
  const node = luxid.nodes.find((one) => one.name === `${name}.lab.test`);
  assert.ok(node);
  return node;
}

/** Writes a pause or a lifted offline limit that ends in `forMs` milliseconds. Returns the time of its end. */
function override(world: World, name: string, forMs: number, who = 'root@h2', why = ''): string {
  const ends = new Date(Date.now() + forMs).toISOString();
  const value = `${ends} ${new Date().toISOString()} ${who} ${why}`.trim();
  const pair = `<nvpair id="ganeti-ha-${name}" name="ganeti-ha-${name}" value="${value}"/>`;
  world.put(
    '/answers/cibadmin',
    `<crm_config><cluster_property_set id="ganeti-ha-orders">${pair}</cluster_property_set></crm_config>`,
  );
  return ends;
}

/** Marks these nodes offline, as if a job had done it a minute ago. */
function offline(world: World, luxid: LuxidServer, ...names: readonly string[]): void {
  for (const name of names) {
    nodeOf(luxid, name).offline = true;
    nodeOf(luxid, name).mtime = Date.now() / 1000 - 60;
  }
  world.put('/var/lib/ganeti/ssconf_offline_nodes', names.map((name) => `${name}.lab.test\n`).join(''));
  for (const job of luxid.jobs) job.status = 'success';
}

/**
 * h4 was fenced and marked offline. Then h5 was fenced, but the offline limit blocks it. The real monitor made both
 * decisions.
 */
async function oneMarkedOneBlocked(world: World): Promise<LuxidServer> {
  const luxid = await watchingMaster(world);
  fence(world, 'h4');
  await world.run('ganeti-node', 'monitor');
  offline(world, luxid, 'h4');
  fence(world, 'h4', 'h5');
  const run = await world.run('ganeti-node', 'monitor');
  assert.match(run.reported, /^GNH304 h5 was fenced .* but no more than 1 may be marked offline/);
  return luxid;
}

/** Writes a CIB with these parameters of ganeti-node and these cluster properties. */
function configured(
  world: World,
  parameters: Readonly<Record<string, string>>,
  properties: Readonly<Record<string, string>>,
): void {
  const pairs = (values: Readonly<Record<string, string>>): string =>
    Object.entries(values)
      .map(([name, value]) => `<nvpair id="id-${name}" name="${name}" value="${value}"/>`)
      .join('');
  world.put(
    '/var/lib/pacemaker/cib/cib.xml',
    `<cib><configuration>
      <crm_config><cluster_property_set id="o">${pairs(properties)}</cluster_property_set></crm_config>
      <nodes/>
      <resources><clone id="c"><meta_attributes id="m">${pairs({ notify: 'true' })}</meta_attributes>
        <primitive id="n" class="ocf" provider="ganeti" type="ganeti-node">
          <instance_attributes id="i">${pairs(parameters)}</instance_attributes>
        </primitive></clone></resources>
    </configuration></cib>`,
  );
}

/** Writes a corosync.conf with this number of nodes, and with these lines in its sections `totem` and `quorum`. */
function corosync(world: World, nodes: number, totem = '', quorum = ''): void {
  world.put(
    '/etc/corosync/corosync.conf',
    `totem {\n  version: 2\n${totem}}\nquorum {\n  provider: corosync_votequorum\n${quorum}}\nnodelist {\n${'  node {\n    nodeid: 1\n  }\n'.repeat(nodes)}}\n`,
  );
}

function noticedAfterMs({ steps }: Prediction): number | undefined {
  return steps.find(({ what }) => /^membership is now: /.test(what))?.afterMs;
}

/** With seven nodes the cluster keeps quorum when three are down. */
const LIMIT_OF_ONE = { size: 7, tags: ['ocf:node-offline:max:1'] };
const UNDER_A_MINUTE_MS = 55_000;

describe('gnt-ha simulate --fail takes into account', { concurrency: 2 }, () => {
  inWorld(
    'a drained node: it stays drained and does not become a master candidate',
    { size: 5 },
    async (world) => {
      const luxid = await world.luxid();
      nodeOf(luxid, 'h4').drained = true;
      nodeOf(luxid, 'h5').candidate = false;
      const predicted = await failing(world, 'h2');
      assert.deepEqual(predicted.end.drained, ['h4.lab.test']);
      assert.deepEqual(matching(predicted, /becomes a master candidate/), [
        'h5.lab.test becomes a master candidate',
      ]);
      assert.doesNotMatch(predicted.assumed.join('\n'), /drained/);
      const text = await world.gntHa('simulate', '--fail', 'h2');
      assert.match(text.stdout, /offline: h2\.lab\.test; drained: h4\.lab\.test\.\n$/);
      assert.deepEqual(luxid.jobs, []);
      assert.deepEqual([...new Set(luxid.methods)].sort(), [
        'Query',
        'QueryClusterInfo',
        'QueryConfigValues',
      ]);
    },
  );

  inWorld('a node that cannot become a master candidate', { size: 5 }, async (world) => {
    const luxid = await world.luxid();
    nodeOf(luxid, 'h4').candidate = false;
    nodeOf(luxid, 'h5').candidate = false;
    nodeOf(luxid, 'h5').capable = false;
    const predicted = await failing(world, 'h2');
    assert.deepEqual(matching(predicted, /becomes a master candidate/), [
      'h4.lab.test becomes a master candidate',
    ]);
  });

  inWorld('a drained job queue: no node can be marked offline', { size: 5 }, async (world) => {
    const luxid = await world.luxid();
    luxid.drained = true;
    const { end } = await failing(world, 'h3');
    assert.deepEqual(end.offline, []);
  });

  inWorld('a waiting job that marks a node offline', LIMIT_OF_ONE, async (world) => {
    const luxid = await watchingMaster(world);
    fence(world, 'h4');
    await world.run('ganeti-node', 'monitor');
    assert.equal(luxid.jobs[0]?.status, 'queued');
    const { end, assumed, steps } = await failing(world, 'h3');
    assert.deepEqual(end.offline, ['h4.lab.test']);
    assert.match(assumed.join('\n'), /Ganeti's unfinished jobs \(1\) have ended/);
    assert.ok(steps.some(({ what }) => /^h3\.lab\.test is blocked: /.test(what)));
  });

  inWorld('a fenced node that is not yet marked offline', { size: 5 }, async (world) => {
    await watchingMaster(world);
    fence(world, 'h5');
    const { end } = await failing(world, 'h3');
    assert.deepEqual(end.offline, ['h3.lab.test', 'h5.lab.test']);
  });

  inWorld(
    'a node that the offline limit blocks, and an active release for it',
    LIMIT_OF_ONE,
    async (world) => {
      await oneMarkedOneBlocked(world);
      assert.deepEqual((await failing(world, 'h3')).end.offline, ['h4.lab.test']);
      override(world, 'release-h5.lab.test', 500_000);
      const predicted = await failing(world, 'h3');
      assert.deepEqual(predicted.end.offline, ['h4.lab.test', 'h5.lab.test']);
      assert.equal(matching(predicted, /^h5\.lab\.test is marked offline: /).length, 1);
      assert.notEqual(matching(predicted, /^h3\.lab\.test is blocked: /).length, 0);
    },
  );

  inWorld('an active release, also if the master fails', LIMIT_OF_ONE, async (world) => {
    await oneMarkedOneBlocked(world);
    override(world, 'release-h5.lab.test', 500_000);
    const { end, steps } = await failing(world, 'h1');
    assert.deepEqual(end.offline, ['h4.lab.test', 'h5.lab.test']);
    const [marked] = steps.filter(({ what }) => /^h5\.lab\.test is marked offline: /.test(what));
    assert.equal(marked?.host, end.master);
  });

  inWorld('that a release has expired', LIMIT_OF_ONE, async (world) => {
    await oneMarkedOneBlocked(world);
    override(world, 'release-h5.lab.test', -1_000);
    assert.deepEqual((await failing(world, 'h3')).end.offline, ['h4.lab.test']);
  });

  inWorld(
    'when a node was marked offline, for the offline limit on the next master',
    LIMIT_OF_ONE,
    async (world) => {
      const luxid = await world.luxid();
      offline(world, luxid, 'h4');
      const blockedOne = await failing(world, 'h1');
      assert.deepEqual(blockedOne.end.offline, ['h4.lab.test']);
      assert.notEqual(matching(blockedOne, /^h1\.lab\.test is blocked: /).length, 0);
      nodeOf(luxid, 'h4').mtime = Date.now() / 1000 - 3_600;
      assert.deepEqual((await failing(world, 'h1')).end.offline, ['h1.lab.test', 'h4.lab.test']);
    },
  );

  inWorld('a pause, until it ends', { size: 5 }, async (world) => {
    await world.luxid();
    const ends = override(world, 'pause-1a2b3c', 3_600_000, 'root@h2', 'switch &amp; caf%C3%A9')
      .slice(0, 16)
      .replace('T', ' ');
    const paused = await failing(world, 'h3');
    assert.deepEqual(paused.end.offline, []);
    const [blockedOne = ''] = matching(paused, /^h3\.lab\.test is blocked: /);
    assert.ok(
      blockedOne.includes(`but paused: 1a2b3c by root@h2 until ${ends} UTC: switch & café`),
      blockedOne,
    );
    const [, since = ''] = /known since (\S+)\)/.exec(blockedOne) ?? [];
    assert.ok(Math.abs(Date.parse(since) - Date.now()) < 60_000, `${since} is a simulated time`);
    override(world, 'pause-1a2b3c', 60_000);
    const { end, steps } = await failing(world, 'h3');
    assert.deepEqual(end.offline, ['h3.lab.test']);
    const [marked] = steps.filter(({ what }) => /is marked offline: /.test(what));
    assert.ok((marked?.afterMs ?? 0) > UNDER_A_MINUTE_MS - 5_000, JSON.stringify(marked));
    assert.ok((marked?.afterMs ?? 0) < 2 * UNDER_A_MINUTE_MS, JSON.stringify(marked));
  });

  inWorld('an unreadable pause, and the pause file of upstream', { size: 5 }, async (world) => {
    await world.luxid();
    world.put('/var/lib/ganeti/ha_node_role_config', '');
    assert.deepEqual((await failing(world, 'h3')).end.offline, []);
    world.remove('/var/lib/ganeti/ha_node_role_config');
    world.put(
      '/answers/cibadmin',
      '<crm_config><cluster_property_set id="ganeti-ha-orders"><nvpair id="p" name="ganeti-ha-pause-x" value="do not touch"/></cluster_property_set></crm_config>',
    );
    const { end, steps } = await failing(world, 'h3');
    assert.deepEqual(end.offline, []);
    assert.ok(steps.some(({ what }) => /an unreadable entry: do not touch/.test(what)));
  });

  inWorld('a node that is already down, although fencing reboots nodes', { size: 5 }, async (world) => {
    await watchingMaster(world);
    configured(world, {}, { 'stonith-action': 'reboot' });
    fence(world, 'h5');
    const { steps } = await failing(world, 'h3');
    const memberships = steps.flatMap(({ what }) => (/^membership is now: /.test(what) ? [what] : []));
    assert.match(memberships.at(-1) ?? '', /h3\.lab\.test/, 'the node that fails now rejoins');
    assert.doesNotMatch(memberships.join('\n'), /h5\.lab\.test/);
  });

  inWorld("corosync's token timeout, which delays the detection of a lost node", {}, async (world) => {
    corosync(world, 3);
    const before = noticedAfterMs(await failing(world, 'h3'));
    corosync(world, 3, '  token: 10000\n');
    const after = noticedAfterMs(await failing(world, 'h3'));
    assert.ok(before !== undefined && after !== undefined);
    // The token timeout is 7 s longer. The consensus timeout is 1.2 times the token timeout, so it is 8.4 s longer.
    assert.equal(Math.round(after - before), 15_400);
  });

  inWorld(
    "corosync's two_node option: without it, one of two nodes has no quorum",
    { size: 2 },
    async (world) => {
      await world.luxid();
      corosync(world, 2, '', '  two_node: 1\n');
      assert.deepEqual((await failing(world, 'h2')).end.offline, ['h2.lab.test']);
      corosync(world, 2);
      assert.deepEqual((await failing(world, 'h2')).end.offline, []);
    },
  );

  inWorld(
    'which nodes have an out-of-band program, so that Ganeti can power them off',
    { tags: ['ocf:node-offline:use-poweroff'] },
    async (world) => {
      const luxid = await world.luxid();
      const run = await world.gntHa('simulate', '--fail', 'h3');
      assert.match(run.stdout, /\$ gnt-node power off h3\.lab\.test\n/);
      assert.doesNotMatch(run.stdout, /its poweroff job failed/);
      assert.match(run.stdout, /Assumed: the out-of-band program works on each node\.\n/);
      nodeOf(luxid, 'h3').oob = false;
      assert.match(
        await assumptions(world, 'h2'),
        /works on each node, also on h3\.lab\.test, for which Ganeti has none/,
      );
      for (const node of luxid.nodes) node.oob = false;
      const without = await failing(world, 'h3');
      assert.equal(matching(without, /^h3\.lab\.test: its poweroff job failed: /).length, 1);
      assert.doesNotMatch(without.assumed.join('\n'), /out-of-band/);
    },
  );

  inWorld('the parameters of the resources, also with other directories of Ganeti', {}, async (world) => {
    configured(world, { data_dir: '/srv/ganeti', run_dir: '/srv/run', max_offline: '0' }, {});
    assert.deepEqual((await failing(world, 'h3')).end.offline, []);
  });
});

describe('gnt-ha simulate --fail prints its assumptions', { concurrency: 2 }, () => {
  inWorld('about drained nodes, if this host is not the master', { me: 2 }, async (world) => {
    const assumed = await assumptions(world);
    assert.match(
      assumed,
      /no node is drained .*: not known on this host \(only luxid on h1\.lab\.test knows it\)/,
    );
    assert.match(
      assumed,
      /no other host has marked or blocked a node recently.*only h1\.lab\.test knows this/,
    );
    assert.match(assumed, /there are no instances: repairs are not simulated/);
  });

  inWorld('about drained nodes, if luxid does not answer or names another master', {}, async (world) => {
    const luxid = await world.luxid();
    world.put('/answers/luxid-master', 'h2.lab.test\n');
    assert.match(
      await assumptions(world),
      /not known on this host \(luxid here names h2\.lab\.test as master, but ssconf names h1\.lab\.test\)/,
    );
    luxid.hung = true;
    assert.match(await assumptions(world), /no node is drained .* not known on this host/);
  });

  inWorld('about instances, and about earlier changes by ganeti-ha', {}, async (world) => {
    const luxid = await world.luxid();
    luxid.instances.push({ name: 'web1.lab.test', pnode: 'h3.lab.test' });
    nodeOf(luxid, 'h2').tags = ['ocf:node-offline:readmitted:1700000000'];
    const assumed = await assumptions(world);
    assert.match(assumed, /there are no instances \(of 1\): repairs are not simulated/);
    assert.match(assumed, /ganeti-ha has never changed h2\.lab\.test before/);
  });

  inWorld('about pauses and releases, if Pacemaker does not answer', {}, async (world) => {
    world.behave('cibadmin', 'exits-1');
    const assumed = await assumptions(world);
    assert.match(assumed, /no pause is active, and no node was released from the offline limit \(cibadmin: /);
  });

  inWorld('about a node that left in an unknown way', { size: 5 }, async (world) => {
    world.pacemaker({ nodes: gone('h5'), fencings: [{ target: 'h5' }] });
    const { assumed, end } = await failing(world, 'h3');
    assert.match(
      assumed.join('\n'),
      /h5\.lab\.test was shut down cleanly, although this is not known: the fencing history/,
    );
    assert.deepEqual(end.offline, ['h3.lab.test']);
  });

  inWorld('about corosync, if its configuration file is missing', { size: 5 }, async (world) => {
    const { assumed } = await failing(world, 'h3');
    assert.ok(
      assumed.includes(
        'corosync has its default token for 5 nodes (4950 ms), without two_node: /etc/corosync/corosync.conf is missing',
      ),
      assumed.join('\n'),
    );
  });

  inWorld('about settings of corosync that are not simulated', {}, async (world) => {
    corosync(world, 3, '  consensus: 9000\n', '  device {\n    model: net\n  }\n');
    assert.ok(
      (await failing(world, 'h3')).assumed.includes(
        'these settings of corosync have no effect: totem.consensus, quorum.device',
      ),
    );
  });

  inWorld(
    'about out-of-band programs, if this host is not the master',
    { me: 2, tags: ['ocf:node-offline:use-poweroff'] },
    async (world) => {
      const { assumed } = await failing(world, 'h3');
      assert.ok(assumed.includes('each node has an out-of-band program that works'), assumed.join('\n'));
    },
  );

  inWorld('about nothing but fencing, daemons and resources, if all facts are known', {}, async (world) => {
    await world.luxid();
    configured(world, {}, {});
    corosync(world, 3);
    assert.deepEqual((await failing(world, 'h3')).assumed, [
      'each fencing takes 5 s and succeeds',
      'all daemons, disks, clocks and networks are healthy',
      'no resource has failed, is disabled or has a location rule, and there is no simulation file',
    ]);
  });
});
