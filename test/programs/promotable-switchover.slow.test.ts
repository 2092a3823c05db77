// The demote of ganeti-master-promotable, and the job queue that a switchover has drained.

import assert from 'node:assert/strict';
import { describe } from 'node:test';
import { assertExit } from './agent-run.ts';
import { inWorld } from './in-world.ts';
import type { LuxidJob, LuxidServer } from './luxid-server.ts';
import { votesFor } from './monitor-states.ts';
import {
  AGENT,
  ATTRIBUTE,
  DRAIN_RECORD,
  events,
  FLAG,
  INSTANCE,
  ONCE,
  PROMOTED,
  promotedHere,
  RECURRING,
  STEPPED_DOWN,
  scores,
} from './promotion.ts';
import { agePast } from './watching-master.ts';
import type { RunOptions, World } from './world.ts';

/** `demote` waits for running jobs until 20 s before this timeout. It needs the rest to step down. */
const DEMOTE: RunOptions = { vars: INSTANCE, meta: { timeout: '60000', interval: '0' } };

/** This node is promoted, and its luxid has one job. */
async function masterWithJob(world: World, status: LuxidJob['status'] = 'running'): Promise<LuxidServer> {
  await votesFor(world);
  promotedHere(world);
  const luxid = await world.luxid();
  luxid.jobs.push({ id: 7, status, ops: [{ OP_ID: 'OP_TEST_DELAY' }], results: [] });
  return luxid;
}

function hasSteppedDown(world: World): boolean {
  return world.read(STEPPED_DOWN) !== undefined && world.read(PROMOTED) === undefined;
}

describe('demote', { concurrency: 3 }, () => {
  inWorld('writes its name only into a drain flag that it has set', {}, async (world) => {
    const luxid = await masterWithJob(world, 'success');
    world.put(FLAG, '');
    luxid.drained = true;
    assertExit(await world.run(AGENT, 'demote', DEMOTE), 0);
    assert.equal(world.read(FLAG), '');
    promotedHere(world);
    luxid.drained = false;
    assertExit(await world.run(AGENT, 'demote', DEMOTE), 0);
    assert.equal(world.read(FLAG), 'ganeti-ha: drained for a switchover\n');
  });

  inWorld('does not wait for a job that stays queued', {}, async (world) => {
    const luxid = await masterWithJob(world, 'queued');
    const run = await world.run(AGENT, 'demote', DEMOTE);
    assertExit(run, 0);
    assert.doesNotMatch(run.stderr, /GNH355/);
    assert.ok(run.ms < 15_000, `${run.ms} ms`);
    assert.equal(luxid.jobs[0]?.status, 'queued');
  });

  inWorld('does not drain the queue before the drain record is written', {}, async (world) => {
    const luxid = await masterWithJob(world, 'success');
    world.put(`${DRAIN_RECORD}/in-the-way`, '');
    const run = await world.run(AGENT, 'demote', DEMOTE);
    assert.deepEqual([run.code, hasSteppedDown(world)], [0, true]);
    assert.match(run.stderr, /GNH355 .*the drain cannot be recorded/);
    assert.ok(!luxid.methods.includes('SetDrainFlag'));
  });

  inWorld('steps down and leaves no drain record if the queue cannot be drained', {}, async (world) => {
    const luxid = await masterWithJob(world);
    luxid.drainFails = true;
    const run = await world.run(AGENT, 'demote', DEMOTE);
    assert.deepEqual([run.code, hasSteppedDown(world)], [0, true]);
    assert.match(run.stderr, /GNH355 .*no drain today/);
    assert.equal(world.read(DRAIN_RECORD), undefined);
  });
});

describe('a queue that a switchover has drained', { concurrency: 3 }, () => {
  /** This node was just demoted, and no other node has taken the master role yet. */
  async function demoted(world: World): Promise<LuxidServer> {
    const luxid = await masterWithJob(world, 'success');
    assertExit(await world.run(AGENT, 'demote', DEMOTE), 0);
    assert.equal(luxid.drained, true);
    return luxid;
  }

  inWorld('is undrained if no node takes the master role within five minutes', {}, async (world) => {
    const luxid = await demoted(world);
    assertExit(await world.run(AGENT, 'monitor', RECURRING), 0);
    assert.equal(luxid.drained, true);
    agePast(world, 301_000, DRAIN_RECORD);
    assertExit(await world.run(AGENT, 'monitor', RECURRING), 0);
    assert.equal(luxid.drained, false);
    assert.equal(world.read(DRAIN_RECORD), undefined);
    assert.equal(events(world).at(-1), 'queue-undrained');
  });

  inWorld('is undrained by a stop also if luxid answers slowly', {}, async (world) => {
    const luxid = await demoted(world);
    luxid.delayMs = 600;
    const run = await world.run(AGENT, 'stop', ONCE);
    assert.deepEqual([run.code, luxid.drained, world.read(DRAIN_RECORD)], [0, false, undefined], run.stderr);
  });

  inWorld('does not make a stop exceed its timeout if luxid hangs', {}, async (world) => {
    const luxid = await demoted(world);
    luxid.hung = true;
    const wrapper = ['timeout', '-s', 'KILL', '3'];
    const run = await world.run(AGENT, 'stop', {
      ...ONCE,
      meta: { timeout: '3000', interval: '0' },
      wrapper,
    });
    assertExit(run, 0);
    assert.match(run.stderr, /GNH115 the queue is still drained: /);
  });

  inWorld('stays drained in standby if another node can be promoted', {}, async (world) => {
    world.pacemaker({
      nodes: [
        { name: 'h1', standby: true },
        { name: 'h2', attributes: { 'master-ganeti-master': '100' } },
      ],
    });
    const luxid = await demoted(world);
    assertExit(await world.run(AGENT, 'stop', ONCE), 0);
    assert.equal(luxid.drained, true);
    assert.equal(scores(world).at(-1), 'h1 deleted');
    assertExit(await world.run(AGENT, 'monitor', ONCE), 7);
    assert.equal((await world.run(AGENT, 'start', ONCE)).code, 0, 'out of standby, and no successor came');
    assert.equal(luxid.drained, false);
  });

  for (const [title, leaving] of [
    ['are in standby', { standby: true }],
    ['are shutting down', { shutdown: true }],
    ['are in maintenance', { maintenance: true }],
  ] as const) {
    inWorld(
      `is undrained by the stop of a node in standby if the other nodes ${title}`,
      {},
      async (world) => {
        const scored = { ...leaving, attributes: { 'master-ganeti-master': '100' } };
        world.pacemaker({
          nodes: [
            { name: 'h1', standby: true },
            { name: 'h2', ...scored },
            { name: 'h3', ...scored },
          ],
        });
        const luxid = await demoted(world);
        assertExit(await world.run(AGENT, 'stop', ONCE), 0);
        assert.deepEqual([luxid.drained, world.read(DRAIN_RECORD)], [false, undefined]);
      },
    );
  }

  inWorld('stays drained if an administrator has drained it since', {}, async (world) => {
    const luxid = await demoted(world);
    world.put(FLAG, '');
    agePast(world, 301_000, DRAIN_RECORD);
    assertExit(await world.run(AGENT, 'monitor', RECURRING), 0);
    assert.deepEqual([luxid.drained, world.read(DRAIN_RECORD)], [true, undefined]);
  });

  inWorld('stays drained at the next demote after a drain by an administrator', {}, async (world) => {
    const luxid = await demoted(world);
    world.put(FLAG, '');
    agePast(world, 301_000, DRAIN_RECORD);
    promotedHere(world);
    assertExit(await world.run(AGENT, 'demote', DEMOTE), 0);
    assert.deepEqual([luxid.drained, world.read(DRAIN_RECORD)], [true, undefined]);
    const reported = world.calls('attrd_updater').map(({ args }) => args);
    assert.deepEqual(reported, [['--name', ATTRIBUTE, '--update', 'administrator']]);
  });

  // Only the longer text is logged in full, with its remedy.
  for (const [mode, reported] of Object.entries({
    partial: /^GNH115 .*gnt-cluster queue undrain$/,
    full: /^GNH115 The job queue is drained.* See: gnt-ha status$/,
  })) {
    inWorld(`is undrained or reported by a promoted node in ${mode} mode`, {}, async (world) => {
      const luxid = await demoted(world);
      promotedHere(world);
      const options = { ...RECURRING, addTags: [`ocf:ganeti-master:mode:${mode}`] };
      luxid.drainFails = true;
      assertExit(await world.run(AGENT, 'monitor', options), 191, reported);
      luxid.drainFails = false;
      assertExit(await world.run(AGENT, 'monitor', options), 8, /^$/);
      assert.deepEqual([luxid.drained, world.read(DRAIN_RECORD)], [false, undefined]);
    });
  }

  inWorld('has no drain record any more when another node is master', {}, async (world) => {
    const luxid = await demoted(world);
    world.put('/var/lib/ganeti/ssconf_master_node', 'h2.lab.test\n');
    assertExit(await world.run(AGENT, 'monitor', RECURRING), 0);
    assert.equal(world.read(DRAIN_RECORD), undefined);
    assert.equal(luxid.methods.filter((method) => method === 'SetDrainFlag').length, 1);
  });

  inWorld('is undrained by the next monitor if the demote was killed while it waited', {}, async (world) => {
    const luxid = await masterWithJob(world);
    const killed = await world.run(AGENT, 'demote', { ...DEMOTE, wrapper: ['timeout', '-s', 'KILL', '4'] });
    assert.deepEqual([killed.code, luxid.drained], [undefined, true], killed.stderr);
    assertExit(await world.run(AGENT, 'monitor', RECURRING), 8);
    assert.equal(luxid.drained, false);
    assert.equal(world.read(DRAIN_RECORD), undefined);
  });
});
