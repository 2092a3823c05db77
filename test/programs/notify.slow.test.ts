// What ganeti-node does at Pacemaker's notifications.

import assert from 'node:assert/strict';
import { describe } from 'node:test';
import { assertExit } from './agent-run.ts';
import type { MonState } from './pacemaker-xml.ts';
import { fence, monitor, offlined, onMaster, postStop } from './watching-master.ts';

const H3_CLEANLY_GONE: Partial<MonState> = { nodes: [{ name: 'h3', online: false }] };

describe('notify of ganeti-node', { concurrency: 3 }, () => {
  for (const [title, list] of [
    ['only h3', 'h3'],
    ['no node (a blank)', ' '],
    ['h3 twice', 'h3 h3'],
    ['h3 by its full name', 'h3.lab.test'],
    ['h3 in capitals', 'H3'],
    ['h3 and an unknown node', 'h3 h9'],
    ['only an unknown node', 'nobody'],
    ['this node', 'h1'],
  ] as const) {
    onMaster(`marks the fenced h3 offline once if it names ${title}`, {}, async (world, luxid) => {
      fence(world, 'h3');
      assertExit(await world.run('ganeti-node', 'notify', { meta: postStop(list) }), 0, /^$/);
      assert.deepEqual(offlined(luxid), ['h3.lab.test']);
      assertExit(await world.run('ganeti-node', 'notify', { meta: postStop(list) }), 0);
      assert.equal(luxid.jobs.length, 1);
    });

    onMaster(`marks no member offline if it names ${title}`, {}, async (world, luxid) => {
      assertExit(await world.run('ganeti-node', 'notify', { meta: postStop(list) }), 0);
      assert.deepEqual(luxid.jobs, []);
    });
  }

  for (const key of ['stopped', null]) {
    onMaster(
      `marks no node offline after a clean shutdown, with the key operation ${key ?? 'absent'}`,
      {},
      async (world, luxid) => {
        world.pacemaker(H3_CLEANLY_GONE);
        assertExit(await world.run('ganeti-node', 'notify', { meta: postStop('h3', key) }), 0);
        assertExit(await monitor(world), 0);
        assert.deepEqual(luxid.jobs, []);
      },
    );
  }

  onMaster('marks no node offline without an event in the fencing history', {}, async (world, luxid) => {
    world.pacemaker(H3_CLEANLY_GONE);
    const run = await world.run('ganeti-node', 'notify', { meta: postStop('h3') });
    assertExit(run, 0);
    assert.match(run.stderr, /GNH309 .*h3/);
    assertExit(await monitor(world), 0);
    assert.deepEqual(luxid.jobs, []);
  });

  for (const [occasion, options] of [
    ['on a pre-notification', { meta: { ...postStop('h3'), notify_type: 'pre' } }],
    ['without notify variables', {}],
    ['without any variable', { bare: true }],
  ] as const) {
    onMaster(`succeeds and does nothing ${occasion}`, {}, async (world, luxid) => {
      fence(world, 'h3');
      const callsBefore = world.calls().length;
      const run = await world.run('ganeti-node', 'notify', options);
      assert.deepEqual([run.code, run.stdout, run.reason], [0, '', '']);
      assert.equal(world.calls().length, callsBefore);
      assert.deepEqual(luxid.jobs, []);
    });
  }
});
