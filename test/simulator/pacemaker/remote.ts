// Pacemaker Remote nodes, and the connections to them.

import { REMOTE_PORT } from '../../../src/pacemaker/cib.ts';
import { update } from '../world/world.ts';
import {
  type Cluster,
  computeNodeFlags,
  copyHistory,
  listPartitions,
  type Member,
  markChanged,
  type NodeStatus,
  type Partition,
} from './model.ts';

/** The time to notice a dead node: 20 to 30 s with the connections that `gnt-ha setup` configures. */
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

  const checkPartition = (partition: Partition, running: readonly Member[]): void => {
    for (const member of remote) {
      const status = partition.nodes.get(member.name);
      if (status === undefined) continue;

      const peer = running.find(({ host }) => world.connected(host, member.host));
      const connector = member.pacemaker === 'running' ? peer : undefined;
      const step = status.inCcm ? keepConnection : tryConnection;
      const hasChanged = step(cluster, partition, status, connector);
      if (hasChanged) changed(partition);
    }
  };

  const check = (): void => {
    const running = members.filter((member) => !member.isRemote && member.pacemaker === 'running');
    for (const partition of listPartitions(running)) {
      const inPartition = running.filter((member) => member.partition === partition);
      checkPartition(partition, inPartition);
    }
    world.clock.after(CHECK_MS, check);
  };
  if (remote.length > 0) check();

  world.services.push({
    tcp: (host, port) => {
      const isListening = remote.some((member) => member.host === host && member.pacemaker === 'running');
      return port === REMOTE_PORT && isListening ? { kind: 'accepts', tls: true } : undefined;
    },
  });
}

/**
 * Monitors a connection, and returns whether it has ended. `connector` is a member that reaches the daemon on
 * the remote node.
 */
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

/**
 * Connects to a remote node when due, and returns whether that worked. An unclean node is fenced first,
 * unless the failure of its connection was cleaned up.
 */
function tryConnection(
  { world, configuration }: Cluster,
  partition: Partition,
  status: NodeStatus,
  connector: Member | undefined,
): boolean {
  const { member, connection } = status;
  const nowMs = world.clock.now();

  // Pacemaker connects to a node that has stopped cleanly with its next plan, and fences it if that fails.
  // On a host that stays on, the stop stands for a disabled connection, which is not tried.
  const hasLeft = status.seen && !status.fenced && status.expected === 'down' && connection !== undefined;
  if (hasLeft && nowMs - connection.answeredMs >= ATTEMPT_MS && !member.host.on) {
    status.seen = false;
    return true;
  }

  const isDue = (nowMs - (connection?.answeredMs ?? 0)) % (RECONNECT_MS + ATTEMPT_MS) >= RECONNECT_MS;
  const isRetried =
    status.isCleanedUp === true || (isDue && !computeNodeFlags(status, configuration).unclean);
  const isConnecting = partition.quorate && (!status.seen || isRetried);
  status.isCleanedUp = false;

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

/** Returns what ganeti-ha reads of `cibadmin --query --xpath /cib/status/node_state --no-children`. */
export function formatNodeStates({ nodes }: Partition): string {
  const lines = [...nodes.values()].map(
    ({ member, inCcm, fenced }) =>
      `  <node_state uname="${member.name}" in_ccm="${inCcm}" node_fenced="${fenced === true ? 1 : 0}"/>\n`,
  );
  return `<xpath-query>\n${lines.join('')}</xpath-query>\n`;
}
