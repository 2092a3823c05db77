// Tests that the simulated Pacemaker sends the same notifications as the real one.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { readNotification } from '../../../src/ocf/call.ts';
import { type ScriptedCluster, scriptedCluster } from './scripted-cluster.ts';

/** Runs `happens` on an idle cluster. Returns the notifications of the next `ms` milliseconds. */
async function after(cluster: ScriptedCluster, act: () => void, ms = 20_000): Promise<readonly string[]> {
  const sinceMs = cluster.world.clock.now();
  act();
  await cluster.run(ms);
  return cluster.notifies(sinceMs);
}

function kill({ world, host }: ScriptedCluster, ...names: readonly string[]): () => void {
  return () => {
    for (const name of names) world.powerOff(host(name));
  };
}

describe('the simulated Pacemaker notifies the clone like the real one', () => {
  it('about a fenced node: pre-stop before the fencing, post-stop after it', async () => {
    const cluster = await scriptedCluster(3, { fenceMs: 5_000 });
    const sinceMs = cluster.world.clock.now();
    const reported = await after(cluster, kill(cluster, 'h3'));
    assert.deepEqual(reported, [
      'h1 pre/stop start=[ ] stop=[h3] stop',
      'h2 pre/stop start=[ ] stop=[h3] stop',
      'h1 post/stop start=[ ] stop=[h3] stonith',
      'h2 post/stop start=[ ] stop=[h3] stonith',
    ]);
    const [pre, , post] = cluster.calls.filter(({ ms, action }) => ms >= sinceMs && action === 'notify');
    assert.ok(pre !== undefined && post !== undefined);
    assert.ok(post.ms - pre.ms >= 5_000, 'it waits for the fencing');
    assert.equal(post.vars.OCF_RESKEY_CRM_meta_notify_active_uname, 'h1 h2 h3', 'the state before');
    assert.deepEqual(readNotification(post.vars)?.stop, ['h3']);
    assert.equal(post.vars.OCF_RESKEY_CRM_meta_notify_stop_resource, 'ganeti-node:2');
    assert.equal(post.vars.OCF_RESKEY_CRM_meta_notify_inactive_resource, 'ganeti-node:2');
    assert.equal(post.vars.OCF_RESKEY_CRM_meta_notify_promote_resource, ' ', 'an empty list is one space');
  });

  it('about two nodes that fail together: pre-stop names both, post-stop only one', async () => {
    for (const [size, dead, named] of [
      [5, ['h4', 'h5'], 'h4'],
      [5, ['h2', 'h5'], 'h2'],
    ] as const) {
      const cluster = await scriptedCluster(size);
      const reported = await after(cluster, kill(cluster, ...dead));
      const survivors = ['h1', 'h2', 'h3', 'h4', 'h5'].filter(
        (name) => !dead.some((deadName) => deadName === name),
      );
      assert.deepEqual(reported, [
        ...survivors.map((name) => `${name} pre/stop start=[ ] stop=[${dead.join(' ')}] stop`),
        ...survivors.map((name) => `${name} post/stop start=[ ] stop=[${named}] stonith`),
      ]);
    }
  });

  it('about a fenced node and a node that goes to standby: post-stop names only the fenced one', async () => {
    const cluster = await scriptedCluster(5);
    const reported = await after(
      cluster,
      () => {
        cluster.world.powerOff(cluster.host('h5'));
        // Corosync reports the loss of h5 after 10.89 s, and Pacemaker plans the transition 0.1 s later. The standby
        // comes in between, so it is part of the same transition.
        cluster.world.clock.after(10_900, () => cluster.pacemaker.setStandby('h2', true));
      },
      30_000,
    );
    assert.ok(reported.includes('h1 pre/stop start=[ ] stop=[h2 h5] stop'), reported.join('\n'));
    assert.ok(reported.includes('h1 post/stop start=[ ] stop=[h5] stonith'), reported.join('\n'));
    assert.deepEqual(
      reported.filter((line) => line.includes('stopped')),
      [],
    );
  });

  it('about a failed fencing: pre-stop at each attempt, post-stop only after a success', async () => {
    let isRefusing = true;
    const cluster = await scriptedCluster(3, {
      faults: { fence: () => (isRefusing ? { ok: false, ms: 1_000 } : undefined) },
    });
    const before = await after(cluster, kill(cluster, 'h3'), 18_000);
    const pre = before.filter((line) => line.startsWith('h1 pre/stop'));
    assert.ok(pre.length >= 4, `${pre.length} rounds`);
    assert.deepEqual(
      before.filter((line) => line.includes('post')),
      [],
    );
    isRefusing = false;
    const later = await after(cluster, () => {}, 5_000);
    assert.deepEqual(later.at(-1), 'h2 post/stop start=[ ] stop=[h3] stonith');
  });

  for (const [title, act] of [
    ['standby', ({ pacemaker }: ScriptedCluster) => pacemaker.setStandby('h3', true)],
    ['a clean shutdown', ({ pacemaker }: ScriptedCluster) => pacemaker.stop('h3')],
    ['a ban', ({ pacemaker }: ScriptedCluster) => pacemaker.ban('ganeti-node', 'h3')],
  ] as const) {
    it(`about ${title}: post-stop has the key operation stopped`, async () => {
      const cluster = await scriptedCluster(3);
      const reported = await after(cluster, () => act(cluster));
      assert.deepEqual(reported, [
        'h1 pre/stop start=[ ] stop=[h3] stop',
        'h2 pre/stop start=[ ] stop=[h3] stop',
        'h3 pre/stop start=[ ] stop=[h3] stop',
        'h1 post/stop start=[ ] stop=[h3] stopped',
        'h2 post/stop start=[ ] stop=[h3] stopped',
      ]);
    });
  }

  it('about a failed monitor: stop and start of the same node', async () => {
    const cluster = await scriptedCluster(3);
    cluster.fails.set('h1 ganeti-node monitor', 1);
    await cluster.run(1_000);
    const reported = await after(
      cluster,
      () => {
        cluster.world.clock.after(19_000, () => cluster.fails.clear());
      },
      22_000,
    );
    const h2 = reported.filter((line) => line.startsWith('h2 '));
    assert.deepEqual(h2, [
      'h2 pre/stop start=[h1] stop=[h1] stop',
      'h2 post/stop start=[h1] stop=[h1] stopped',
      'h2 pre/start start=[h1] stop=[h1] start',
      'h2 post/start start=[h1] stop=[h1] running',
    ]);
  });

  it('about a node that joins: before the start to the others, after it to all nodes', async () => {
    const cluster = await scriptedCluster(3);
    await after(cluster, kill(cluster, 'h3'));
    const reported = await after(cluster, () => cluster.world.powerOn(cluster.host('h3')));
    assert.deepEqual(reported, [
      'h1 pre/start start=[h3] stop=[ ] start',
      'h2 pre/start start=[h3] stop=[ ] start',
      'h1 post/start start=[h3] stop=[ ] running',
      'h2 post/start start=[h3] stop=[ ] running',
      'h3 post/start start=[h3] stop=[ ] running',
    ]);
  });

  it('about a disabled clone: only before the stop', async () => {
    const cluster = await scriptedCluster(3);
    const reported = await after(cluster, () => cluster.pacemaker.disable('ganeti-node'));
    assert.deepEqual(
      reported,
      ['h1', 'h2', 'h3'].map((name) => `${name} pre/stop start=[ ] stop=[h1 h2 h3] stop`),
    );
  });

  it('about lost quorum: only before the stop', async () => {
    const cluster = await scriptedCluster(3);
    const reported = await after(cluster, kill(cluster, 'h2', 'h3'));
    assert.deepEqual(reported, ['h1 pre/stop start=[ ] stop=[h1 h2 h3] stop']);
  });

  it('not at all about a node that fails without fencing', async () => {
    const cluster = await scriptedCluster(3, { stonithEnabled: false });
    assert.deepEqual(await after(cluster, kill(cluster, 'h3'), 30_000), []);
  });

  it('unless a fault drops a notification or delivers it twice', async () => {
    const cluster = await scriptedCluster(3, {
      faults: { notify: ({ node }) => (node === 'h1' ? 'lose' : 'twice') },
    });
    assert.deepEqual(await after(cluster, kill(cluster, 'h3')), [
      'h2 pre/stop start=[ ] stop=[h3] stop',
      'h2 pre/stop start=[ ] stop=[h3] stop',
      'h2 post/stop start=[ ] stop=[h3] stonith',
      'h2 post/stop start=[ ] stop=[h3] stonith',
    ]);
  });
});
