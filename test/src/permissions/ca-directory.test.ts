// Tests when the daemon adds the ACL entry to the directory of CA certificates.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { createCaDirectoryHider } from '../../../src/permissions/ca-directory.ts';
import { idleCluster } from '../idle-cluster.ts';

it('the ACL entry is added once, and only after observe mode has ended', async () => {
  const cluster = await idleCluster();
  const countRuns = () => cluster.effects('run').filter((text) => text.includes('systemd-tmpfiles')).length;

  const runs = await cluster.on('h1', async (env) => {
    const hide = createCaDirectoryHider(env);
    const counts: number[] = [];
    for (const tags of ['ocf:observe-only\n', '', '']) {
      cluster.host('h1').disk.put('/var/lib/ganeti/ssconf_cluster_tags', tags);
      hide();
      await env.clock.sleep(3_000);
      counts.push(countRuns());
    }
    return counts;
  });
  assert.deepEqual(runs, [0, 1, 1]);
});
