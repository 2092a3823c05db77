// When the master daemons of another node count as stopped.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { type Attempt, DONE, failure } from '../../../src/env/attempt.ts';
import type { Env } from '../../../src/env/env.ts';
import { ensureMasterDaemonsStopped } from '../../../src/nodes/stop-master-daemons.ts';
import { type IdleCluster, idleCluster } from '../idle-cluster.ts';

const STOP_DAEMONS = ['stop-daemon h1 luxid', 'stop-daemon h1 wconfd'];
const STOP_ALL = [...STOP_DAEMONS, 'remove-master-ip h1'];

/** Deposes the master h1 from h2. */
function depose(cluster: IdleCluster, stop: (env: Env) => Attempt, { hasHook = true } = {}) {
  return cluster.on('h2', (env) => {
    const httpsPost: Env['net']['httpsPost'] = async (post) =>
      hasHook || !post.path.includes('hooks')
        ? await env.net.httpsPost(post)
        : { kind: 'ok', value: { status: 200, body: '[true, []]' } };
    const noded = { env: { ...env, net: { ...env.net, httpsPost } }, address: cluster.host('h1').address };
    return ensureMasterDaemonsStopped(noded, async () => stop(env));
  });
}

/** Returns a stop that succeeds at once, and has these effects two seconds later. */
function stopSlowly(cluster: IdleCluster, commands: readonly string[]): (env: Env) => Attempt {
  return ({ clock }) => {
    void clock.sleep(2_000).then(() => cluster.command(...commands));
    return DONE;
  };
}

describe('deposing a master', () => {
  for (const hasHook of [true, false]) {
    const how = hasHook ? 'by the hook' : 'by the pid file';

    it(`stops nothing on a node that runs no master, as seen ${how}`, async () => {
      const cluster = await idleCluster();
      cluster.command(...STOP_ALL);
      await cluster.pass(1);
      assert.deepEqual(await depose(cluster, () => assert.fail('stopped'), { hasHook }), DONE);
    });

    it(`waits until the daemons have ended, as seen ${how}`, async () => {
      const cluster = await idleCluster();
      assert.deepEqual(await depose(cluster, stopSlowly(cluster, STOP_ALL), { hasHook }), DONE);
    });

    it(`fails if noded reports success but the daemons stay, as seen ${how}`, async () => {
      const result = await depose(await idleCluster(), () => DONE, { hasHook });
      assert.deepEqual(result, failure(hasHook ? 'they did not stop' : 'their state is unknown'));
    });
  }

  it('says that the node keeps the master IP', async () => {
    const cluster = await idleCluster();
    assert.deepEqual(await depose(cluster, stopSlowly(cluster, STOP_DAEMONS)), { kind: 'keeps-ip' });
  });

  it('returns the failure of the stop', async () => {
    assert.deepEqual(await depose(await idleCluster(), () => failure('refused')), failure('refused'));
  });

  it('does not take a silent noded for a stopped master', async () => {
    const cluster = await idleCluster();
    cluster.command('stop-daemon h1 noded');
    assert.deepEqual(await depose(cluster, () => DONE), failure('their state is unknown'));
  });
});
