// Reads the facts that decide whether a failed node is switched on and readmitted without an administrator.

import type { Env } from '../env/env.ts';
import { listNodesWithSilentDevices } from '../fencing/backoff.ts';
import { readInstanceNames, type Ssconf } from '../ganeti/ssconf.ts';
import { queryResourcePlacement } from '../pacemaker/cib.ts';
import { readOfflineCauseRecords, readPowerCutRecords } from '../pacemaker/return-records.ts';
import { readRepairState } from '../state/repair-state.ts';
import { askPeersAboutMaster } from './peers.ts';
import {
  type ClusterSnapshot,
  findNodeState,
  findNodesWithState,
  hasQuorum,
  type NodeReturnFacts,
} from './rules/snapshot.ts';
import { findMasterSuccessors } from './rules/successors.ts';
import { findMasterNamedByNoded } from './rules/votes.ts';

const PLACEMENT_TIMEOUT_MS = 5_000;

const NODED_TIMEOUT_MS = 2_000;

/** Reads which nodes are needed, and why they are offline. No process is started while the master is a member. */
export async function observeNodeReturnFacts(
  env: Env,
  ssconf: Ssconf,
  cluster: ClusterSnapshot,
): Promise<NodeReturnFacts> {
  return {
    needs: readRepairState(env)?.needs,
    causes: readOfflineCauseRecords(env),
    powerCuts: readPowerCutRecords(env),
    withSilentDevices: listNodesWithSilentDevices(env),
    followers: await listOfflineFollowers(env, ssconf, cluster),
    needsMaster: await areInstancesLeftWithoutMaster(env, ssconf, cluster),
  };
}

/** Returns the offline members that vote for the present master. They are asked only while a node is absent. */
async function listOfflineFollowers(
  env: Env,
  ssconf: Ssconf,
  cluster: ClusterSnapshot,
): Promise<readonly string[]> {
  const members = findNodesWithState(cluster, 'member');
  const nodes = ssconf.offlineNodes.filter((node) => members.has(node));
  const isNodeAbsent = members.size < ssconf.nodeList.length;
  if (nodes.length === 0 || !isNodeAbsent || !members.has(ssconf.masterNode)) return [];

  const replies = await askPeersAboutMaster(env, ssconf, [
    { ask: 'noded', nodes, timeoutMs: NODED_TIMEOUT_MS },
  ]);
  return nodes.filter((node) => findMasterNamedByNoded(replies, node) === ssconf.masterNode);
}

/** Whether the cluster has instances, its master is gone, and no member can take the role. */
async function areInstancesLeftWithoutMaster(
  env: Env,
  ssconf: Ssconf,
  cluster: ClusterSnapshot,
): Promise<boolean> {
  const state = findNodeState(cluster, ssconf.masterNode);
  if (state === 'member' || state === 'lost' || !hasQuorum(cluster)) return false;
  if (readInstanceNames(env.files).length === 0) return false;

  const placement = await queryResourcePlacement(env, PLACEMENT_TIMEOUT_MS);
  const successors = findMasterSuccessors(ssconf, cluster, placement);
  return successors?.stopped === null && successors.able.length === 0;
}
