import assert from 'node:assert/strict';
import { describe } from 'node:test';
import { inWorld } from './in-world.ts';
import type { LuxidServer } from './luxid-server.ts';
import { watchingMaster } from './watching-master.ts';
import type { World } from './world.ts';

const ASKED = { tags: ['ocf:node-offline:drain-on-leave'] };

/** Returns the opcodes of each job as text: `NAME field=value`, with flags and tags only. */
function opsOf(luxid: LuxidServer): readonly string[] {
  return luxid.jobs.map(({ ops }) =>
    ops
      .map(({ OP_ID, drained, offline, auto_promote: promote, master_candidate: candidate, tags }) => {
        const said = { drained, offline, promote: promote === true ? true : undefined, candidate, tags };
        const words = Object.entries(said).flatMap(([key, value]) =>
          value === undefined ? [] : [`${key}=${String(value)}`],
        );
        return [String(OP_ID).replace('OP_', ''), ...words].join(' ');
      })
      .join('; '),
  );
}

/** Moves the time since when each node has been healthy or stopped `ms` further into the past. */
function healthyFor(world: World, ms: number): void {
  const path = '/run/ganeti-ha/conditions.json';
  const aged = (world.read(path) ?? assert.fail('nobody keeps count')).replace(
    /"sinceMs":(\d+)/g,
    (_, since: string) => `"sinceMs":${Number(since) - ms}`,
  );
  world.put(path, aged);
}

describe('the tag drain-on-leave', { concurrency: 3 }, () => {
  inWorld(
    'causes a drain if Pacemaker stays stopped for a minute while corosync runs',
    ASKED,
    async (world) => {
      const luxid = await watchingMaster(world);
      world.pacemaker({ nodes: [{ name: 'h3', pending: true, standby: true, expectedUp: false }] });
      await world.run('ganeti-node', 'monitor');
      assert.deepEqual(opsOf(luxid), []);
      healthyFor(world, 61_000);
      await world.run('ganeti-node', 'monitor');
      assert.equal(luxid.jobs.length, 1);
    },
  );

  inWorld(
    'causes a drain that also promotes another candidate if too few would remain',
    ASKED,
    async (world) => {
      const luxid = await watchingMaster(world);
      Object.assign(luxid.nodes[1] ?? {}, { candidate: false });
      world.pacemaker({ nodes: [{ name: 'h3', standby: true }] });
      await world.run('ganeti-node', 'monitor');
      assert.match(opsOf(luxid).join(), /^NODE_SET_PARAMS drained=true promote=true;/);
    },
  );

  inWorld(
    'causes a report, but no drain, if the job queue is drained or luxid hangs',
    ASKED,
    async (world) => {
      const luxid = await watchingMaster(world);
      world.pacemaker({ nodes: [{ name: 'h3', standby: true }] });
      luxid.drained = true;
      const drained = await world.run('ganeti-node', 'monitor');
      assert.match(drained.told, /^GNH115 .*h3\.lab\.test is not drained yet.*gnt-cluster queue undrain$/);
      luxid.hung = true;
      const hung = await world.run('ganeti-node', 'monitor');
      assert.match(hung.told, /^GNH302 luxid on this master cannot be used/);
      assert.deepEqual(opsOf(luxid), []);
    },
  );

  inWorld('causes a drain that is reported if it fails', ASKED, async (world) => {
    const luxid = await watchingMaster(world);
    world.pacemaker({ nodes: [{ name: 'h3', standby: true }] });
    await world.run('ganeti-node', 'monitor');
    for (const job of luxid.jobs) job.status = 'error';
    const run = await world.run('ganeti-node', 'monitor');
    assert.match(run.told, /^GNH331 Job 1 to drain h3\.lab\.test failed/);
  });
});

describe('a drained node that has rejoined', { concurrency: 3 }, () => {
  const drainedByUs = { drained: true, serial: 10, tags: ['ocf:node-offline:drained:10'] };

  inWorld('is undrained, and is no candidate if it is not master capable', ASKED, async (world) => {
    const luxid = await watchingMaster(world);
    Object.assign(luxid.nodes[2] ?? {}, { ...drainedByUs, capable: false });
    world.pacemaker({});
    await world.run('ganeti-node', 'monitor');
    assert.deepEqual(opsOf(luxid), []);
    healthyFor(world, 31_000);
    await world.run('ganeti-node', 'monitor');
    assert.deepEqual(opsOf(luxid), [
      'NODE_SET_PARAMS drained=false; NODE_SET_PARAMS candidate=false; TAGS_DEL tags=ocf:node-offline:drained:10',
    ]);
  });

  inWorld('stays drained, and is reported, if somebody has changed it since', ASKED, async (world) => {
    const luxid = await watchingMaster(world);
    Object.assign(luxid.nodes[2] ?? {}, { ...drainedByUs, serial: 11 });
    world.pacemaker({});
    await world.run('ganeti-node', 'monitor');
    healthyFor(world, 3_600_000);
    world.remove('/run/ganeti-ha/quiet.json');
    const run = await world.run('ganeti-node', 'monitor');
    assert.deepEqual(opsOf(luxid), []);
    assert.match(run.told, /^GNH332 .*gnt-node modify -D no h3\.lab\.test$/);
  });
});

describe('the second monitor in an unchanged cluster', () => {
  inWorld('starts no process, also with the tag drain-on-leave', ASKED, async (world) => {
    await watchingMaster(world);
    world.put('/var/lib/pacemaker/cib/cib.xml', '<cib><configuration><nodes/></configuration></cib>');
    await world.run('ganeti-node', 'monitor');
    const before = world.calls().length;
    assert.equal((await world.run('ganeti-node', 'monitor')).code, 0);
    assert.equal(world.calls().length, before);
  });
});
