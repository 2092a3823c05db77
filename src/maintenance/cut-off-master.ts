// Replaces a master that has lost its primary network. The master asks to be fenced or, if its guests must keep
// running, only to be relieved of its role. Its successor verifies the fault.

import { askCandidatesWhoIsMaster, askPeersAboutMaster, readOwnConfigSerial } from '../cluster/peers.ts';
import { checkIfJobQueueIsDrained } from '../cluster/permission-context.ts';
import { fenceNodeIfPermitted } from '../cluster/power.ts';
import { listUnreachableMembers } from '../cluster/primary-network.ts';
import { toFencingTarget } from '../cluster/rules/fencing-target.ts';
import { readReplacementRequest } from '../cluster/rules/host-fault-attributes.ts';
import { checkForNewerMaster } from '../cluster/rules/newer-master.ts';
import { copyNodeWithSimulatedState, findNode } from '../cluster/rules/node.ts';
import { listNodesUnderMaintenance } from '../cluster/rules/quorum.ts';
import type { ClusterSnapshot } from '../cluster/rules/snapshot.ts';
import { findMasterSuccessors } from '../cluster/rules/successors.ts';
import { excludeNodes, findMajorityMaster } from '../cluster/rules/votes.ts';
import { readDevicesFromProcDrbd } from '../drbd/devices.ts';
import { isInSync } from '../drbd/rules/device.ts';
import { type Attempt, failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { formatTruncatedList, parenthesize } from '../env/format.ts';
import { readConfig } from '../ganeti/config.ts';
import { readProtectedInstances } from '../health/instances.ts';
import type { ClusterStatus } from '../health/observe.ts';
import { observeSwitchoverTargets } from '../incidents/pacemaker.ts';
import { predictStartRefusal } from '../master/retry-start.ts';
import { explainBlockedMasterHandover, isReplacementOfMasterDue } from '../master/rules/handover.ts';
import type { OwnNodeIdentity } from '../master/rules/role.ts';
import type { ActionContext } from '../ocf/run-agent.ts';
import { MASTER_HANDOVER_ATTRIBUTE } from '../pacemaker/attributes.ts';
import { queryResourcePlacement } from '../pacemaker/cib.ts';
import { setPreferredNextMaster } from '../permissions/master.ts';
import { setTimestampedAttribute } from '../permissions/records.ts';
import {
  addFencingTargetConditions,
  addForbiddingConditions,
  buildPermissionContext,
} from '../permissions/rules/context.ts';
import { findPermissionRefusal, predictPermissionRefusal } from '../permissions/rules/table.ts';
import { readAdminOverrides } from '../permissions/stored-overrides.ts';
import type { Problem } from '../problems/problem.ts';
import { appendEvents } from '../state/event-log.ts';

const TIMEOUT_MS = 5_000;

/**
 * Returns why this master must not ask to be fenced, or undefined if it may. Its guests may be well, so each
 * of them must be known to start elsewhere.
 * Scenario: `a-cut-off-master-keeps-a-guest-that-cannot-fail-over`.
 */
export function findObstacleToOwnFencing(
  env: Env,
  { snapshot, plan, votes, instanceList }: ClusterStatus,
): string | undefined {
  const { cluster, ssconf } = snapshot;
  const resting = listNodesUnderMaintenance(snapshot);
  const target = toFencingTarget(ssconf.masterNode, { cluster, votes, resting });
  const refusal = findPermissionRefusal(addFencingTargetConditions(plan.permissionContext, target), 'fence');
  if (refusal !== undefined) return refusal.text;

  const config = readConfig(env);
  if (config.kind !== 'ok') return config.message;

  const { instances, nodes } = config.value;

  // The stored list may be from before repairs were switched off.
  const mayFailOver = predictPermissionRefusal(plan.permissionContext, 'move-instance') === undefined;
  const protectedInstances = mayFailOver ? readProtectedInstances(env) : [];
  const running = instanceList?.instances
    .filter(({ state }) => state === 'running' || state === 'io-failing')
    .map(({ instance }) => instance);
  const stranded = instances()
    .filter((instance) => nodes.get(instance.primary_node)?.name === ssconf.masterNode)
    .filter(({ name, admin_state: state }) => state === 'up' || running?.includes(name))
    .map(({ name }) => name)
    .filter((name) => !protectedInstances.includes(name));
  if (stranded.length > 0) return `${formatTruncatedList(stranded)} might not start on another node`;

  // Scenario: `a-cut-off-master-with-the-only-current-copy-is-not-fenced`.
  const areMirrorsInSync = (readDevicesFromProcDrbd(env) ?? []).every(isInSync);
  return areMirrorsInSync ? undefined : 'it may have the only current copy of a DRBD disk';
}

/**
 * Replaces a master that has asked for it, if this node is its first successor and reaches all members but the
 * master. Returns a problem if this node should replace the master, but cannot.
 * Scenario: `a-primary-network-that-fails-for-all-nodes-moves-nothing`.
 */
export async function replaceCutOffMaster(
  context: ActionContext & OwnNodeIdentity,
  cluster: ClusterSnapshot,
): Promise<Problem | undefined> {
  const { env, me, ssconf } = context;
  const { masterNode } = ssconf;
  const master = findNode(cluster, masterNode).pacemaker;
  if (master === undefined || !isReplacementOfMasterDue(master, env.clock.now())) return undefined;

  const successors = findMasterSuccessors(ssconf, cluster, await queryResourcePlacement(env, TIMEOUT_MS));
  if (successors?.able[0] !== me) return undefined;

  const unreachable = await listUnreachableMembers(env, context, cluster);
  const isOnlyMasterCutOff = unreachable.join() === masterNode;
  if (!isOnlyMasterCutOff) return undefined;

  // Scenario: `a-cut-off-master-with-a-newer-configuration-keeps-its-role`.
  const request = readReplacementRequest(master);
  const isMasterAhead = (request?.serial ?? 0) > (readOwnConfigSerial(env) ?? 0);
  const refusal = isMasterAhead
    ? 'changes of its configuration would be lost'
    : await findObstacleToTakeover(context, cluster);
  if (refusal !== undefined) {
    return explainBlockedMasterHandover(masterNode, `${me} could not replace it ${parenthesize(refusal)}`);
  }

  // Close the request first, so that an attempt that fails is not repeated by every monitor.
  const closed = await setTimestampedAttribute(env, master.name, MASTER_HANDOVER_ATTRIBUTE, { word: 'over' });
  if (closed.kind === 'failed') return undefined;

  const replaced =
    request?.word === 'fence'
      ? await fenceCutOffMaster(context, cluster)
      : await requestRoleForThisNode(context, cluster);
  return replaced.kind === 'failed' ? explainBlockedMasterHandover(masterNode, replaced.message) : undefined;
}

async function fenceCutOffMaster(
  { env, ssconf }: ActionContext & OwnNodeIdentity,
  cluster: ClusterSnapshot,
): Promise<Attempt> {
  const because = 'it is the master, and has lost its primary network';
  appendEvents(env, 'monitor', [{ event: 'fencing-requested', node: ssconf.masterNode, because }]);

  const resting = listNodesUnderMaintenance({ cluster, ganeti: undefined });
  return await fenceNodeIfPermitted(env, ssconf, 'automatic', ssconf.masterNode, resting);
}

/** Asks Pacemaker to move the master role here. The start then needs the old master's consent. */
async function requestRoleForThisNode(
  { env, me, ssconf }: ActionContext & OwnNodeIdentity,
  cluster: ClusterSnapshot,
): Promise<Attempt> {
  const { masterNode, clusterTags, nodeList } = ssconf;
  const [targets, overrides, peers] = await Promise.all([
    observeSwitchoverTargets(env, ssconf),
    readAdminOverrides(env),
    askCandidatesWhoIsMaster(env, ssconf, new Set(nodeList)),
  ]);
  const preference = targets?.preferences.get(me);
  if (preference === undefined) return failure(`Pacemaker cannot start the role on ${me}`);

  // The open offer makes the master withdraw the preference if the role does not move.
  const opened = await setTimestampedAttribute(env, preference.node, MASTER_HANDOVER_ATTRIBUTE, {
    word: 'open',
  });
  if (opened.kind === 'failed') return opened;

  const facts = { clusterTags, cluster, overrides, nowMs: env.clock.now(), observedMs: cluster.observedMs };
  const permissionContext = addForbiddingConditions(buildPermissionContext('automatic', facts), {
    ...checkIfJobQueueIsDrained(env),
    ...checkForNewerMaster(masterNode, peers),
  });
  const preferred = await setPreferredNextMaster(env, permissionContext, preference);
  if (preferred.kind === 'failed') return preferred;

  const text = `${masterNode} has lost its primary network, so the role moves to ${me}`;
  appendEvents(env, 'monitor', [{ event: 'master-handed-over', to: me, text }]);
  return preferred;
}

/**
 * Returns why the master role would not start here after the fencing of the master, if it would not.
 * Scenario: `a-cut-off-master-is-not-fenced-while-no-node-could-replace-it`.
 */
async function findObstacleToTakeover(
  context: ActionContext & OwnNodeIdentity,
  cluster: ClusterSnapshot,
): Promise<string | undefined> {
  const { env, ssconf } = context;
  const { masterNode, nodeList } = ssconf;
  const states = cluster.states.map((state) =>
    state.node === masterNode
      ? copyNodeWithSimulatedState(state, 'fenced', `${masterNode} would be fenced`)
      : state,
  );

  const [refusal, votes] = await Promise.all([
    predictStartRefusal(context, { ...cluster, states }),
    askPeersAboutMaster(env, ssconf, [{ ask: 'noded', nodes: excludeNodes(nodeList, masterNode) }]),
  ]);
  if (refusal !== undefined) return refusal.text;

  return findMajorityMaster(votes, nodeList) === masterNode
    ? undefined
    : "too few nodes answer for Ganeti's vote";
}
