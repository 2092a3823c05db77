// When a running node is fenced.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { fenceNodeIfPermitted } from '../../../src/cluster/power.ts';
import { type IdleCluster, idleCluster } from '../idle-cluster.ts';
import { pause, ssconfOf } from './envs.ts';

/** Asks h1 to fence h3, with tags that may be outdated. Returns whether h3 has lost its power. */
async function fence(cluster: IdleCluster, resting: readonly string[] = []): Promise<boolean> {
  const result = await cluster.on('h1', (env) =>
    fenceNodeIfPermitted(env, { ...ssconfOf(env), clusterTags: [] }, 'automatic', 'h3.lab.test', resting),
  );
  assert.equal(result.kind, cluster.host('h3').on ? 'failed' : 'done');
  return !cluster.host('h3').on;
}

describe('a running node', () => {
  it('is fenced if nothing forbids it', async () => {
    assert.equal(await fence(await idleCluster()), true);
  });

  it('is not fenced if observe mode began after the caller read the tags', async () => {
    assert.equal(await fence(await idleCluster({ tags: ['ocf:observe-only'] })), false);
  });

  it('is not fenced if the quorum would depend on a node in maintenance', async () => {
    assert.equal(await fence(await idleCluster(), ['h2.lab.test']), false);
  });

  it('is not fenced during a pause', async () => {
    const cluster = await idleCluster();
    await cluster.on('h1', pause);
    assert.equal(await fence(cluster), false);
  });
});
