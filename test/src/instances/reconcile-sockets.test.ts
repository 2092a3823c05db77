// What a pass does about interrupted migrations and mirrors, with a simulated luxid and a noded on each node.

import assert from 'node:assert/strict';
import { runRepairPass } from '../../../src/repair/pass.ts';
import type { ClusterInstance, Qemu } from '../../luxi-cluster/cluster.ts';
import type { ClusterOnWorld } from '../../luxi-cluster/on-world.ts';
import { fails, runsLong } from '../../luxi-cluster/queue.ts';
import type { World } from '../../programs/world.ts';
import { mortal, REQUEST } from '../repair/on-master.ts';
import { ARRIVED, beforeListing, H2, H3, RECEIVING, refuse, SENT, WEB, withInstance } from './on-cluster.ts';

/** Runs one pass, and returns what it did for migrations and mirrors. */
async function pass(world: World): Promise<readonly string[]> {
  const report = await runRepairPass({ ...REQUEST, env: mortal(world.root).env });
  return report.kind === 'refused'
    ? assert.fail(report.text)
    : report.value.reconciled.events.map(({ did }) => did);
}

/** Leaves these processes on the source h3 and on the target h2. */
function interrupt({ cluster }: ClusterOnWorld, source: Qemu, target: Qemu | undefined): ClusterInstance {
  const web = Object.assign(cluster.instance('web'), { running: false });
  web.processes.set(H3, source);
  if (target !== undefined) web.processes.set(H2, target);
  return web;
}

function changesOn(luxid: ClusterOnWorld, node: string): readonly string[] {
  const changing = ['instance_shutdown', 'instance_finalize_migration_dst'];
  return luxid.noded(node).functions.filter((name) => changing.includes(name));
}

function assertUntouched(luxid: ClusterOnWorld): void {
  assert.deepEqual([changesOn(luxid, H2), changesOn(luxid, H3), luxid.queue.jobs], [[], [], []]);
}

withInstance(
  'a finished migration is adopted on its target, after its source has ended',
  async (luxid, world) => {
    const web = interrupt(luxid, SENT, ARRIVED);
    assert.deepEqual(await pass(world), ['leftover-ended', 'cleanup']);
    assert.deepEqual([web.pnode, web.running], [H2, true]);
    assert.deepEqual(
      [changesOn(luxid, H2), changesOn(luxid, H3)],
      [['instance_finalize_migration_dst'], ['instance_shutdown']],
    );
  },
);

withInstance('a leftover is killed without ACPI, so that it cannot write any more', async (luxid, world) => {
  interrupt(luxid, SENT, ARRIVED);
  await pass(world);
  const { functions, given } = luxid.noded(H3);
  assert.partialDeepStrictEqual(given[functions.indexOf('instance_shutdown')], [
    { hvparams: { acpi: false } },
    0,
  ]);
});

withInstance("Ganeti's cleanup is not started while the source has its process", async (luxid, world) => {
  interrupt(luxid, SENT, ARRIVED);
  refuse(luxid, H3, 'instance_shutdown');
  assert.deepEqual([await pass(world), luxid.queue.jobs], [[], []]);
});

withInstance('the source is ended even if the target gets no runtime file', async (luxid, world) => {
  interrupt(luxid, SENT, ARRIVED);
  refuse(luxid, H2, 'instance_finalize_migration_dst');
  assert.deepEqual(await pass(world), ['leftover-ended', 'cleanup']);
});

withInstance('a target that starts its guest before the second look is not killed', async (luxid, world) => {
  const web = interrupt(luxid, SENT, RECEIVING);
  beforeListing(luxid, H2, (number) => number === 2 && web.processes.set(H2, ARRIVED));
  await pass(world);
  assertUntouched(luxid);
});

withInstance('a source that is woken before the second look is not killed', async (luxid, world) => {
  const web = interrupt(luxid, SENT, undefined);
  beforeListing(luxid, H3, (number) => number === 2 && web.processes.set(H3, { ...SENT, status: 'running' }));
  await pass(world);
  assertUntouched(luxid);
});

withInstance('nothing is killed if a job begins during the second look', async (luxid, world) => {
  interrupt(luxid, SENT, ARRIVED);
  luxid.queue.script = runsLong('OP_INSTANCE_MIGRATE');
  const migration = { OP_ID: 'OP_INSTANCE_MIGRATE', instance_name: WEB.name };
  beforeListing(luxid, H3, (number) => number === 2 && luxid.queue.submit([migration]));
  assert.deepEqual([await pass(world), changesOn(luxid, H3)], [[], []]);
});

withInstance('an interrupted migration is left alone during a suspension', async (luxid, world) => {
  interrupt(luxid, SENT, ARRIVED).tags = ['ganeti:watcher:autorepair:suspend'];
  await pass(world);
  assertUntouched(luxid);
});

withInstance(
  'an interrupted migration is left alone while the job queue is drained',
  async (luxid, world) => {
    interrupt(luxid, SENT, ARRIVED);
    luxid.flags.drained = true;
    await pass(world);
    assertUntouched(luxid);
  },
);

withInstance('a failed cleanup is not repeated at once', async (luxid, world) => {
  interrupt(luxid, SENT, ARRIVED);
  luxid.queue.script = fails('OP_INSTANCE_MIGRATE');
  assert.deepEqual([await pass(world), await pass(world)], [['leftover-ended', 'cleanup'], []]);
});

withInstance(
  'a mirror that has lost its connection is reconnected, and its instance gets no tag',
  async (luxid, world) => {
    const web = Object.assign(luxid.cluster.instance('web'), { isMirrorCut: true });
    assert.deepEqual([await pass(world), await pass(world)], [['reconnect'], []]);
    assert.deepEqual([web.isMirrorCut, web.tags], [false, []]);
  },
  { ...WEB, template: 'drbd', snode: H2 },
);
