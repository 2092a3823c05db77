// The master of a large cluster with one failed node, on which the real gnt-ha can plan repairs.

import { realpathSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { type LuxiCluster, luxiCluster } from '../luxi-cluster/server.ts';
import { makeWorld, type World } from '../programs/world.ts';
import { clusterThatLost, LOST, nodeName } from './repair-cluster.ts';

/** The test harness has addresses only for this many nodes. */
const ADDRESSES = 20;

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
  const address = (name: string, index: number): string =>
    index < ADDRESSES ? world.address(name) : `127.99.${index >> 8}.${index & 255}`;
  const addresses = world.nodes.map((name, index) => `${name} ${address(name, index)}\n`).join('');
  for (const key of ['node_primary_ips', 'node_secondary_ips'])
    world.put(`/var/lib/ganeti/ssconf_${key}`, addresses);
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
  const socket = join(world.root, 'var/run/ganeti/socket/ganeti-query');
  const luxid = await luxiCluster(socket, clusterThatLost(nodes, instances), { remembered: true });
  return {
    world,
    luxid,
    close: async () => {
      await luxid.close();
      await world.close();
    },
  };
}
