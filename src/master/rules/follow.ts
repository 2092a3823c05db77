// Decides when a node that has missed a master failover must accept another node as its master.
//
// Configuration serials cannot decide this: after two nodes have been master in turn, their configurations
// may have diverged, and the serials are not comparable. The node on which Pacemaker runs the master role
// wins.

import { isMasterMissingFromCandidates } from '../../cluster/rules/config-forks.ts';
import {
  listReportedMasters,
  type PeerReplies,
  type PeerRepliesWithOwnSerial,
} from '../../cluster/rules/votes.ts';
import type { OwnNodeIdentity } from './role.ts';

/**
 * The occasion on which this node checks whether it has missed a master failover:
 * - `claim`: a probe is about to report the master role as active here.
 * - `join`: this node has just joined the cluster, or an administrator readmits it.
 * - `routine`: any later check of the cluster by `ganeti-node`.
 */
export type FollowMasterTrigger = 'claim' | 'join' | 'routine';

/** The other node on which Pacemaker runs the master role, and what its ConfD and noded have answered. */
export interface MasterRoleHolder extends PeerReplies {
  readonly node: string;
  /** Whether Pacemaker monitors the role. In maintenance mode it does not, and misses manual failovers. */
  readonly isMonitored: boolean;
}

/**
 * Whether this node is marked offline in the configuration of the node on which Pacemaker runs the master
 * role.
 */
function isOfflineThere({ role }: MasterRoleHolder): boolean {
  return role.kind === 'ok' && role.value.role === 'offline';
}

/**
 * Whether this node must accept the node on which Pacemaker runs the master role as its master, and stop its
 * own master daemons.
 * Scenario: `a-returning-master-with-its-voter-follows-the-working-master-of-a-fork`.
 */
export function mustFollowPacemakersMaster(
  { me, ssconf }: OwnNodeIdentity,
  holder: MasterRoleHolder,
  occasion: FollowMasterTrigger,
): boolean {
  const noded = holder.noded.get(holder.node);
  const [configuration] = listReportedMasters(holder.peerAnswers);

  // Do not accept a node as master if that node itself names another master. After a manual failover,
  // Pacemaker still shows the role on the previous master until the next monitor.
  const namedMaster = noded?.kind === 'names' ? noded.master : configuration?.master;
  const hasHandedOver = namedMaster !== undefined && namedMaster !== holder.node;
  if (hasHandedOver) {
    return false;
  }

  if (isOfflineThere(holder)) {
    return true;
  }

  // Accept the node that holds the role in Pacemaker only if its noded answers. With noded down, it could
  // have been replaced by a manual failover without knowing.
  const isNodedUp = noded !== undefined && noded.kind !== 'no-reply';
  const isRival = occasion === 'claim' && ssconf.masterNode === me;
  const hasBeenAway = occasion !== 'routine' || isMasterMissingFromCandidates(ssconf);
  const getsNoUpdates = hasBeenAway && !ssconf.masterCandidates.includes(holder.node);

  // Scenario: `a-manual-failover-in-maintenance-mode-is-not-undone-by-a-probe`.
  return holder.isMonitored && isNodedUp && (isRival || getsNoUpdates);
}

/** What a node knows about the cluster while the master role runs nowhere. */
export interface VacantRoleFacts extends Omit<PeerRepliesWithOwnSerial, 'noded'> {
  /** The nodes that Pacemaker has fenced, or that have left cleanly. */
  readonly gone: readonly string[];
}

/**
 * Returns the node that is to succeed a dead master, if this node stands in its way.
 *
 * A node that became a candidate while this node was offline is unknown to the local noded, and so cannot claim
 * this node's vote. This node then yields by itself. It does so only if the newer configuration comes from a
 * master that it would have accepted, which is not the case after a fork.
 * Scenario: `an-offline-node-yields-to-a-candidate-that-it-does-not-know`.
 */
export function findUnknownSuccessor(
  { me, ssconf }: OwnNodeIdentity,
  { peerAnswers, role, mySerial = 0, gone }: VacantRoleFacts,
): string | undefined {
  const [newest] = listReportedMasters(peerAnswers).toSorted((left, right) => right.serial - left.serial);
  if (newest === undefined || ssconf.masterCandidates.includes(newest.peer)) return undefined;

  const isOutdated = role.value?.role === 'offline' && newest.serial > mySerial;
  const isOfAcceptedMaster = ssconf.masterCandidates.includes(newest.master);
  const isOwnMasterGone = ssconf.masterNode === me || gone.includes(ssconf.masterNode);
  const isRoleVacant = isOwnMasterGone && gone.includes(newest.master);
  return isOutdated && isOfAcceptedMaster && isRoleVacant ? newest.peer : undefined;
}
