// A master with a dead node and instances to repair, and the steps that the tests of repairs share.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { addSnapshotToFencingHistory } from '../../src/cluster/rules/fencing-proof.ts';
import { LOCAL_FENCING_HISTORY_FILE } from '../../src/env/paths.ts';
import type { RepairState } from '../../src/state/repair-state.ts';
import type { ClusterDescription, InstanceDescription } from '../luxi-cluster/description.ts';
import { clusterOnWorld } from '../luxi-cluster/on-world.ts';
import type { LuxiCluster } from '../luxi-cluster/server.ts';
import { inWorld } from './in-world.ts';
import type { DaemonRun } from './maintenance-daemon.ts';
import { until } from './wait-until.ts';
import { fence } from './watching-master.ts';
import type { World } from './world.ts';

export const AUTOREPAIR = 'ganeti:watcher:autorepair:';

/** A DRBD instance. Its primary node is the dead h3, its secondary node is h1. */
export const WEB: InstanceDescription = {
  name: 'web.lab.test',
  template: 'drbd',
  pnode: 'h3.lab.test',
  snode: 'h1.lab.test',
};

/**
 * Returns a cluster with the master h1. h3 was fenced and is marked offline. `change` replaces fields of this
 * description.
 */
function describedCluster(change: Partial<ClusterDescription> = {}): ClusterDescription {
  return {
    tags: [`${AUTOREPAIR}failover`],
    defaultIallocator: 'hail',
    nodes: [{ name: 'h1.lab.test' }, { name: 'h2.lab.test' }, { name: 'h3.lab.test', offline: true }],
    instances: [WEB],
    ...change,
  };
}

/** A fencing is a proof only for a host whose agent has seen the node as a member before. */
export function rememberMembers(world: World): void {
  const nodes = world.nodes.map((name) => ({ name: name.replace(/\..*/, ''), online: true, pending: false }));
  const ring = Number(readFileSync(`${world.root}/var/lib/corosync/ringid_1`).readBigUInt64LE());
  const seen = addSnapshotToFencingHistory(
    undefined,
    { nodes, ring, fenceEvents: [], fenceHistoryKnown: true },
    Date.now(),
  );
  world.put(LOCAL_FENCING_HISTORY_FILE, JSON.stringify(seen));
}

/** Defines a test on the master of such a cluster. luxid answers as this cluster would. */
export function withRepairs(
  title: string,
  change: Partial<ClusterDescription>,
  body: (world: World, luxid: LuxiCluster) => Promise<void>,
): void {
  inWorld(title, {}, async (world) => {
    world.put('/var/lib/ganeti/ssconf_offline_nodes', 'h3.lab.test\n');
    rememberMembers(world);
    fence(world, 'h3');
    const luxid = await clusterOnWorld(world, describedCluster(change));
    try {
      await body(world, luxid);
    } finally {
      await luxid.close();
    }
  });
}

/** Returns the submitted opcodes, without changes of tags. */
export function steps(luxid: LuxiCluster): readonly string[] {
  return luxid.queue.jobs.flatMap(({ ops }) =>
    ops.map(({ OP_ID }) => OP_ID).filter((id) => !id.startsWith('OP_TAGS_')),
  );
}

/** Repair jobs start, and run until the test ends them. */
export function stepsTakeLong(luxid: LuxiCluster): void {
  luxid.queue.script = ({ OP_ID }) => (OP_ID.startsWith('OP_TAGS_') ? undefined : { kind: 'running' });
}

/** Starts the maintenance daemon on the master. ConfD on h3 does not answer, as if h3 were dead. */
export async function maintain(world: World): Promise<DaemonRun> {
  for (const node of ['h1', 'h2']) await world.confd(node);
  return world.maintenanceDaemon();
}

/** What the last pass of the daemon left. */
export function repairState(world: World): RepairState | undefined {
  const text = world.read('/run/ganeti-ha/repair.json');
  return text === undefined ? undefined : JSON.parse(text);
}

/** Ganeti writes its configuration again at each change. The daemon then starts the next pass soon. */
export function changeConfiguration(world: World): void {
  const path = '/var/lib/ganeti/config.data';
  world.put(path, world.read(path) ?? '');
}

/** Waits for the end of the next pass, and returns what it left. */
export async function nextPass(world: World): Promise<RepairState> {
  const last = repairState(world)?.atMs;
  if (last !== undefined) changeConfiguration(world);
  await until(() => repairState(world) !== undefined && repairState(world)?.atMs !== last, 'a repair pass');
  return repairState(world) ?? assert.fail('no pass');
}
