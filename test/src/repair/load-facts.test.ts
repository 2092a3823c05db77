// The facts for a repair plan, as they are loaded from a simulated cluster with Pacemaker.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { observeCluster } from '../../../src/cluster/observe.ts';
import { SETTINGS } from '../../../src/cluster/rules/settings.ts';
import { LOCAL_FENCING_HISTORY_FILE } from '../../../src/env/paths.ts';
import { type LuxiCall, withLuxi } from '../../../src/ganeti/luxi.ts';
import { offlineNode } from '../../../src/ganeti/opcodes.ts';
import { readSsconf } from '../../../src/ganeti/ssconf.ts';
import { CIB_FILE } from '../../../src/pacemaker/cib.ts';
import type { RepairPassOptions } from '../../../src/repair/facts.ts';
import {
  checkRepairPreconditions,
  findSharedStorageDeclaration,
  loadRepairInputs,
  type RepairInputs,
} from '../../../src/repair/load.ts';
import { PREFER_AVAILABILITY_TAG } from '../../../src/repair/tags.ts';
import { type IdleCluster, idleCluster } from '../idle-cluster.ts';
import { P } from './small-cluster.ts';

type Description = Parameters<typeof idleCluster>[0];

const WEB = { name: 'web', template: 'rbd', primary: 'h3' } as const;
const DB = { name: 'db', template: 'drbd', primary: 'h2', secondary: 'h3' } as const;
const OFFLINE_H3 = offlineNode(
  'h3',
  { autoPromote: false },
  { source: 'ocf:ganeti:ganeti-node', text: 'fenced', nowMs: 1 },
);
const TIMEOUTS = { connectMs: 1_000, requestMs: 30_000 };

/** Returns a cluster ten seconds after these commands. h1 has seen all nodes as members before. */
async function after(commands: readonly string[], description: Description = {}): Promise<IdleCluster> {
  const cluster = await idleCluster({ domain: '', instances: [WEB], ...description });
  const ganetiNodes = cluster.world.hosts.map(({ name }) => name);
  await cluster.on('h1', (env) =>
    observeCluster(env, { ganetiNodes, notifiedFenced: [], simulatedUnproven: false, remember: true }),
  );
  cluster.command(...commands);
  await cluster.pass(10);
  return cluster;
}

function withoutPacemaker(cluster: IdleCluster): IdleCluster {
  cluster.host('h1').disk.remove(CIB_FILE);
  return cluster;
}

async function load(cluster: IdleCluster, options: Partial<RepairPassOptions> = {}): Promise<RepairInputs> {
  const result = await cluster.on('h1', (env) => {
    const request = { env, trigger: 'repair', ...options };
    const ssconf = readSsconf(env.files).value ?? assert.fail('no ssconf');
    return withLuxi(env, TIMEOUTS, (call) =>
      loadRepairInputs(call, request, ssconf, checkRepairPreconditions(ssconf, request), false),
    );
  });
  return result.kind === 'ok' ? result.value : assert.fail(result.message);
}

async function submit(cluster: IdleCluster, op: object): Promise<number> {
  const send = (call: LuxiCall) => call('SubmitJob', [[op]]);
  const result = await cluster.on('h1', (env) => withLuxi(env, TIMEOUTS, send));
  return result.kind === 'ok' ? Number(result.value) : assert.fail(result.message);
}

const h3Of = ({ facts }: RepairInputs) => facts.nodes.get('h3') ?? assert.fail('no h3');
const conditionsOf = ({ facts }: RepairInputs) => facts.permissionContext.conditions.map(({ kind }) => kind);

describe('the facts of a healthy cluster', () => {
  it('describe each instance and each node', async () => {
    const loaded = await load(await after([], { instances: [DB, WEB], drained: ['h2'], iallocator: 'mine' }));
    const { instances, nodes, groups, iallocator, permissionContext } = loaded.facts;
    assert.deepEqual(
      instances.map((each) => [each.template, each.secondary, each.observed.state.kind, each.writtenTags]),
      [
        ['drbd', 'h3', 'running', undefined],
        ['rbd', undefined, 'running', undefined],
      ],
    );
    assert.deepEqual(
      [...nodes.values()].map((node) => [node.state, node.instances, node.isSilent, node.noStart]),
      [
        ['online', 0, false, undefined],
        ['drained', 1, false, undefined],
        ['online', 1, false, undefined],
      ],
    );
    assert.equal(groups.get(h3Of(loaded).group)?.name, 'default');
    assert.deepEqual([iallocator, permissionContext.fenced, conditionsOf(loaded)], ['mine', [], []]);
    assert.deepEqual(loaded.living, ['h1', 'h2', 'h3']);
  });

  it('make only the daemon wait for a dead node to return', async () => {
    const cluster = await after([], { tags: ['ocf:repair:mirror-wait:90'] });
    const waitsOf = ({ facts }: RepairInputs) => [
      facts.permissionContext.purpose,
      facts.reinstallDelayMs,
      facts.mirrorWaitMs,
    ];
    assert.deepEqual(waitsOf(await load(cluster, { isUnattended: true })), ['automatic', 60_000, 90_000]);
    assert.deepEqual(waitsOf(await load(cluster)), ['person', 0, 0]);
  });

  it('forbid starts until a pause of the watcher has ended', async () => {
    const cluster = await after(['pause-watcher 30s']);
    assert.equal(h3Of(await load(cluster)).noStart?.kind, 'watcher-paused');
    await cluster.pass(30);
    assert.equal(h3Of(await load(cluster)).noStart, undefined);
  });

  it('name the objects whose tags a job is changing', async () => {
    const { tagging } = await load(await after(['jobs stuck', 'tag-group default red']));
    assert.deepEqual([...tagging], ['nodegroup default']);
  });

  it('show the deferred tags of a job as if they were written', async () => {
    const cluster = await after(['jobs stuck']);
    const tag = `${P}pending:failover:a:10:`;
    await submit(cluster, {
      OP_ID: 'OP_INSTANCE_STARTUP',
      instance_name: 'web',
      reason: [['gnt-ha:repair:a', `set-later:${tag}`, 1]],
    });
    const [web] = (await load(cluster)).facts.instances;
    assert.deepEqual([web?.tags, web?.writtenTags], [[tag], []]);
  });
});

describe('the situation of a repair pass', () => {
  it('shows a lost quorum', async () => {
    assert.deepEqual(conditionsOf(await load(await after(['kill-cluster h2 h3']))), [
      'no-quorum',
      'minority',
    ]);
  });

  it('shows that another node has become the master, with or without Pacemaker', async () => {
    const cluster = await after(['stop-daemon h1 noded', 'master-failover h2 no-voting']);
    await cluster.pass(60);
    const check = () =>
      cluster.on('h1', async (env) => {
        const ssconf = readSsconf(env.files).value ?? assert.fail('no ssconf');
        const { permissionContext } = await checkRepairPreconditions(ssconf, { env, trigger: 'repair' });
        return permissionContext.conditions.map(({ kind }) => kind);
      });
    assert.deepEqual(await check(), ['newer-master']);
    withoutPacemaker(cluster);
    assert.deepEqual(await check(), ['newer-master']);
  });

  it('is assessed without waiting for a dead candidate', async () => {
    const cluster = await after(['power-off h3']);
    const asked = new Set<string>();
    await cluster.on('h1', (env) => {
      const askUdp: typeof env.net.askUdp = (question) => {
        for (const { address } of question.to) asked.add(address);
        return env.net.askUdp(question);
      };
      const ssconf = readSsconf(env.files).value ?? assert.fail('no ssconf');
      return checkRepairPreconditions(ssconf, {
        env: { ...env, net: { ...env.net, askUdp } },
        trigger: 'repair',
      });
    });
    assert.deepEqual(
      ['h2', 'h3'].map((name) => asked.has(cluster.host(name).address)),
      [true, false],
    );
  });
});

describe('an offline node', () => {
  const offline = ['h3'];

  it('is dead if it was fenced', async () => {
    const loaded = await load(await after(['power-off h3'], { offline }));
    assert.deepEqual(
      [h3Of(loaded).state, h3Of(loaded).isSilent, loaded.facts.permissionContext.fenced],
      ['dead', false, ['h3']],
    );
  });

  it('is not dead if it answers after its fencing, also if it holds only a mirror', async () => {
    for (const instance of [WEB, DB]) {
      const cluster = await after(['fencing-lies h3', 'kill-cluster h3'], { offline, instances: [instance] });
      assert.equal(h3Of(await load(cluster)).state, 'offline-running');
    }
  });

  it('is not dead without a proof, however silent it is', async () => {
    for (const commands of [['fencing-fails h3', 'cut h3'], ['shutdown h3']]) {
      const loaded = await load(await after(commands, { offline }));
      assert.deepEqual(
        [h3Of(loaded).state, h3Of(loaded).isSilent, loaded.facts.permissionContext.fenced],
        ['unknown', false, []],
      );
    }
  });

  it('is dead after an old fencing only if our agent has marked it offline', async () => {
    const byAgent = await after(['power-off h3']);
    await submit(byAgent, OFFLINE_H3);
    await byAgent.pass(120);
    const byHand = await after(['power-off h3'], { offline });
    for (const cluster of [byAgent, byHand]) cluster.host('h1').disk.remove(LOCAL_FENCING_HISTORY_FILE);

    assert.equal(h3Of(await load(byAgent)).state, 'dead');
    assert.equal(h3Of(await load(byHand)).state, 'unknown');
  });

  it('is dead without Pacemaker if it is silent, but does not count as fenced', async () => {
    const loaded = await load(withoutPacemaker(await after(['power-off h3'], { offline })));
    assert.deepEqual(
      [h3Of(loaded).state, loaded.facts.permissionContext.fenced, loaded.living],
      ['dead', [], ['h1', 'h2']],
    );
    assert.equal(loaded.facts.nodes.get('h2')?.noStart, undefined);
  });

  it('is not taken for silent if its address is not known', async () => {
    const cluster = withoutPacemaker(await after([], { offline }));
    const { disk } = cluster.host('h1');
    for (const file of [
      '/var/lib/ganeti/ssconf_node_primary_ips',
      '/var/lib/ganeti/ssconf_node_secondary_ips',
    ]) {
      disk.put(file, (disk.read(file).value ?? '').replace(/^h3.*\n?/m, ''));
    }
    assert.equal(h3Of(await load(cluster)).state, 'unknown');
  });

  it('is not asked if it has no instances', async () => {
    const cluster = withoutPacemaker(await after([], { offline, instances: [] }));
    assert.equal(h3Of(await load(cluster)).state, 'unknown');
  });
});

describe('a node that Ganeti lists as online', () => {
  it('gets no starts and no queries after it was shut down', async () => {
    const loaded = await load(await after(['shutdown h3']));
    assert.deepEqual(
      [h3Of(loaded).isSilent, h3Of(loaded).noStart?.kind, loaded.living],
      [true, 'not-member', ['h1', 'h2']],
    );
  });

  it('gets no queries while ssconf does not list it yet', async () => {
    const cluster = await after([], { candidates: ['h1', 'h2'], candidate_pool_size: 2 });
    cluster.host('h1').disk.put('/var/lib/ganeti/ssconf_node_list', 'h1\nh2\n');
    assert.deepEqual((await load(cluster)).living, ['h1', 'h2']);
  });

  it('is not silent while it is a member, even if its noded is stopped', async () => {
    assert.equal(h3Of(await load(await after(['stop-daemon h3 noded']))).isSilent, false);
  });

  for (const [jobs, state] of [
    ['stuck', 'dead'],
    ['failing', 'unknown'],
    ['normal', 'dead'],
  ]) {
    it(`is ${state} after its fencing and a ${jobs} offline job`, async () => {
      const cluster = await after(['power-off h3', `jobs ${jobs}`]);
      const job = await submit(cluster, OFFLINE_H3);
      await cluster.pass(120);
      const node = h3Of(await load(cluster, { offlineJobs: new Map([['h3', job]]) }));
      assert.deepEqual([node.state, node.offlineBy], [state, jobs === 'stuck' ? job : undefined]);
    });
  }

  it('is unknown after its fencing if the ID of its offline job belongs to a job for another node', async () => {
    const cluster = await after(['power-off h3', 'jobs stuck']);
    const job = await submit(cluster, { ...OFFLINE_H3, node_name: 'h2' });
    await cluster.pass(120);
    assert.equal(h3Of(await load(cluster, { offlineJobs: new Map([['h3', job]]) })).state, 'unknown');
  });
});

describe('an outdated copy', () => {
  const tags = [PREFER_AVAILABILITY_TAG];
  const mayUse = async (description: Description, options: Partial<RepairPassOptions> = {}) => {
    const { facts } = await load(await after([], { instances: [DB], ...description }), options);
    return facts.instances.map(({ mayUseOldCopy }) => mayUseOldCopy);
  };

  it('is accepted only for the instance with the tag', async () => {
    assert.deepEqual(await mayUse({ instances: [DB, { ...DB, name: 'db2', tags }] }), [false, true]);
  });

  it("is accepted by a tag on the cluster or the group, or in the administrator's dry run", async () => {
    assert.deepEqual(await mayUse({ tags }), [true]);
    assert.deepEqual(await mayUse({ group_tags: tags }), [true]);
    assert.deepEqual(await mayUse({}, { assumesConsent: true }), [true]);
  });
});

describe('storage that may be local', () => {
  it('needs a declaration for its provider, or for its template if the provider is not known', async () => {
    const instances = (['blockdev', 'ext', 'rbd'] as const).map((template) => ({
      ...WEB,
      name: template,
      template,
    }));
    const tags = [`${SETTINGS['repairs.storage'].tag}blockdev:local`];
    const { facts, instancesSnapshot: snapshot } = await load(await after([], { instances, tags }));
    assert.deepEqual(
      facts.instances.map((each) => each.isDeclaredLocal ?? each.undeclared),
      [undefined, 'pool', undefined],
    );

    const sharing = snapshot.cluster.instances.map((each) =>
      findSharedStorageDeclaration({ ...snapshot, access: undefined }, each),
    );
    assert.deepEqual(sharing, [{ isDeclaredLocal: true }, { undeclared: 'ext' }, {}]);
  });
});
