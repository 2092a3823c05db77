// Behaviour of the simulated Pacemaker that no scenario shows.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { countDevices, placeDevices } from '../pacemaker/scheduler.ts';
import { type ScriptedCluster, scriptedCluster } from './scripted-cluster.ts';

describe('the master role in the simulated Pacemaker', () => {
  it('starts on another node after the fencing, without waiting for the post-stop notification', async () => {
    const cluster = await scriptedCluster(3);
    cluster.takes.set('h2 ganeti-node notify', 4_000);
    const sinceMs = cluster.world.clock.now();
    cluster.world.powerOff(cluster.host('h1'));
    await cluster.run(30_000);
    assert.deepEqual(cluster.pacemaker.masterOn(), ['h2']);
    const indexOf = (action: string, type?: string): number =>
      cluster.calls.find(
        (call) =>
          call.ms >= sinceMs &&
          call.action === action &&
          (type === undefined || call.vars.OCF_RESKEY_CRM_meta_notify_type === type),
      )?.ms ?? assert.fail(`no ${action}`);
    assert.ok(
      indexOf('start') < indexOf('notify', 'post'),
      'a slow pre-stop holds the post-stop, but not the start',
    );
  });

  it('does not start on another node while fencing fails', async () => {
    const cluster = await scriptedCluster(3, { faults: { fence: () => ({ ok: false }) } });
    cluster.world.powerOff(cluster.host('h1'));
    await cluster.run(120_000);
    assert.deepEqual(cluster.pacemaker.masterOn(), []);
    const asked = (): number =>
      cluster.world.lines.filter(({ text }) => text === 'fencing: off h1 requested').length;
    assert.equal(asked(), 10);
    await cluster.run(900_000);
    assert.equal(asked(), 11, 'the next attempt comes after 15 minutes');
    cluster.pacemaker.setAttribute('h2', 'any', 'change');
    await cluster.run(5_000);
    assert.equal(asked(), 12);
  });

  it('stops everywhere when an agent reports wrong parameters', async () => {
    const cluster = await scriptedCluster(3);
    cluster.fails.set('h1 ganeti-master monitor', 6);
    await cluster.run(25_000);
    assert.deepEqual(cluster.pacemaker.masterOn(), []);
  });

  it('follows the node attributes that the agents set', async () => {
    const cluster = await scriptedCluster(3);
    cluster.pacemaker.setAttribute('h3', 'ganeti-master-moved', 'true');
    await cluster.run(5_000);
    assert.deepEqual(cluster.pacemaker.masterOn(), ['h3']);
    cluster.pacemaker.setAttribute('h3', 'ganeti-master-candidate', 'false');
    await cluster.run(5_000);
    assert.notDeepEqual(cluster.pacemaker.masterOn(), ['h3']);
    assert.equal(cluster.pacemaker.masterOn().length, 1);
  });

  it('is neither stopped nor started by a refresh of all resources', async () => {
    const cluster = await scriptedCluster(3);
    const sinceMs = cluster.world.clock.now();
    cluster.pacemaker.refresh();
    await cluster.run(5_000);
    assert.equal(cluster.actions(sinceMs).length, 6);
    assert.deepEqual(
      cluster.actions(sinceMs).filter((text) => !text.endsWith('monitor')),
      [],
    );
  });

  it('that runs on two nodes is stopped on both and started on one', async () => {
    const cluster = await scriptedCluster(3);
    cluster.host('h2').disk.write('/run/ganeti-master', '1\n');
    const sinceMs = cluster.world.clock.now();
    cluster.pacemaker.refresh('ganeti-master');
    await cluster.run(5_000);
    const reported = cluster.actions(sinceMs).filter((text) => /start|stop/.test(text));
    assert.deepEqual(reported.toSorted(), [
      'h1 ganeti-master start',
      'h1 ganeti-master stop',
      'h2 ganeti-master stop',
    ]);
  });

  it('is monitored one interval after the end of the last monitor, but not in maintenance', async () => {
    const cluster = await scriptedCluster(3, { monitorMs: 10_000 });
    const monitors = (sinceMs: number): readonly number[] =>
      cluster.calls
        .filter(({ ms, action, node, resource, vars }) => {
          const isRecurring = action === 'monitor' && vars.OCF_RESKEY_CRM_meta_interval === '10000';
          return ms >= sinceMs && node === 'h1' && resource === 'ganeti-master' && isRecurring;
        })
        .map(({ ms }) => ms);
    await cluster.run(25_000);
    const times = monitors(0);
    assert.deepEqual(
      times.slice(1).map((ms, index) => ms - (times[index] ?? 0)),
      Array.from({ length: times.length - 1 }, () => 10_015),
    );
    cluster.pacemaker.setNodeMaintenance('h1', true);
    const sinceMs = cluster.world.clock.now();
    await cluster.run(25_000);
    assert.deepEqual(monitors(sinceMs), []);
    cluster.pacemaker.setNodeMaintenance('h1', false);
    await cluster.run(25_000);
    assert.equal(monitors(sinceMs).length, 2);
  });
});

describe('a clean shutdown of a node in the simulated Pacemaker', () => {
  const leftAt = ({ world }: ScriptedCluster): number =>
    world.lines.find(({ text }) => text === 'pacemaker: stopped cleanly')?.ms ?? assert.fail('still there');

  it('ends when its own resources are stopped, while the master role still starts elsewhere', async () => {
    const cluster = await scriptedCluster(3);
    cluster.pacemaker.move('ganeti-master', 'h2');
    await cluster.run(5_000);
    cluster.takes.set('h1 ganeti-master start', 10_000);
    cluster.pacemaker.clear('ganeti-master');
    const sinceMs = cluster.world.clock.now();
    cluster.pacemaker.stop('h2');
    await cluster.run(20_000);
    assert.ok(leftAt(cluster) - sinceMs < 500);
    assert.deepEqual(cluster.pacemaker.masterOn(), ['h1']);
    const reported = cluster.notifies(sinceMs).filter((text) => text.includes('post'));
    assert.deepEqual(
      reported,
      ['h1', 'h3'].map((name) => `${name} post/stop start=[ ] stop=[h2] stopped`),
    );
  });
});

describe('a stop in the simulated Pacemaker', () => {
  it('that exceeds its timeout causes the fencing of its node', async () => {
    const cluster = await scriptedCluster(3);
    cluster.takes.set('h3 ganeti-node stop', 70_000);
    cluster.pacemaker.setStandby('h3', true);
    await cluster.run(50_000);
    assert.equal(cluster.host('h3').on, true);
    await cluster.run(20_000);
    assert.equal(cluster.host('h3').on, false);
  });
});

/**
 * Starts a cluster with the promotable master role. As on master candidates, h1 and h2 have a promotion score. h3 has
 * none.
 */
async function promotable(): Promise<ScriptedCluster> {
  const cluster = await scriptedCluster(3, { masterForm: 'promotable' });
  assert.deepEqual(cluster.pacemaker.masterOn(), [], 'nobody is promoted without a score');
  for (const name of ['h1', 'h2']) cluster.pacemaker.setAttribute(name, 'master-ganeti-master', '100');
  await cluster.run(5_000);
  assert.deepEqual(cluster.pacemaker.masterOn(), ['h1']);
  return cluster;
}

const ofMaster = (cluster: ScriptedCluster, sinceMs: number): readonly string[] =>
  cluster.actions(sinceMs).filter((text) => text.includes('master'));

describe('the promotable master role in the simulated Pacemaker', () => {
  it('is demoted before it is promoted on another node with a better score', async () => {
    const cluster = await promotable();
    const sinceMs = cluster.world.clock.now();
    cluster.pacemaker.setAttribute('h2', 'master-ganeti-master', '200');
    await cluster.run(5_000);
    assert.deepEqual(ofMaster(cluster, sinceMs), ['h1 ganeti-master demote', 'h2 ganeti-master promote']);
    cluster.pacemaker.setAttribute('h1', 'master-ganeti-master', '200');
    await cluster.run(5_000);
    assert.deepEqual(cluster.pacemaker.masterOn(), ['h2'], 'a tie moves nothing');
  });

  it('is promoted on the node with the fewest fence devices when scores are equal', async () => {
    const cluster = await promotable();
    const score = (name: string): void => cluster.pacemaker.setAttribute(name, 'master-ganeti-master', '100');
    score('h3');
    cluster.world.powerOff(cluster.host('h1'));
    await cluster.run(30_000);
    assert.deepEqual(cluster.pacemaker.masterOn(), ['h2']);
    cluster.world.powerOn(cluster.host('h1'));
    await cluster.run(30_000);
    score('h1');
    await cluster.run(5_000);
    cluster.world.powerOff(cluster.host('h2'));
    await cluster.run(30_000);
    assert.deepEqual(cluster.pacemaker.masterOn(), ['h1']);
  });

  it('is not promoted without quorum', async () => {
    const cluster = await promotable();
    for (const name of ['h1', 'h3']) cluster.world.powerOff(cluster.host(name));
    await cluster.run(30_000);
    assert.deepEqual(cluster.pacemaker.masterOn(), []);
  });

  it('is recovered with demote, stop, start and promote', async () => {
    const cluster = await promotable();
    cluster.fails.set('h1 ganeti-master monitor', 9);
    const sinceMs = cluster.world.clock.now();
    await cluster.run(20_000);
    cluster.fails.clear();
    await cluster.run(3_000);
    assert.deepEqual(ofMaster(cluster, sinceMs).slice(0, 3), [
      'h1 ganeti-master demote',
      'h1 ganeti-master stop',
      'h1 ganeti-master start',
    ]);
    assert.equal(cluster.pacemaker.masterOn().length, 1);
  });
});

/**
 * Where crm_simulate of Pacemaker 2.1.5 places the fence devices of h1 to h5 while these nodes are online. Each line
 * starts with the placement of the line before. The drill fencing-fails has shown that a node that joins gets none.
 */
const PLACED: readonly (readonly [online: string, placed: string])[] = [
  ['h1 h2 h3 h4 h5', 'h1 h2 h3 h4 h5'],
  ['h2 h3 h4 h5', 'h2 h3 h4 h5 h5'],
  ['h1 h2 h3 h4 h5', 'h2 h3 h4 h5 h5'],
];

describe('fence devices in the simulated Pacemaker', () => {
  it('are placed again when a node fails, and stay when it rejoins', () => {
    const devices = ['h1', 'h2', 'h3', 'h4', 'h5'];
    let placed: ReadonlyMap<string, string> = new Map();
    for (const [online, expected] of PLACED) {
      placed = placeDevices(devices, placed, online.split(' '));
      assert.equal([...placed.values()].join(' '), expected);
    }
    assert.equal(countDevices(placed, 'h5'), 2);
  });
});
