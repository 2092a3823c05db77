// Decides whether a copy on this node may lack writes that its peer has recorded in another partition's CIB.
// See docs/internals/drbd-records.md.

import { type ConnectionHistories, hasConnectedSinceBoot } from './connection-history.ts';
import { areRecordsIncomplete } from './newer-data-records.ts';
import type { DrbdNodeFacts, LocalDevice } from './node.ts';
import { hasAllRecords, type PartitionSize } from './write-quorum.ts';

/** The input of `isDoubtfulCopy`. `records` must be from before this node has stored a record for the device. */
export interface DoubtfulCopyFacts extends Pick<DrbdNodeFacts, 'records' | 'unrecorded'> {
  readonly partition: PartitionSize;
  readonly histories: ConnectionHistories;
  /** The nodes that may have the other copy. */
  readonly peers: readonly string[];
}

/**
 * Whether a copy must not be promoted alone, because this node may have missed a failover while it was down.
 *
 * The gate refuses to start a guest on such a copy, but Ganeti runs no hook when it only activates disks, as its
 * watcher does. The record of that promotion would make the copy count as current.
 * Scenario: `activating-the-disks-does-not-make-a-doubtful-copy-current`.
 */
export function isDoubtfulCopy({ volume, minor, disk }: LocalDevice, facts: DoubtfulCopyFacts): boolean {
  const { records, unrecorded, partition, histories, peers } = facts;

  const isProtected = records.siteHelper !== undefined && !records.exempt.includes(volume);
  const isUnusedSinceBoot = disk === 'Consistent' && !hasConnectedSinceBoot([histories[minor]]);

  // A record either says which copy is ahead, or shows that an administrator has chosen one.
  const isNewestCopyKnown = volume in unrecorded || records.ahead.some((record) => record.volume === volume);

  const mayLackRecords =
    !hasAllRecords(partition, hasConnectedSinceBoot(Object.values(histories))) ||
    peers.some((peer) => areRecordsIncomplete(records, peer));

  return isProtected && isUnusedSinceBoot && !isNewestCopyKnown && mayLackRecords;
}
