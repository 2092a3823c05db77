// Runs `gnt-ha report --bug` on a master with instances to repair, and repeats the decisions from its file.

import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { describe } from 'node:test';
import * as v from 'valibot';
import type { ClusterDescription } from '../luxi-cluster/description.ts';
import { WHY_SHAPE } from '../src/cli/json-shapes.ts';
import { assertExit } from './agent-run.ts';
import { AUTOREPAIR, WEB, withRepairs } from './repair-world.ts';
import type { World } from './world.ts';

const FILE = '/root/cluster.json';

const H1 = 'h1.lab.test';
const H2 = 'h2.lab.test';
const H3 = 'h3.lab.test';

/** h3 is dead. luxid sends no number for the free disk space of h2. */
const CLUSTER: Partial<ClusterDescription> = {
  hypervisor: 'kvm',
  nodes: [{ name: H1 }, { name: H2, disk: Number.POSITIVE_INFINITY }, { name: H3, offline: true }],
  instances: [
    WEB,
    { name: 'busy.lab.test', template: 'sharedfile', pnode: H3 },
    { name: 'fine.lab.test', template: 'sharedfile', pnode: H1 },
    {
      name: 'huge.lab.test',
      template: 'sharedfile',
      pnode: H3,
      memory: 4_000_000,
      tags: [`${AUTOREPAIR}pending:failover:id-1:1700000000:`],
    },
    { name: 'local.lab.test', template: 'plain', pnode: H3 },
    { name: 'mirror.lab.test', template: 'drbd', pnode: H1, snode: H3 },
    { name: 'resting.lab.test', template: 'sharedfile', pnode: H3, tags: [`${AUTOREPAIR}suspend`] },
    { name: 'shop.lab.test', template: 'sharedfile', pnode: H3 },
  ],
};

/** Returns the plan for each instance that has one. Each run has its own time. */
async function decide(world: World, ...words: readonly string[]) {
  // The commands run in turn. Together they could exceed their time limits on a busy machine.
  const runs = [];
  for (const { name } of CLUSTER.instances ?? []) {
    runs.push(await world.gntHa('why', name, '-o', 'json', ...words));
  }

  return runs.flatMap(({ stdout }) => {
    const [answer] = JSON.parse(stdout.replaceAll(/:ID:\d+:/g, ':ID:TIME:'));
    return v.parse(WHY_SHAPE, answer).repair ?? [];
  });
}

describe('gnt-ha report --bug', { concurrency: 2 }, () => {
  withRepairs(
    'lets another host make the same decisions about all instances',
    CLUSTER,
    async (world, luxid) => {
      luxid.queue.script = () => ({ kind: 'running' });
      luxid.queue.submit([{ OP_ID: 'OP_INSTANCE_STARTUP', instance_name: 'busy.lab.test' }]);
      assertExit(await world.gntHa('report', '--bug', FILE), 0);
      const live = await decide(world);
      assert.deepEqual(
        live
          .map(({ instance, next }) =>
            `${instance} ${next.wait ?? next.step ?? next.kind} ${next.target ?? ''}`.trim(),
          )
          .sort(),
        [
          'busy.lab.test other-job',
          'huge.lab.test no-resources',
          'local.lab.test tag',
          'mirror.lab.test replace-secondary',
          'resting.lab.test none',
          `shop.lab.test failover ${H2}`,
          'web.lab.test failover',
        ],
      );
      rmSync(join(world.root, 'var/lib/ganeti'), { recursive: true });
      assert.deepEqual(await decide(world, '--from', FILE), live);
    },
  );

  withRepairs(
    'saves no parameter of a hypervisor or an OS, and no secret of DRBD',
    CLUSTER,
    async (world, luxid) => {
      luxid.queue.script = () => ({ kind: 'running' });
      const osparams = { password: 'the-secret-of-a-job' };
      luxid.queue.submit([{ OP_ID: 'OP_INSTANCE_SET_PARAMS', instance_name: 'fine.lab.test', osparams }]);
      assertExit(await world.gntHa('report', '--bug', FILE), 0);
      assert.equal(
        new Set(world.read('/var/lib/ganeti/config.data')?.match(/the-secret-of-[\w-]+/g)).size,
        4,
      );
      assert.match(world.read(FILE) ?? '', /fine\.lab\.test/);
      assert.doesNotMatch(world.read(FILE) ?? '', /the-secret-of|osparams|hvparams/);
    },
  );

  withRepairs('says so if luxid does not tell the instances', CLUSTER, async (world) => {
    world.remove('/var/run/ganeti/socket/ganeti-query');
    assert.match(
      (await world.gntHa('report', '--bug', FILE)).stdout,
      /^The file lacks the state of the instances/m,
    );
    const { stdout } = await world.gntHa('why', 'web', '--from', FILE);
    assert.match(stdout, /^The state of web\.lab\.test is unknown/);
  });
});
