// Makes a node that has missed a master failover accept the node on which Pacemaker runs the master role.
//
// The node decides by itself, from answers over the primary network, and marks its own configuration as outdated.
// See docs/internals/master.md.

import { askPeersAboutMaster, readOwnConfigSerial } from '../cluster/peers.ts';
import { isMasterMissingFromCandidates } from '../cluster/rules/config-forks.ts';
import { findPacemakerNode } from '../cluster/rules/node.ts';
import { type ClusterSnapshot, findNodesWithState, hasQuorum } from '../cluster/rules/snapshot.ts';
import { excludeNodes, listReportedMasters, type PeerReplies } from '../cluster/rules/votes.ts';
import { readOwnNodeInfo } from '../cluster/self.ts';
import type { Env } from '../env/env.ts';
import { readDaemonState, VOTING_DAEMONS } from '../ganeti/daemons.ts';
import { readInstancePlacementConfig } from '../ganeti/guest-config.ts';
import { listGuestsOn } from '../ganeti/noded.ts';
import { KVM_DIR } from '../ganeti/qmp.ts';
import { readMasterNode, readSsconfLinesOrEmpty } from '../ganeti/ssconf.ts';
import { warnIfFailed } from '../ocf/log.ts';
import type { ActionContext } from '../ocf/run-agent.ts';
import { YIELDED_TO_MASTER_ATTRIBUTE } from '../pacemaker/attributes.ts';
import { listNodesWithHealthyMasterRole, queryResourcePlacement } from '../pacemaker/cib.ts';
import { type PacemakerNode, queryClusterState } from '../pacemaker/crm-mon.ts';
import { isCleanlyDown } from '../pacemaker/node-flags.ts';
import { readPermissionContextFromTags } from '../permissions/guard.ts';
import { acceptOtherNodeAsMaster } from '../permissions/master.ts';
import { deleteAttributeOnNode, setLocalNodeAttribute } from '../permissions/records.ts';
import { Reason } from '../problems/codes.ts';
import { logAndStoreOneTimeProblem } from '../state/problems.ts';
import { isMasterRoleStarting, markConfigOutdated, readMasterRoleRunState } from '../state/run-state.ts';
import {
  type FollowMasterTrigger,
  findUnknownSuccessor,
  type MasterRoleHolder,
  mustFollowPacemakersMaster,
} from './rules/follow.ts';
import type { OwnNodeIdentity } from './rules/role.ts';

const PACEMAKER_TIMEOUT_MS = 5_000;

/**
 * Makes this node yield to the node on which Pacemaker runs the master role, if it must (see
 * `mustFollowPacemakersMaster`).
 *
 * Writes that node's name to the local ssconf, and stops the local master daemons. Neither a boot nor
 * ganeti-watcher can then start them again. config.data is not changed.
 *
 * @returns Whether the name was changed and no master daemon is left.
 */
export async function followPacemakersMaster(
  env: Env,
  self: OwnNodeIdentity,
  occasion: FollowMasterTrigger,
): Promise<boolean> {
  const holder = await askRoleHolder(env, self);
  if (holder === undefined || !mustFollowPacemakersMaster(self, holder, occasion)) {
    return false;
  }

  return await yieldTo(env, self, holder.node, holder);
}

/**
 * Makes this node yield to the successor of a dead master, if that successor cannot claim this node's vote (see
 * `findUnknownSuccessor`). Nothing is asked while all members are known here as candidates.
 *
 * @returns Whether the name was changed and no master daemon is left.
 */
export async function followUnknownSuccessor(
  env: Env,
  self: OwnNodeIdentity,
  cluster: ClusterSnapshot,
): Promise<boolean> {
  const { me, ssconf } = self;
  const nodes = excludeNodes([...findNodesWithState(cluster, 'member')], me);
  const gone = cluster.states
    .filter(({ pacemaker }) => pacemaker !== undefined && isCleanlyDown(pacemaker))
    .map(({ node }) => node);

  const hasUnknownMember = excludeNodes(nodes, ...ssconf.masterCandidates).length > 0;
  const mayRoleBeVacant = gone.length > 0 && !nodes.includes(ssconf.masterNode);
  if (!hasQuorum(cluster) || !hasUnknownMember || !mayRoleBeVacant) {
    return false;
  }

  const replies = await askPeersAboutMaster(env, ssconf, [
    { ask: 'confd', nodes },
    { ask: 'role', nodes, of: me },
  ]);
  const successor = findUnknownSuccessor(self, { ...replies, mySerial: readOwnConfigSerial(env), gone });
  if (successor === undefined) {
    return false;
  }

  return await yieldTo(env, self, successor, replies);
}

/** Names `master` in the local ssconf and stops the local master daemons, unless this node has the role. */
async function yieldTo(
  env: Env,
  self: OwnNodeIdentity,
  master: string,
  { peerAnswers }: PeerReplies,
): Promise<boolean> {
  const hasRole = readMasterRoleRunState(env) === 'started' || isMasterRoleStarting(env);
  const hasNameChanged = readMasterNode(env.files).value !== self.ssconf.masterNode;
  if (hasRole || hasNameChanged) {
    return false;
  }

  // Mark the local configuration as outdated even if its serial is the higher one, so that this node does not
  // take over with it when the current master fails.
  const serials = listReportedMasters(peerAnswers).map(({ serial }) => serial);
  markConfigOutdated(env, Math.max(...serials, (readOwnConfigSerial(env) ?? 0) + 1));

  const wasMaster = self.ssconf.masterNode === self.me;
  const followed = await acceptOtherNodeAsMaster(env, readPermissionContextFromTags(env), master, wasMaster);
  if (followed.kind === 'failed') {
    const text = `${master} is the master, but this node could not give way to it: ${followed.message}`;
    logAndStoreOneTimeProblem(env, { code: Reason.masterDaemonsNotStopped, text });
    return false;
  }

  env.log('warning', `this node now names ${master} as master, in place of ${self.ssconf.masterNode}`);
  return true;
}

/**
 * Sets or deletes the node attribute that tells the master that neither guests nor master daemons run here.
 *
 * The master needs it when this node's Ganeti configuration has diverged from its own. It cannot ask the
 * local noded then, because noded rejects its certificate.
 *
 * @param ownNode This node's entry in Pacemaker, if it is known.
 */
export async function updateYieldedToMasterAttribute(
  env: Env,
  self: OwnNodeIdentity,
  ownNode: PacemakerNode | undefined,
): Promise<void> {
  const hasGivenWay = isMasterMissingFromCandidates(self.ssconf) && (await isIdle(env, self));
  const published = ownNode?.attributes[YIELDED_TO_MASTER_ATTRIBUTE];

  if (hasGivenWay && published !== self.ssconf.masterNode) {
    warnIfFailed(env, await setLocalNodeAttribute(env, YIELDED_TO_MASTER_ATTRIBUTE, self.ssconf.masterNode));
  } else if (!hasGivenWay && ownNode !== undefined && published !== undefined) {
    warnIfFailed(env, await deleteAttributeOnNode(env, ownNode.name, YIELDED_TO_MASTER_ATTRIBUTE));
  }
}

/**
 * Lets a probe set the node attribute that says that neither guests nor master daemons run here. In standby
 * or maintenance mode, Pacemaker calls no other action that could set it.
 * Scenario: `a-forked-node-that-boots-in-standby-keeps-no-guest-down`.
 */
export async function updateYieldedAttributeInProbe(context: ActionContext): Promise<void> {
  const self = await readOwnNodeInfo(context);
  if (self !== undefined) {
    await updateYieldedToMasterAttribute(context.env, self, undefined);
  }
}

/** Whether this node is known to run neither a master daemon nor a guest. */
async function isIdle(env: Env, { me, ssconf }: OwnNodeIdentity): Promise<boolean> {
  if (VOTING_DAEMONS.some((daemon) => readDaemonState(env, daemon).kind !== 'stopped')) {
    return false;
  }

  const config = readInstancePlacementConfig(env);
  if (config.kind === 'ok' && ssconf.masterCandidates.includes(me)) {
    const listed = await listGuestsOn(
      { env, address: ssconf.primaryIps.get(me) ?? me },
      config.value.hypervisors,
    );
    if (listed.kind === 'ok') {
      return listed.value.length === 0;
    }
  }

  // Fall back to KVM's pid files to find running guests. noded accepts calls only from master candidates, and
  // may not be running yet after a boot.
  const hasOnlyKvm = readSsconfLinesOrEmpty(env.files, 'hypervisor_list').join() === 'kvm';
  return hasOnlyKvm && env.files.list(`${KVM_DIR}/pid`).length === 0;
}

/**
 * Asks the node on which Pacemaker runs the master role what it knows about this node. Returns undefined if
 * there is no such node, or if the local ssconf already names it as master.
 */
async function askRoleHolder(env: Env, self: OwnNodeIdentity): Promise<MasterRoleHolder | undefined> {
  const { me, ssconf } = self;
  const holder = await findRoleHolder(env, self);
  if (holder === undefined || holder.node === me || holder.node === ssconf.masterNode) {
    return undefined;
  }

  const nodes = [holder.node];
  const answers = await askPeersAboutMaster(env, ssconf, [
    { ask: 'confd', nodes },
    { ask: 'noded', nodes },
    { ask: 'role', nodes, of: me },
  ]);
  return { ...answers, ...holder };
}

/** Returns the only member on which Pacemaker runs the master role, in a partition with quorum. */
async function findRoleHolder(
  env: Env,
  { ssconf: { nodeList } }: OwnNodeIdentity,
): Promise<Pick<MasterRoleHolder, 'node' | 'isMonitored'> | undefined> {
  const holders = listNodesWithHealthyMasterRole(await queryResourcePlacement(env, PACEMAKER_TIMEOUT_MS));
  if (holders.length !== 1) {
    return undefined;
  }

  const answer = await queryClusterState(env, PACEMAKER_TIMEOUT_MS);
  if (answer.kind !== 'ok' || !answer.value.quorum) {
    return undefined;
  }

  const holder = answer.value.nodes.filter(({ name, online }) => online && holders.includes(name));
  const node = nodeList.find((name) => findPacemakerNode(holder, nodeList, name) !== undefined);
  const isInMaintenance = answer.value.maintenanceMode || holder.some(({ maintenance }) => maintenance);
  return node === undefined ? undefined : { node, isMonitored: !isInMaintenance };
}
