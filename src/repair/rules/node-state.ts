// Determines the state of a node for repairs from Ganeti's flags, Pacemaker's view, and whether the node
// answers on the network.

import { BOOT_GRACE_MS, isBootAwaited } from '../../cluster/rules/booting.ts';
import { isDead } from '../../cluster/rules/dead.ts';
import { findUnwritableDirectory } from '../../cluster/rules/host-fault-attributes.ts';
import { isRebootingOrPoweringOff } from '../../cluster/rules/members.ts';
import type { ClusterNode } from '../../cluster/rules/node.ts';
import { isGoneWithoutFencingProof, type NodeLivenessAnswer } from '../../cluster/rules/node-state.ts';
import {
  determineOutageCause,
  findPowerOnSinceFencing,
  judgePowerCut,
} from '../../cluster/rules/power-history.ts';
import { readSetting } from '../../cluster/rules/setting-tags.ts';
import type { ConfiguredNode } from '../../ganeti/instances.ts';
import { findLastReadmissionMs } from '../../ganeti/node-roles.ts';
import type { PowerCutRecords } from '../../pacemaker/return-records.ts';
import { isInMaintenance, SHUTDOWN_TAG } from '../../state/maintenance-tags.ts';
import type { RepairNode } from '../facts.ts';

/** What is known about whether a node runs. */
interface NodeEvidence {
  /** The node's state according to Pacemaker. */
  readonly state: ClusterNode | undefined;
  /** Whether the node counts as down only after a successful fencing. True if Pacemaker fences lost nodes. */
  readonly needsFencingProof: boolean;
  /** The node's own answer on the network, or undefined if it was not asked (see `isOfflineNodeProbeNeeded`). */
  readonly answer: NodeLivenessAnswer | undefined;
  readonly isOfflineSinceProof?: boolean;
}

/** Determines a node's state for repairs from Ganeti's flags, Pacemaker, and the node's own answer. */
export function toRepairNode(node: ConfiguredNode, evidence: NodeEvidence): RepairNode {
  const { name, group, tags } = node;
  const judged = node.offline ? judgeOffline(evidence) : judgeOnline(node, evidence);

  return {
    name,
    group,
    tags,
    ...judged,
    ...(evidence.state && isBootAwaited(evidence.state.fencings) && { isBooting: true }),
    ...(isRebootingOrPoweringOff(evidence.state) && { isGoingDown: true }),
    ...(findUnwritableDirectory(evidence.state?.pacemaker) !== undefined && { isSick: true }),
  };
}

type NodeVerdict = Pick<RepairNode, 'state' | 'isFenced' | 'isRetired'>;

/**
 * Determines the state of a node that Ganeti lists as online. A node that is lost or fenced is `unknown`
 * until it is marked offline.
 */
function judgeOnline({ drained, vmCapable }: ConfiguredNode, { state }: NodeEvidence): NodeVerdict {
  if (state?.state === 'fenced') return { state: 'unknown', isFenced: true };
  if (isMemberMissing(state)) return { state: 'unknown' };
  if (drained) return { state: 'drained' };
  return { state: vmCapable ? 'online' : 'not-vm-capable' };
}

/** Judges a node with the offline flag. The flag alone does not prove that the node is down. */
function judgeOffline({ answer, ...proof }: NodeEvidence): NodeVerdict {
  const { state } = proof;
  if (state?.state === 'member') return { state: 'offline-running' };
  if (state?.state === 'fenced' && answer?.answers !== true) return { state: 'dead' };
  if (answer?.answers === undefined) return { state: 'unknown' };

  // Any answer from the node's address counts as a sign of life, even one without the cluster's certificate.
  // Unless the node was fenced, we cannot rule out that the answer is its own.
  if (answer.answers !== false) return { state: 'offline-running' };
  if (isDead({ ...proof, isOffline: true })) return { state: 'dead' };

  const isRetired = state !== undefined && !isGoneWithoutFencingProof(state);
  return isRetired ? { state: 'unknown', isRetired } : { state: 'unknown' };
}

/**
 * Whether a node that is offline in Ganeti must be probed over the network. It may be up for several reasons:
 * - It was marked offline by hand, and still runs its instances.
 * - It has booted after fencing, and may have the only copy of their data.
 * - Only Pacemaker was stopped on it (the state `left`).
 */
export function isOfflineNodeProbeNeeded(
  { offline }: ConfiguredNode,
  state: ClusterNode | undefined,
): boolean {
  return offline && state?.state !== 'member';
}

/** Determines whether a failed node is about to return to service, or has just done so. */
export function describeNodeReturn(
  { tags }: ConfiguredNode,
  state: ClusterNode | undefined,
  {
    clusterTags,
    powerCuts,
    nowMs,
  }: { readonly clusterTags: readonly string[]; readonly powerCuts: PowerCutRecords; readonly nowMs: number },
): Pick<RepairNode, 'isExpectedBack' | 'hasJustReturned'> {
  if (state === undefined) return {};

  const isRecent = (atMs = 0): boolean => Math.abs(nowMs - atMs) < BOOT_GRACE_MS;
  const powerOn = findPowerOnSinceFencing(state);
  const wasJustSwitchedOn = powerOn?.status === 'success' && isRecent(powerOn.completedMs);

  const mayBeSwitchedOn =
    powerOn?.completedMs === undefined &&
    readSetting(clusterTags, 'nodes.on-return') !== 'offline' &&
    determineOutageCause(state.fencings) === 'lost' &&
    ['recent', 'undecided'].includes(judgePowerCut(state, powerCuts, nowMs));

  return {
    ...((mayBeSwitchedOn || wasJustSwitchedOn) && { isExpectedBack: true }),
    ...((wasJustSwitchedOn || isRecent(findLastReadmissionMs(tags))) && { hasJustReturned: true }),
  };
}

/** Returns why no instance may be started on this node now, or undefined if one may. */
export function findInstanceStartObstacle(
  { name, tags, drained }: ConfiguredNode,
  isMember: boolean,
  isWatcherPaused: boolean,
): RepairNode['noStart'] {
  if (isWatcherPaused) return { kind: 'watcher-paused', because: 'ganeti-watcher is paused' };

  // After an ordinary reboot, a node keeps its maintenance tag until the evacuated guests have migrated back.
  // Allow starts during that time, so that the guests which stayed on the node need not wait.
  const isBackFromReboot = tags.includes(SHUTDOWN_TAG) && !drained;
  if (isInMaintenance(tags) && !isBackFromReboot) {
    return { kind: 'maintenance', because: `${name} is in maintenance` };
  }

  // Start nothing on a node that is not a Pacemaker member. It may be shutting down, in which case it leaves
  // Pacemaker first and then stops its guests on purpose.
  return isMember ? undefined : { kind: 'not-member', because: `${name} is not a member of the cluster` };
}

/**
 * Whether Pacemaker has lost contact with one of its nodes. Such a node may soon be marked offline, so its
 * instances do not count as healthy.
 */
function isMemberMissing(state: ClusterNode | undefined): boolean {
  if (state?.state !== 'unknown') return state?.state === 'lost';

  // A node that Pacemaker does not manage is judged by Ganeti's flags alone.
  return state.pacemaker?.type === 'member' || state.pacemaker?.type === 'remote';
}
