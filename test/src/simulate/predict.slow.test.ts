import assert from 'node:assert/strict';
import { describe } from 'node:test';
import * as v from 'valibot';
import { inWorld } from '../../agents/in-world.ts';
import type { LuxidServer } from '../../agents/luxid-server.ts';
import {
  endingAt,
  fence,
  gone,
  monitor,
  setOverrides,
  watchingMaster,
} from '../../agents/watching-master.ts';
import type { World } from '../../agents/world.ts';

const PREDICTION = v.object({
  assumed: v.array(v.string()),
  steps: v.array(
    v.object({
      afterMs: v.number(),
      host: v.optional(v.string()),
      what: v.string(),
      command: v.optional(v.string()),
    }),
  ),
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

/** With seven nodes the cluster keeps quorum when three are down. */
const LIMIT_OF_ONE = { size: 7, tags: ['ocf:node-offline:max:1'] };

inWorld('the prediction for two nodes prints commands, and runs none', { size: 5 }, async (world) => {
  const { steps, end } = await failing(world, 'h1', '--fail', 'h5');
  // Pacemaker may choose any candidate that is online. The chosen node must be the one that runs the failover.
  assert.ok(['h2.lab.test', 'h3.lab.test', 'h4.lab.test'].includes(end.master), end.master);
  const takers = steps.filter(({ command }) => command === 'gnt-cluster master-failover');
  assert.deepEqual(
    takers.map(({ host }) => host),
    [end.master],
  );
  assert.deepEqual(end.offline, ['h1.lab.test', 'h5.lab.test']);
  const text = await world.gntHa('simulate', '--fail', 'h1', 'h5');
  assert.match(text.stdout, /\$ gnt-cluster master-failover\n/);
  assert.match(text.stdout, /\$ gnt-node modify --offline=yes h5\.lab\.test\n/);
  assert.match(text.stdout, /\$ stonith_admin --(?:fence|reboot) h5\n/, "Pacemaker's own name");
  assert.doesNotMatch(text.stdout, /\w=\S+ h5\.lab\.test was|autoPromote/, 'in words, not in fields');
  const asking = ['crm_mon --one-shot', 'cibadmin --query'];
  const changing = world.calls().map(({ program, args }) => `${program} ${args[0]}`);
  assert.deepEqual(
    changing.filter((call) => !asking.includes(call)),
    [],
  );
});

inWorld('a prediction sends only queries to luxid', {}, async (world) => {
  const luxid = await world.luxid();
  assert.deepEqual((await failing(world, 'h3')).end.offline, ['h3.lab.test']);
  assert.deepEqual([...new Set(luxid.methods)].sort(), ['Query', 'QueryClusterInfo', 'QueryConfigValues']);
});

describe('gnt-ha simulate --fail takes into account', { concurrency: 2 }, () => {
  inWorld('a lost node that is not yet fenced', { size: 5 }, async (world) => {
    world.pacemaker({
      nodes: [
        { name: 'h5', online: false, unclean: true },
        { name: 'h4', standby: true },
      ],
    });
    const run = await world.gntHa('simulate', '--fail', 'h3');
    assert.equal(run.code, 0, run.stderr);
    assert.match(run.stdout, /offline: h3\.lab\.test, h5\.lab\.test\.\n$/);
  });

  inWorld('that a release has expired', { tags: ['ocf:node-offline:max:0'], size: 5 }, async (world) => {
    await watchingMaster(world);
    fence(world, 'h5');
    assert.match((await monitor(world)).reported, /^GNH304 h5 was fenced /);
    setOverrides(world, { 'ganeti-ha-release-h5.lab.test': endingAt(Date.now() - 1_000) });
    assert.deepEqual((await failing(world, 'h3')).end.offline, []);
  });

  inWorld(
    'when a node was marked offline, for the offline limit on the next master',
    LIMIT_OF_ONE,
    async (world) => {
      const luxid = await world.luxid();
      Object.assign(nodeOf(luxid, 'h4'), { offline: true, mtime: Date.now() / 1000 - 60 });
      world.put('/var/lib/ganeti/ssconf_offline_nodes', 'h4.lab.test\n');
      const blockedOne = await failing(world, 'h1');
      assert.deepEqual(blockedOne.end.offline, ['h4.lab.test']);
      assert.notEqual(matching(blockedOne, /^h1\.lab\.test is blocked: /).length, 0);
      nodeOf(luxid, 'h4').mtime = Date.now() / 1000 - 3_600;
      assert.deepEqual((await failing(world, 'h1')).end.offline, ['h1.lab.test', 'h4.lab.test']);
    },
  );

  inWorld('an unreadable pause', { size: 5 }, async (world) => {
    await world.luxid();
    setOverrides(world, { 'ganeti-ha-pause-x': 'do not touch' });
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
});
