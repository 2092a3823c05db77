// The pass on the master, in cases that the simulator cannot run. Its decisions are in test/src/nodes/rules/plan.test.ts.

import assert from 'node:assert/strict';
import { describe } from 'node:test';
import type { LogEntry } from '../../src/state/event-log.ts';
import { assertExit } from './agent-run.ts';
import { inWorld } from './in-world.ts';
import type { LuxidServer } from './luxid-server.ts';
import {
  endingAt,
  eventLog,
  fence,
  gone,
  monitor,
  offlined,
  onMaster,
  setOverrides,
  submitOfflineJob,
} from './watching-master.ts';
import type { World } from './world.ts';

describe('the pass', { concurrency: 3 }, () => {
  inWorld('of a new master names its agent in each job', { size: 5, me: 2, master: 1 }, async (world) => {
    const newMaster = { get: () => world.read('/var/lib/ganeti/ssconf_master_node')?.trim() };
    for (const node of world.nodes) Object.defineProperty(await world.confd(node), 'master', newMaster);
    await world.run('ganeti-node', 'start');
    fence(world, 'h1', 'h4');
    const luxid = await world.luxid();
    assertExit(await world.run('ganeti-master', 'start', { meta: { timeout: '300000' } }), 0, /^$/);
    assert.deepEqual(offlined(luxid), ['h1.lab.test', 'h4.lab.test']);
    for (const { ops } of luxid.jobs) {
      assert.match(
        JSON.stringify(ops[0]?.reason),
        /^\[\["ocf:ganeti:ganeti-master",".*was fenced.*",\d+\]\]$/,
      );
    }
  });

  onMaster('marks no node offline without quorum, and reports that', {}, async (world, luxid) => {
    world.pacemaker({ nodes: gone('h2', 'h3'), fencings: [{ target: 'h3' }], quorum: false });
    assertExit(await monitor(world), 190, /^GNH102 /);
    assert.deepEqual(luxid.jobs, []);
  });
});

describe('a fenced node that still answers on the network', { concurrency: 3 }, () => {
  onMaster('is marked offline, with all evidence, when it stops answering', {}, async (world, luxid) => {
    fence(world, 'h3');
    world.confdNow('h3', { unresponsive: false });
    await monitor(world);
    world.confdNow('h3', { unresponsive: true });
    await monitor(world);
    assert.deepEqual(offlined(luxid), ['h3.lab.test']);
    const lines = eventLog(world)
      .split('\n')
      .filter((line) => line !== '');
    const entries = lines.map((line): LogEntry => JSON.parse(line));
    const submitted = entries.find((entry) => entry.event === 'offline-submitted');
    assert.deepEqual(
      submitted?.evidence?.map(({ source }) => source),
      ['fencing-history', 'own-memory', 'pacemaker', 'corosync', 'network'],
    );
    assert.ok(submitted?.evidence?.every(({ atMs }) => Math.abs(atMs - Date.now()) < 60_000));
  });
});

describe('a master, while another node names itself master', { concurrency: 3 }, () => {
  inWorld('submits nothing against a newer configuration without a majority', {}, async (world) => {
    await world.confd('h1');
    await world.confd('h2', { master: 'h2.lab.test', serial: 50 });
    const luxid = await world.luxid();
    world.put('/run/ganeti-ha/master.started', '1\n');
    await world.run('ganeti-node', 'start');
    fence(world, 'h3');
    const run = await monitor(world);
    assert.deepEqual(luxid.jobs, []);
    assert.match(run.stderr, /GNH109 .*h2\.lab\.test/);
  });

  // Otherwise a `redist-conf` of the old master could overwrite the configuration of the new one.
  inWorld('submits nothing after it has stepped down', {}, async (world) => {
    for (const node of ['h1', 'h3']) await world.confd(node);
    await world.confd('h2', { master: 'h2.lab.test', serial: 10 });
    const luxid = await world.luxid();
    world.put('/run/ganeti-ha/master.stepped-down', '1\n');
    await world.run('ganeti-node', 'start');
    world.pacemaker({});
    await monitor(world);
    assert.deepEqual(luxid.jobs, []);
    assert.notEqual(world.read('/run/ganeti-ha/master.stepped-down'), undefined);
  });
});

/** Ends all jobs successfully, and marks their nodes offline in Ganeti and in ssconf. */
function carryOut(world: World, luxid: LuxidServer): void {
  const done = offlined(luxid);
  for (const job of luxid.jobs) job.status = 'success';
  for (const node of luxid.nodes) {
    if (!done.includes(node.name)) continue;
    node.offline = true;
    node.mtime = Date.now() / 1000;
  }
  world.put('/var/lib/ganeti/ssconf_offline_nodes', done.map((name) => `${name}\n`).join(''));
}

describe('the offline limit', { concurrency: 3 }, () => {
  onMaster('also applies if the event log cannot be written', { size: 7 }, async (world, luxid) => {
    fence(world, 'h2', 'h3', 'h4', 'h5', 'h6');
    await monitor(world);
    assert.equal(offlined(luxid).length, 3);
    world.remove('/var/lib/ganeti-ha');
    world.put('/var/lib/ganeti-ha', 'in the way');
    for (const job of luxid.jobs) assert.equal(job.status, 'queued');
    await monitor(world);
    assert.equal(offlined(luxid).length, 3, 'jobs that have not run yet use slots');
    carryOut(world, luxid);
    const run = await monitor(world);
    assert.equal(offlined(luxid).length, 3, 'so do nodes that have just been marked');
    assert.match(run.stderr, /GNH304 /);
  });

  onMaster('gives no slot to a fenced node that answers again', { size: 5 }, async (world, luxid) => {
    fence(world, 'h4', 'h5');
    world.confdNow('h4', { unresponsive: false });
    world.confdNow('h5', { unresponsive: false });
    await monitor(world, { addTags: ['ocf:node-offline:max:1'] });
    assert.deepEqual(offlined(luxid), [], 'both have booted again');
    assert.deepEqual(world.calls('ss'), []);
  });
});

const HOUR_MS = 3_600_000;

function removed(world: World): readonly (string | undefined)[] {
  return world
    .calls('cibadmin')
    .filter(({ args }) => args.includes('--delete-all'))
    .flatMap(({ args }) => [...args.join(' ').matchAll(/@name='(.*?)'/g)].map(([, name]) => name));
}

describe('a pause', { concurrency: 3 }, () => {
  onMaster('that has expired has no effect, and is removed an hour later', {}, async (world, luxid) => {
    setOverrides(world, {
      'ganeti-ha-pause-aaaaaa': endingAt(Date.now() - 60_000),
      'ganeti-ha-pause-bbbbbb': endingAt(Date.now() - HOUR_MS - 60_000),
    });
    await submitOfflineJob(world, luxid);
    assert.deepEqual(removed(world), ['ganeti-ha-pause-bbbbbb']);
  });

  onMaster('with an unreadable value is still active', {}, async (world, luxid) => {
    setOverrides(world, { 'ganeti-ha-pause-1a2b3c': 'do not touch anything!' });
    fence(world, 'h3');
    const run = await monitor(world);
    assert.match(run.reported, /do not touch anything!/);
    assert.deepEqual(luxid.jobs, []);
  });

  for (const behaviour of ['exits-1', 'prints-garbage']) {
    onMaster(`is assumed while cibadmin ${behaviour}`, {}, async (world, luxid) => {
      world.behave('cibadmin', behaviour);
      fence(world, 'h3');
      assertExit(await monitor(world), 190, /^GNH321 /);
      assert.deepEqual(luxid.jobs, []);
      world.behave('cibadmin', 'prints-answer');
      await monitor(world);
      assert.deepEqual(offlined(luxid), ['h3.lab.test'], 'it is asked again at once');
    });
  }
});

describe('an override of the offline limit', { concurrency: 3 }, () => {
  onMaster('is removed when its offline job has succeeded', { size: 5 }, async (world, luxid) => {
    const limitOfOne = { addTags: ['ocf:node-offline:max:1'] };
    fence(world, 'h4', 'h5');
    const blockedOne = await monitor(world, limitOfOne);
    assert.match(blockedOne.reported, /^GNH304 .* gnt-ha recover --ignore-limit h5\.lab\.test$/);
    setOverrides(world, { 'ganeti-ha-release-h5.lab.test': endingAt(Date.now() + 600_000) });
    await monitor(world, limitOfOne);
    assert.deepEqual(offlined(luxid), ['h4.lab.test', 'h5.lab.test']);
    assert.deepEqual(removed(world), [], 'its job may still fail');
    world.put('/var/lib/ganeti/ssconf_offline_nodes', 'h4.lab.test\nh5.lab.test\n');
    for (const job of luxid.jobs) job.status = 'success';
    await monitor(world, limitOfOne);
    assert.deepEqual(removed(world), ['ganeti-ha-release-h5.lab.test']);
  });

  onMaster('has no effect on an online node, and is removed at once', {}, async (world, luxid) => {
    setOverrides(world, { 'ganeti-ha-release-h3.lab.test': endingAt(Date.now() + 600_000) });
    await monitor(world);
    assert.deepEqual(luxid.jobs, []);
    assert.deepEqual(removed(world), ['ganeti-ha-release-h3.lab.test']);
  });
});
