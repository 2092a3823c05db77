// Determines the state of a node for repairs from Ganeti's flags, Pacemaker's view, and whether the node
// answers on the network.

import { isDead } from '../../cluster/rules/dead.ts';
import { findUnwritableDirectory } from '../../cluster/rules/host-fault-attributes.ts';
import { isGoingDown } from '../../cluster/rules/members.ts';
import type { ClusterNode } from '../../cluster/rules/node.ts';
import { isGoneWithoutFencingProof, type NodeLivenessAnswer } from '../../cluster/rules/node-state.ts';
import type { ConfiguredNode } from '../../ganeti/instances.ts';
import { isInMaintenance, SHUTDOWN_TAG } from '../../state/maintenance-tags.ts';
import type { RepairNode } from '../facts.ts';

/** What is known about whether a node runs. */
interface NodeEvidence {
  /** The node's state according to Pacemaker. */
  readonly state: ClusterNode | undefined;
  /** Whether only a confirmed fencing proves that a node is down, because Pacemaker fences lost nodes. */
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
    ...(isGoingDown(evidence.state) && { isGoingDown: true }),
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

  // Treat any answer from the node's address as a sign that the node is up. Without proof of fencing, even an
  // answer that lacks the cluster's certificate may come from that node.
  if (answer.answers !== false) return { state: 'offline-running' };
  if (isDead({ ...proof, isOffline: true })) return { state: 'dead' };

  const isRetired = state !== undefined && !isGoneWithoutFencingProof(state);
  return isRetired ? { state: 'unknown', isRetired } : { state: 'unknown' };
}

/**
 * Whether a node that Ganeti lists as offline must be probed over the network to see if it is up.
 *
 * The node may have been marked offline by hand and still run its instances, or it may have booted after
 * fencing with the only copy of their data. A node in the state `left` is probed too, because that state only
 * means that Pacemaker was stopped cleanly there.
 */
export function isOfflineNodeProbeNeeded(
  { offline }: ConfiguredNode,
  state: ClusterNode | undefined,
): boolean {
  return offline && state?.state !== 'member';
}

/** Returns why no instance may be started on this node now, or undefined if one may. */
export function findInstanceStartObstacle(
  { name, tags, drained }: ConfiguredNode,
  isMember: boolean,
  isWatcherPaused: boolean,
): RepairNode['noStart'] {
  if (isWatcherPaused) return { kind: 'watcher-paused', because: 'ganeti-watcher is paused' };

  // Allow starts on a node that is back from an ordinary reboot but still tagged as in maintenance. The
  // guests that stayed on it would otherwise be down until all other guests have migrated back.
  const isBackFromReboot = tags.includes(SHUTDOWN_TAG) && !drained;
  if (isInMaintenance(tags) && !isBackFromReboot) {
    return { kind: 'maintenance', because: `${name} is in maintenance` };
  }

  // Start nothing on a node that is not a Pacemaker member. It may be shutting down, in which case it leaves
  // Pacemaker first and then stops its guests on purpose.
  return isMember ? undefined : { kind: 'not-member', because: `${name} is not a member of the cluster` };
}

/**
 * Whether a cluster member is missing. It may be marked offline soon, so until then its instances do not
 * count as healthy.
 */
function isMemberMissing(state: ClusterNode | undefined): boolean {
  if (state?.state !== 'unknown') return state?.state === 'lost';

  // A node that Pacemaker does not manage is judged by Ganeti's flags alone.
  return state.pacemaker?.type === 'member' || state.pacemaker?.type === 'remote';
}
