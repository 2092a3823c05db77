// Notifies while no maintenance daemon can: without a master, without quorum, or without the daemon.
// cron runs this on each node, because Pacemaker runs no agent without quorum.

import { nodesWithState } from '../cluster/rules/snapshot.ts';
import { findOwnName, isOnRemoteNode } from '../cluster/self.ts';
import type { Env } from '../env/env.ts';
import { NOTIFY_LOCK } from '../env/paths.ts';
import { pacemakerNameOf } from '../ganeti/names.ts';
import { NODED_PORT } from '../ganeti/noded.ts';
import { readSsconfLines } from '../ganeti/ssconf.ts';
import { type ClusterView, viewCluster } from '../health/observe.ts';
import { OwnLogbook } from '../report/logbook.ts';
import { withLock } from '../state/lock.ts';
import { readDaemonProgress } from '../state/progress.ts';
import { listReceivers } from '../state/receivers.ts';
import { addDueMessages, deliver } from './deliver.ts';

const PROBE_TIMEOUT_MS = 3_000;

/** Returns one sentence for each receiver that has failed. While a master works, it starts no process. */
export async function notifyWithoutDaemon(env: Env, dataDir: string): Promise<readonly string[]> {
  const { receivers } = listReceivers(env);
  const isNeeded = receivers.length > 0 && !isOnRemoteNode(env) && readDaemonProgress(env).kind !== 'works';
  if (!isNeeded || (await isMasterOnAnotherHost(env, dataDir))) return [];
  const view = await viewCluster(env);
  if (view.kind !== 'seen' || !view.isSetUp || !(await isSender(env, view))) return [];
  const failures = await withLock(env, NOTIFY_LOCK, 0, async () => {
    const logbook = new OwnLogbook(env);
    const isMaster = view.snapshot.onMaster;
    addDueMessages(env, logbook, { cluster: view.cluster, receivers, health: view.health, isMaster });
    const results = receivers.map(async (receiver) => {
      const sent = await deliver(env, logbook, receiver);
      return sent.kind === 'failed' ? [`GNH470 ${receiver}: ${sent.message}`] : [];
    });
    return (await Promise.all(results)).flat();
  });
  return failures ?? [];
}

async function isMasterOnAnotherHost(env: Env, dataDir: string): Promise<boolean> {
  const read = readSsconfLines(env.files, dataDir, 'master_ip');
  const [address] = read.kind === 'lines' ? read.lines : [];
  if (address === undefined || env.host.addresses().includes(address)) return false;
  return (await env.net.probeTcp(address, NODED_PORT, PROBE_TIMEOUT_MS)).kind === 'ok';
}

/** One node of each partition sends: the master, or else the first member. Without Pacemaker no other node is known. */
async function isSender(env: Env, { snapshot: { ssconf, cluster } }: ClusterView): Promise<boolean> {
  const { answer, names } = cluster;
  const own = await findOwnName(env, { onNode: undefined }, ssconf.nodeList);
  const members = nodesWithState(cluster, 'member');
  const remote = answer.kind === 'ok' ? answer.state.nodes.filter(({ type }) => type === 'remote') : [];
  const isFullMember = (node: string): boolean =>
    members.has(node) && !remote.some(({ name }) => name === pacemakerNameOf(names, node));
  const sender = [ssconf.masterNode, ...ssconf.masterCandidates, ...ssconf.nodeList].find(isFullMember);
  return sender === undefined || own.kind !== 'known' || own.name === sender;
}
