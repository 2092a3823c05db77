// The master of a large cluster with one failed node, on which the real gnt-ha can plan repairs.

import { realpathSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { clusterOnWorld } from '../luxi-cluster/on-world.ts';
import type { LuxiCluster } from '../luxi-cluster/server.ts';
import { makeWorld, type World } from '../programs/world.ts';
import { clusterThatLost, LOST, nodeName } from './repair-cluster.ts';

export interface RepairWorld {
  readonly world: World;
  readonly luxid: LuxiCluster;
  close(): Promise<void>;
}

/**
 * Creates the master of a cluster with one failed node. That node was fenced, is not a member and does not answer.
 */
export async function worldThatLost(nodes: number, instances: number): Promise<RepairWorld> {
  const world = await makeWorld({ size: nodes, candidates: [1, 2, 3] });
  const lost = `h${LOST}`;
  world.pacemaker({
    nodes: [{ name: lost, online: false }],
    fencings: [{ target: lost, completed: new Date(Date.now() - 60_000) }],
    masterOn: 'h1',
  });
  world.put('/var/lib/ganeti/ssconf_offline_nodes', `${nodeName(LOST)}\n`);
  world.put(
    '/var/lib/ganeti/ssconf_online_nodes',
    world.nodes
      .filter((name) => name !== nodeName(LOST))
      .map((name) => `${name}\n`)
      .join(''),
  );
  // Runs these programs without the wrapper that records their calls. Nobody reads the records here, and an extra
  // process would add time that a real cluster does not need.
  for (const program of ['crm_mon', 'crm_node', 'cibadmin']) {
    const path = join(world.root, 'usr/sbin', program);
    rmSync(path);
    symlinkSync(realpathSync(join(world.root, 'behaviour', program)), path);
  }
  // `gnt-ha repair` asks the other candidates whether one of them has a newer configuration.
  for (const candidate of ['h2', 'h3']) await world.confd(candidate);
  const luxid = await clusterOnWorld(world, clusterThatLost(nodes, instances), { remembered: true });
  return {
    world,
    luxid,
    close: async () => {
      await luxid.close();
      await world.close();
    },
  };
}
