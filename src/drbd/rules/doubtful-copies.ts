// Decides whether a copy may lack writes that its peer has recorded in another partition's CIB. The fence-peer
// handler and the master both use these rules, so that the master plans no start that the handler would refuse.
// See docs/internals/drbd-records.md.

import { type ConnectionHistory, hasConnectedSinceBoot } from './connection-history.ts';
import type { Device } from './device.ts';
import { areRecordsIncomplete, type DrbdCibState } from './newer-data-records.ts';
import { hasAllRecords, type PartitionSize } from './write-quorum.ts';

/** What a node knows about the completeness of its CIB. */
export interface RecordCoverageFacts {
  /** The records from before the node has stored one for the copy in question. */
  readonly records: DrbdCibState;
  readonly partition: PartitionSize;
  /** Whether any DRBD device of the node has been connected since the node booted. */
  readonly hasNodeConnected: boolean;
  /** The nodes that may have the other copy. */
  readonly peers: readonly string[];
}

/** One node's copy of a disk. */
export interface CopyToPromote {
  readonly volume: string;
  /** DRBD's disk state, or undefined if the copy is not attached. */
  readonly disk: Device['disk'] | undefined;
  readonly history: ConnectionHistory | undefined;
  readonly hasUnrecordedWrites: boolean;
}

/** Whether a peer may have stored newer-data records that this CIB has never received. */
export function mayLackPeerRecords(facts: RecordCoverageFacts): boolean {
  const { records, partition, hasNodeConnected, peers } = facts;
  return (
    !hasAllRecords(partition, hasNodeConnected) || peers.some((peer) => areRecordsIncomplete(records, peer))
  );
}

/**
 * Whether a copy must not be promoted alone, because its node may have missed a failover while it was down.
 *
 * The gate refuses to start a guest on such a copy, but Ganeti runs no hook when it only activates disks, as its
 * watcher does. The record of that promotion would make the copy count as current.
 * Scenario: `activating-the-disks-does-not-make-a-doubtful-copy-current`.
 */
export function isDoubtfulCopy(copy: CopyToPromote, facts: RecordCoverageFacts): boolean {
  const { volume, disk = 'Consistent', history, hasUnrecordedWrites } = copy;
  const { records } = facts;

  const isProtected = records.siteHelper !== undefined && !records.exempt.includes(volume);
  const isUnusedSinceBoot = disk === 'Consistent' && !hasConnectedSinceBoot([history]);

  // A record either says which copy is ahead, or shows that an administrator has chosen one.
  const isNewestCopyKnown = hasUnrecordedWrites || records.ahead.some((record) => record.volume === volume);

  return isProtected && isUnusedSinceBoot && !isNewestCopyKnown && mayLackPeerRecords(facts);
}
