// The state of a node for repairs, from Ganeti's flags, Pacemaker and its answer on the network.

import { isDead } from '../../cluster/rules/dead.ts';
import { findUnwritable } from '../../cluster/rules/marks.ts';
import { isGoingDown } from '../../cluster/rules/members.ts';
import type { ClusterNode } from '../../cluster/rules/node.ts';
import { isUnproven, type NetworkAnswer } from '../../cluster/rules/node-state.ts';
import type { ConfiguredNode } from '../../ganeti/instances.ts';
import { isInMaintenance, shutdownTag } from '../../state/maintenance-tags.ts';
import type { RepairNode } from '../facts.ts';

/** What is known about whether a node runs. */
interface NodeEvidence {
  /** The node state by Pacemaker. */
  readonly state: ClusterNode | undefined;
  /** Pacemaker fences lost nodes, and only confirmed fencing proves that a node is down. */
  readonly needsFencingProof: boolean;
  /** The node's own answer on the network. Undefined if it was not asked, see `isNodeQueryNeeded`. */
  readonly answer: NetworkAnswer | undefined;
  readonly isOfflineSinceProof?: boolean;
}

/** Combines Ganeti's flags, the node state by Pacemaker, and the node's answer on the network. */
export function toRepairNode(node: ConfiguredNode, evidence: NodeEvidence): RepairNode {
  const { name, group, tags } = node;
  const judged = node.offline ? judgeOffline(evidence) : judgeOnline(node, evidence);
  return {
    name,
    group,
    tags,
    ...judged,
    ...(isGoingDown(evidence.state) && { isGoingDown: true }),
    ...(findUnwritable(evidence.state?.pacemaker) !== undefined && { isSick: true }),
  };
}

type Judged = Pick<RepairNode, 'state' | 'isFenced' | 'isRetired'>;

/** Without the offline flag, a node that is not running is `unknown`: it may still be marked offline. */
function judgeOnline({ drained, vmCapable }: ConfiguredNode, { state }: NodeEvidence): Judged {
  if (state?.state === 'fenced') return { state: 'unknown', isFenced: true };
  if (isMemberMissing(state)) return { state: 'unknown' };
  return { state: drained ? 'drained' : vmCapable ? 'online' : 'not-vm-capable' };
}

/** The offline flag alone does not prove that a node is down. It counts only if `isDead` says so. */
function judgeOffline({ answer, ...proof }: NodeEvidence): Judged {
  const { state } = proof;
  if (state?.state === 'member') return { state: 'offline-running' };
  if (state?.state === 'fenced' && answer?.answers !== true) return { state: 'dead' };
  if (answer?.answers === undefined) return { state: 'unknown' };
  // An answer without the cluster's certificate counts too. Without proof that the node is down, it may be the node
  // itself, which hangs.
  if (answer.answers !== false) return { state: 'offline-running' };
  if (isDead({ ...proof, isOffline: true })) return { state: 'dead' };
  return { state: 'unknown', ...(state !== undefined && !isUnproven(state) && { isRetired: true }) };
}

/**
 * Whether an offline node must be asked over the network. It may have been marked offline by hand and still run its
 * instances. It may also have rejoined after fencing, with the only copy of their data. Pacemaker's `left` only means
 * that Pacemaker was stopped cleanly there.
 */
export function isNodeQueryNeeded({ offline }: ConfiguredNode, state: ClusterNode | undefined): boolean {
  return offline && state?.state !== 'member';
}

/** Returns why an instance that is down must not be started on this node now. Undefined if it may. */
export function findStartObstacle(
  { name, tags, drained }: ConfiguredNode,
  isMember: boolean,
  isWatcherPaused: boolean,
): RepairNode['noStart'] {
  if (isWatcherPaused) return { kind: 'watcher-paused', because: 'ganeti-watcher is paused' };
  // After a plain reboot its own guests must not wait until all others have migrated back.
  const isBack = tags.includes(shutdownTag) && !drained;
  if (isInMaintenance(tags) && !isBack) return { kind: 'maintenance', because: `${name} is in maintenance` };
  // A node that shuts down leaves Pacemaker first, and then stops its guests.
  return isMember ? undefined : { kind: 'not-member', because: `${name} is not a member of the cluster` };
}

/**
 * Whether a cluster member is missing. It may be marked offline soon, so until then its instances do not count as
 * healthy.
 */
function isMemberMissing(state: ClusterNode | undefined): boolean {
  if (state?.state !== 'unknown') return state?.state === 'lost';
  // If Pacemaker does not know the node as one of its own, only Ganeti's flags are left.
  return state.pacemaker?.type === 'member' || state.pacemaker?.type === 'remote';
}
