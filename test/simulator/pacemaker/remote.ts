// Pacemaker Remote nodes, and the connections to them.

import { update } from '../world/world.ts';
import {
  type Cluster,
  copyHistory,
  flagsOf,
  type Member,
  markChanged,
  type NodeStatus,
  type Partition,
} from './model.ts';

/** The times of the connections that `gnt-ha setup` configures. A dead node is noticed after 20 to 30 s. */
const DETECTION_MS = 25_000;

const ATTEMPT_MS = 15_000;

const RECONNECT_MS = 120_000;

const CHECK_MS = 500;

/**
 * Simulates the connections to Pacemaker Remote nodes. A connection belongs to a whole partition here, so it needs no
 * time to move to another member. An attempt to connect delays no other action.
 */
export function watchRemoteNodes(cluster: Cluster, changed: (partition: Partition) => void): void {
  const { world, members } = cluster;
  const remote = members.filter(({ isRemote }) => isRemote);
  const check = (): void => {
    const running = members.filter((member) => !member.isRemote && member.pacemaker === 'running');
    for (const partition of new Set(running.flatMap((member) => member.partition ?? []))) {
      const inPartition = running.filter((member) => member.partition === partition);
      for (const status of remote.flatMap(({ name }) => partition.nodes.get(name) ?? [])) {
        const connector = inPartition.find(({ host }) => world.connected(host, status.member.host));
        const step = status.inCcm ? keepConnection : tryConnection;
        if (step(cluster, partition, status, status.member.pacemaker === 'running' ? connector : undefined)) {
          changed(partition);
        }
      }
    }
    world.clock.after(CHECK_MS, check);
  };
  if (remote.length > 0) check();
}

/** Returns whether the connection has ended. `connector`: a member that reaches the daemon on the remote node. */
function keepConnection(
  { world }: Cluster,
  partition: Partition,
  status: NodeStatus,
  connector: Member | undefined,
): boolean {
  const { member, connection } = status;
  const nowMs = world.clock.now();
  if (connector !== undefined && connection?.run === member.run) {
    member.partition = partition;
    update(status, { history: member.history, connection: { run: member.run, answeredMs: nowMs } });
    return false;
  }
  if (member.partition === partition) member.partition = undefined;
  if (status.crmd && nowMs - (connection?.answeredMs ?? 0) < DETECTION_MS) return false;
  update(status, { inCcm: false, crmd: false, join: 'down', history: copyHistory(status.history) });
  world.log(partition.dc?.host, `pacemaker: connection to ${member.name} ended`);
  return true;
}

/** Returns whether the node is connected now. An unclean node must be fenced first. */
function tryConnection(
  { world, configuration }: Cluster,
  partition: Partition,
  status: NodeStatus,
  connector: Member | undefined,
): boolean {
  const { member, connection } = status;
  const nowMs = world.clock.now();
  const isDue = (nowMs - (connection?.answeredMs ?? 0)) % (RECONNECT_MS + ATTEMPT_MS) >= RECONNECT_MS;
  const isConnecting =
    partition.quorate && (!status.seen || (isDue && !flagsOf(status, configuration).unclean));
  if (isConnecting !== status.connecting) markChanged(partition);
  status.connecting = isConnecting;
  if (!isConnecting || connector === undefined) return false;
  update(member, { partition, fencings: [...connector.fencings], properties: connector.properties });
  update(status, { seen: true, inCcm: true, crmd: true, join: 'member', expected: 'member' });
  update(status, { fenced: false, connecting: false, history: member.history });
  status.connection = { run: member.run, answeredMs: nowMs };
  world.log(connector.host, `pacemaker: connected to ${member.name}`);
  return true;
}

/** The output of `cibadmin --query --xpath /cib/status/node_state --no-children`, as far as ganeti-ha reads it. */
export function nodeStatesXml({ nodes }: Partition): string {
  const lines = [...nodes.values()].map(
    ({ member, inCcm, fenced }) =>
      `  <node_state uname="${member.name}" in_ccm="${inCcm}" node_fenced="${fenced === true ? 1 : 0}"/>\n`,
  );
  return `<xpath-query>\n${lines.join('')}</xpath-query>\n`;
}
