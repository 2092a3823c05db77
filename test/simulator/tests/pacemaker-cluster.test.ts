// Tests membership, quorum, fencing and the CIB of the simulated Pacemaker.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Env } from '../../../src/env/env.ts';
import {
  deleteAttributeOnNode,
  setAttributeOnNode,
  setLocalNodeAttribute,
} from '../../../src/pacemaker/changes/attributes.ts';
import { deleteProperties, setProperty } from '../../../src/pacemaker/changes/properties.ts';
import {
  findPacemakerMasters,
  queryGanetiHaProperties,
  queryResourcePlacement,
} from '../../../src/pacemaker/cib.ts';
import { parseClusterState, queryClusterState } from '../../../src/pacemaker/crm-mon.ts';
import { queryCorosyncMembers, queryQuorum, readCibFingerprint } from '../../../src/pacemaker/membership.ts';
import { type ScriptedCluster, scriptedCluster } from './scripted-cluster.ts';

async function masters(env: Env): Promise<readonly string[] | undefined> {
  const placement = await queryResourcePlacement(env, 5_000);
  return placement && findPacemakerMasters(placement);
}

async function fencings(cluster: ScriptedCluster, reader: string): Promise<readonly string[]> {
  const parsed = await parseClusterState(cluster.pacemaker.crmMon(reader) ?? '');
  if (parsed.kind !== 'ok') assert.fail(parsed.message);
  return parsed.value.fenceEvents.map(({ target, status, origin }) => `${target} ${status} ${origin}`);
}

describe('the simulated Pacemaker', () => {
  it('reports where the master role runs, for both forms of the resource', async () => {
    for (const masterForm of ['primitive', 'promotable'] as const) {
      const cluster = await scriptedCluster(3, { masterForm });
      cluster.pacemaker.setAttribute('h2', 'master-ganeti-master', '100');
      await cluster.run(5_000);
      const holders = cluster.pacemaker.masterOn();
      assert.equal(holders.length, 1);
      assert.deepEqual(await cluster.on('h3', masters), holders);
      cluster.pacemaker.disable('ganeti-master');
      await cluster.run(5_000);
      assert.deepEqual(await cluster.on('h3', masters), []);
    }
  });

  it('changes the CIB on disk when the configuration changes, but not when a node fails', async () => {
    const { on, run, world, host, pacemaker } = await scriptedCluster(3);
    const identity = () => on('h1', async (env) => readCibFingerprint(env));
    const before = await identity();
    world.powerOff(host('h3'));
    await run(15_000);
    assert.equal(await identity(), before);
    pacemaker.setStandby('h2', true);
    await run(1_000);
    assert.notEqual(await identity(), before);
  });

  it('reports that there is no quorum, and does not answer when it is stopped', async () => {
    const cluster = await scriptedCluster(3);
    cluster.world.cut([cluster.host('h3')]);
    await cluster.run(9_000);
    cluster.pacemaker.stop('h2');
    await cluster.run(5_000);
    const asked = await cluster.on('h2', async (env) => [
      (await queryClusterState(env, 5_000)).kind,
      (await queryCorosyncMembers(env, 5_000)).kind,
      (await queryQuorum(env, 5_000)).kind,
      (await setLocalNodeAttribute(env, 'ganeti-x', '1')).kind,
    ]);
    assert.deepEqual(asked, ['unavailable', 'failed', 'unavailable', 'failed']);
    assert.deepEqual(await cluster.on('h1', (env) => queryQuorum(env, 5_000)), {
      kind: 'ok',
      value: false,
    });
  });

  it('keeps transient attributes until their node fails', async () => {
    const cluster = await scriptedCluster(3);
    await cluster.on('h2', (env) => setLocalNodeAttribute(env, 'ganeti-own', 'a<b'));
    await cluster.on('h2', (env) => setAttributeOnNode(env, 'h3', 'ganeti-other', 'x'));
    const attributes = async (name: string): Promise<unknown> => {
      const parsed = await parseClusterState(cluster.pacemaker.crmMon('h1') ?? '');
      return parsed.kind === 'ok' && parsed.value.nodes.find((node) => node.name === name)?.attributes;
    };
    assert.deepEqual(await attributes('h2'), { 'ganeti-own': 'a<b' });
    assert.deepEqual(await attributes('h3'), { 'ganeti-other': 'x' });
    await cluster.on('h1', (env) => deleteAttributeOnNode(env, 'h3', 'ganeti-other'));
    assert.deepEqual(await attributes('h3'), {});
    cluster.world.powerOff(cluster.host('h2'));
    await cluster.run(15_000);
    cluster.world.powerOn(cluster.host('h2'));
    await cluster.run(15_000);
    assert.deepEqual(await attributes('h2'), {});
  });
});

describe('the simulated CIB', () => {
  const NAME = 'ganeti-ha-pause';

  it('differs on both sides of a partition, and the newer version wins when they merge', async () => {
    const cluster = await scriptedCluster(3);
    const read = async (name: string): Promise<unknown> => {
      const answer = await cluster.on(name, (env) => queryGanetiHaProperties(env, 5_000));
      return answer.kind === 'ok' ? answer.value : answer;
    };
    assert.deepEqual(await cluster.on('h2', (env) => setProperty(env, NAME, 'a "quoted" word', 5_000)), {
      kind: 'done',
    });
    assert.deepEqual(await read('h3'), { [NAME]: 'a "quoted" word' });
    cluster.pacemaker.setStonithEnabled(false);
    cluster.world.cut([cluster.host('h3')]);
    await cluster.run(15_000);
    await cluster.on('h1', (env) => deleteProperties(env, [NAME], 5_000));
    assert.deepEqual(await read('h2'), {});
    assert.deepEqual(await read('h3'), { [NAME]: 'a "quoted" word' });
    cluster.world.heal([cluster.host('h3')]);
    await cluster.run(15_000);
    assert.deepEqual(await read('h3'), {});
  });
});

describe('the simulated cluster', () => {
  it('shows the last known state of an isolated node until it is fenced', async () => {
    const cluster = await scriptedCluster(3, { fenceMs: 10_000 });
    cluster.world.cut([cluster.host('h1')]);
    await cluster.run(12_000);
    assert.deepEqual(cluster.pacemaker.cloneOn(), ['h2', 'h3']);
    const seen = /<node name="h1" [^>]* unclean="true" [^>]* resources_running="2"/;
    assert.match(cluster.pacemaker.crmMon('h2') ?? '', seen);
  });

  it('fences a DC that restarts within the token timeout, and elects a new one', async () => {
    const cluster = await scriptedCluster(3);
    cluster.world.powerOff(cluster.host('h1'));
    await cluster.run(1_000);
    cluster.world.powerOn(cluster.host('h1'));
    await cluster.run(4_000);
    assert.equal(cluster.pacemaker.dcOf('h2'), 'h2');
    assert.deepEqual(await fencings(cluster, 'h2'), ['h1 success h2'], 'its resources were lost');
  });

  it('sends the fencing history to a node that joins, and loses it when all nodes stop', async () => {
    const cluster = await scriptedCluster(3);
    cluster.world.powerOff(cluster.host('h3'));
    await cluster.run(15_000);
    cluster.world.powerOn(cluster.host('h3'));
    await cluster.run(15_000);
    assert.deepEqual(await fencings(cluster, 'h3'), ['h3 success h1']);
    for (const { name } of cluster.world.hosts) cluster.pacemaker.stop(name);
    await cluster.run(10_000);
    for (const { name } of cluster.world.hosts) cluster.pacemaker.start(name);
    await cluster.run(20_000);
    assert.deepEqual(await fencings(cluster, 'h3'), []);
    assert.deepEqual(cluster.pacemaker.cloneOn(), ['h1', 'h2', 'h3']);
  });

  it('can switch a host off and report the fencing as failed', async () => {
    const cluster = await scriptedCluster(3, {
      faults: { fence: (_, attempt) => ({ ok: attempt > 1, effect: true }) },
    });
    cluster.world.cut([cluster.host('h3')]);
    await cluster.run(15_000);
    assert.equal(cluster.host('h3').on, false);
    assert.deepEqual(await fencings(cluster, 'h2'), ['h3 success h1', 'h3 failed h1']);
  });

  it('keeps one master role when Pacemaker crashes and restarts, or fences the node first', async () => {
    const cluster = await scriptedCluster(3, { stonithEnabled: false });
    cluster.pacemaker.kill('h1');
    await cluster.run(1_000);
    cluster.pacemaker.start('h1');
    await cluster.run(15_000);
    assert.equal(cluster.pacemaker.masterOn().length, 1);
    const fencing = await scriptedCluster(3);
    fencing.pacemaker.kill('h1');
    await fencing.run(5_000);
    assert.equal(fencing.host('h1').on, false);
  });
});

/**
 * Returns a cluster in which only h1 is up, without quorum. `sinceMs` is the current time: older log lines do not
 * count.
 */
async function alone(): Promise<{ readonly cluster: ScriptedCluster; readonly sinceMs: number }> {
  const cluster = await scriptedCluster(3);
  for (const name of ['h2', 'h3']) cluster.world.powerOff(cluster.host(name));
  await cluster.run(60_000);
  assert.equal(cluster.pacemaker.hasQuorum('h1'), false);
  return { cluster, sinceMs: cluster.world.clock.now() };
}

function requests({ world }: ScriptedCluster, sinceMs: number): readonly string[] {
  const asked = world.lines.filter(({ ms, text }) => ms >= sinceMs && /^fencing: .* requested$/.test(text));
  return asked.map(({ text }) => text);
}

describe('a simulated partition that gains quorum', () => {
  it('fences a node that stays away as soon as the first node has joined', async () => {
    const { cluster, sinceMs } = await alone();
    cluster.world.powerOn(cluster.host('h2'));
    await cluster.run(30_000);
    assert.deepEqual(requests(cluster, sinceMs), ['fencing: off h3 requested']);
    assert.ok(cluster.pacemaker.isMember('h2', 'h1'));
  });

  it('waits five seconds for a node to join, then fences it', async () => {
    const { cluster, sinceMs } = await alone();
    cluster.world.powerOn(cluster.host('h2'));
    // After 1.5 s corosync runs on h2, but Pacemaker does not yet.
    await cluster.run(1_500);
    cluster.pacemaker.stop('h2', { corosync: false });
    await cluster.run(4_000);
    assert.deepEqual(requests(cluster, sinceMs), []);
    await cluster.run(5_000);
    assert.deepEqual(requests(cluster, sinceMs).toSorted(), [
      'fencing: off h2 requested',
      'fencing: off h3 requested',
    ]);
  });
});
