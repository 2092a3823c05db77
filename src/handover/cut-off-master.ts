// Fences a master that has lost its primary network, if all its guests can start elsewhere. The master asks for
// that, and its successor verifies the fault.

import { askPeersAboutMaster } from '../cluster/peers.ts';
import { fenceNodeIfPermitted } from '../cluster/power.ts';
import { listUnreachableMembers } from '../cluster/primary-network.ts';
import { toFencingTarget } from '../cluster/rules/fencing-target.ts';
import { copyNodeWithSimulatedState, findNode } from '../cluster/rules/node.ts';
import { listNodesUnderMaintenance } from '../cluster/rules/quorum.ts';
import type { ClusterSnapshot } from '../cluster/rules/snapshot.ts';
import { findMasterSuccessors } from '../cluster/rules/successors.ts';
import { excludeNodes, findMajorityMaster } from '../cluster/rules/votes.ts';
import { readDevicesFromProcDrbd } from '../drbd/devices.ts';
import { isInSync } from '../drbd/rules/device.ts';
import type { Env } from '../env/env.ts';
import { formatTruncatedList, parenthesize } from '../env/format.ts';
import { readInstancePlacementConfig } from '../ganeti/guest-config.ts';
import { listGuestsOn } from '../ganeti/noded.ts';
import { predictStartRefusal } from '../master/retry-start.ts';
import type { OwnNodeIdentity } from '../master/rules/role.ts';
import type { ActionContext } from '../ocf/run-agent.ts';
import { MASTER_HANDOVER_ATTRIBUTE } from '../pacemaker/attributes.ts';
import { queryResourcePlacement } from '../pacemaker/cib.ts';
import { queryVotes } from '../pacemaker/quorum.ts';
import { setTimestampedAttribute } from '../permissions/records.ts';
import { addFencingTargetConditions } from '../permissions/rules/context.ts';
import {
  findPermissionRefusal,
  type PermissionContext,
  predictPermissionRefusal,
} from '../permissions/rules/table.ts';
import type { Problem } from '../problems/problem.ts';
import { appendEvents } from '../state/event-log.ts';
import { readProtectedInstances } from './protected-instances.ts';
import { listCandidates } from './rules/decide.ts';
import { explainBlockedMasterHandover } from './rules/problems.ts';
import { isFencingOfMasterDue } from './rules/sick-master.ts';

const TIMEOUT_MS = 5_000;

interface CutOffMaster extends OwnNodeIdentity {
  readonly env: Env;
  readonly cluster: ClusterSnapshot;
  readonly permissionContext: PermissionContext;
}

/**
 * Returns why this master must not ask to be fenced, or undefined if it may. Its guests may be well, so each
 * of them must be known to start elsewhere.
 * Scenario: `a-cut-off-master-keeps-a-guest-that-cannot-fail-over`.
 */
export async function findObstacleToOwnFencing({
  env,
  me,
  ssconf,
  cluster,
  permissionContext,
}: CutOffMaster): Promise<string | undefined> {
  const [placement, votes] = await Promise.all([queryResourcePlacement(env, TIMEOUT_MS), queryVotes(env)]);
  const successors = findMasterSuccessors(ssconf, cluster, placement) ?? null;
  const succession = { cluster, ssconf, successors, jobs: undefined, nowMs: env.clock.now() };
  const candidates = listCandidates(succession, { reason: 'fault' });
  if ('kind' in candidates) return candidates.text;

  const resting = listNodesUnderMaintenance({ cluster, ganeti: undefined });
  const target = toFencingTarget(me, { cluster, votes, resting });
  const refusal = findPermissionRefusal(addFencingTargetConditions(permissionContext, target), 'fence');
  if (refusal !== undefined) return `it is not fenced, because ${refusal.text}`;

  const config = readInstancePlacementConfig(env);
  if (config.kind !== 'ok') return config.message;

  const noded = { env, address: ssconf.primaryIps.get(me) ?? me, timeoutMs: TIMEOUT_MS };
  const guests = await listGuestsOn(noded, config.value.hypervisors);
  if (guests.kind !== 'ok') return `it is not fenced, because its guests are not known: ${guests.message}`;

  // The stored list may be from before repairs were switched off.
  const mayFailOver = predictPermissionRefusal(permissionContext, 'move-instance') === undefined;
  const protectedInstances = mayFailOver ? readProtectedInstances(env) : [];
  const stranded = guests.value.filter((name) => !protectedInstances.includes(name));
  if (stranded.length > 0) {
    return `it is not fenced, because ${formatTruncatedList(stranded)} might not start on another node`;
  }

  // Scenario: `a-cut-off-master-with-the-only-current-copy-is-not-fenced`.
  const areMirrorsInSync = (readDevicesFromProcDrbd(env) ?? []).every(isInSync);
  return areMirrorsInSync
    ? undefined
    : 'it is not fenced, because it may have the only current copy of a DRBD disk';
}

/**
 * Fences a master that has asked for it, if this node is its first successor and reaches all members but the
 * master. Returns a problem if this node should fence the master, but cannot.
 * Scenario: `a-primary-network-that-fails-for-all-nodes-moves-nothing`.
 */
export async function fenceCutOffMaster(
  context: ActionContext & OwnNodeIdentity,
  cluster: ClusterSnapshot,
): Promise<Problem | undefined> {
  const { env, me, ssconf } = context;
  const { masterNode } = ssconf;
  const master = findNode(cluster, masterNode).pacemaker;
  if (master === undefined || !isFencingOfMasterDue(master, env.clock.now())) return undefined;

  const successors = findMasterSuccessors(ssconf, cluster, await queryResourcePlacement(env, TIMEOUT_MS));
  if (successors?.able[0] !== me) return undefined;

  const unreachable = await listUnreachableMembers(env, context, cluster);
  const isOnlyMasterCutOff = unreachable.join() === masterNode;
  if (!isOnlyMasterCutOff) return undefined;

  const refusal = await findObstacleToTakeover(context, cluster);
  if (refusal !== undefined) {
    return explainBlockedMasterHandover(masterNode, `${me} could not replace it ${parenthesize(refusal)}`);
  }

  // Close the request first, so that an attempt that fails is not repeated by every monitor.
  const closed = await setTimestampedAttribute(env, master.name, MASTER_HANDOVER_ATTRIBUTE, { word: 'over' });
  if (closed.kind === 'failed') return undefined;

  const because = 'it is the master, and has lost its primary network';
  appendEvents(env, 'monitor', [{ event: 'fencing-requested', node: masterNode, because }]);

  const resting = listNodesUnderMaintenance({ cluster, ganeti: undefined });
  const fenced = await fenceNodeIfPermitted(env, ssconf, 'automatic', masterNode, resting);
  return fenced.kind === 'failed' ? explainBlockedMasterHandover(masterNode, fenced.message) : undefined;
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
