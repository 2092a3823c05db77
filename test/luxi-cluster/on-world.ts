// Puts the cluster behind this luxid on a simulated master: with its config.data, and a noded on each node.

import assert from 'node:assert/strict';
import { type NodedServer, nodedServer } from '../programs/noded-server.ts';
import type { World } from '../programs/world.ts';
import { type Cluster, isAnswering } from './cluster.ts';
import { formatConfigData } from './config-data.ts';
import type { ClusterDescription } from './description.ts';
import { formatListOfCopies } from './list-of-copies.ts';
import { answerOnNode } from './noded.ts';
import type { JobQueue } from './queue.ts';
import { type LuxiCluster, type LuxiClusterOptions, luxiCluster } from './server.ts';

const LUXI_SOCKET = '/var/run/ganeti/socket/ganeti-query';

const DATA = '/var/lib/ganeti';

export interface ClusterOnWorld extends LuxiCluster {
  /** Finds the noded of a node by its full or its short name. */
  noded(node: string): NodedServer;
}

/**
 * config.data, the list of DRBD copies and the nodes follow the cluster at each call of luxid. So they also show
 * what a test has changed.
 */
export async function clusterOnWorld(
  world: Pick<World, 'root' | 'put' | 'address'>,
  description: ClusterDescription,
  options: LuxiClusterOptions = {},
): Promise<ClusterOnWorld> {
  let written = '';
  let following = Promise.resolve();
  const follow = async (): Promise<void> => {
    const text = formatConfigData(cluster, world.address);
    if (text !== written) {
      world.put('/answers/cibadmin', formatListOfCopies(cluster));
      world.put(`${DATA}/config.data`, text);
    }
    written = text;
    // A dead node accepts no connection.
    for (const node of cluster.nodes) await noded(node.name)[isAnswering(node) ? 'open' : 'close']();
  };
  const onCall = (): Promise<void> => {
    following = following.then(follow);
    return following;
  };
  const luxid = await luxiCluster(world.root + LUXI_SOCKET, description, { ...options, onCall });
  const { cluster, queue, close: closeLuxid } = luxid;
  keepSerialFile(queue, world);
  const servers = await startNodeds(cluster, world);
  const noded = (node: string): NodedServer => servers.get(cluster.node(node).name) ?? assert.fail(node);
  await onCall();
  const close = async (): Promise<void> => {
    await closeLuxid();
    await following;
    await Promise.all([...servers.values()].map((server) => server.close()));
  };
  return Object.assign(luxid, { noded, close, [Symbol.asyncDispose]: close });
}

/** luxid writes the id of each new job into a file. */
function keepSerialFile(queue: JobQueue, { put }: Pick<World, 'put'>): void {
  const { submit } = queue;
  put(`${DATA}/queue/serial`, '0\n');
  queue.submit = (ops) => {
    const id = submit(ops);
    put(`${DATA}/queue/serial`, `${id}\n`);
    return id;
  };
}

async function startNodeds(
  cluster: Cluster,
  { address }: Pick<World, 'address'>,
): Promise<ReadonlyMap<string, NodedServer>> {
  const servers = new Map<string, NodedServer>();
  for (const node of cluster.nodes) {
    const answer = (name: string, args: unknown) => answerOnNode(cluster, node, name, args);
    servers.set(node.name, await nodedServer(address(node.name), { answer }));
  }
  return servers;
}
