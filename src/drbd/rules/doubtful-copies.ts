// Decides whether a copy may lack writes although this CIB has no newer-data record for them. The fence-peer
// handler and the master both use these rules, so that the master plans no start that the handler would refuse.
// See docs/internals/drbd-records.md.

import { type ConnectionHistory, hasConnectedSinceBoot } from './connection-history.ts';
import type { Device } from './device.ts';
import {
  type AbsenceRecord,
  areRecordsIncomplete,
  type DrbdCibState,
  findAbsenceRecord,
  findNewerDataRecord,
} from './newer-data-records.ts';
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
  readonly node: string;
  readonly isPrimary: boolean;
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
  const { records } = facts;

  if (!isProtected(records, copy.volume) || copy.hasUnrecordedWrites) return false;

  return mayHaveMissedRecord(copy, facts) || mayHaveLeftMirror(copy, records);
}

function isProtected({ siteHelper, exempt }: DrbdCibState, volume: string): boolean {
  return siteHelper !== undefined && !exempt.includes(volume);
}

/** Whether the peer's record may be in the CIB of another partition. */
function mayHaveMissedRecord(copy: CopyToPromote, facts: RecordCoverageFacts): boolean {
  const { volume, disk = 'Consistent', history } = copy;
  const isUnusedSinceBoot = disk === 'Consistent' && !hasConnectedSinceBoot([history]);

  // A record either says which copy is ahead, or shows that an administrator has chosen one.
  const isNewestCopyKnown = facts.records.ahead.some((record) => record.volume === volume);

  return isUnusedSinceBoot && !isNewestCopyKnown && mayLackPeerRecords(facts);
}

/**
 * Whether the mirror may have been rebuilt without this copy. Only an old configuration of Ganeti still uses
 * such a copy, for example that of a node which was told to run without a majority.
 */
function mayHaveLeftMirror({ volume, node, isPrimary }: CopyToPromote, records: DrbdCibState): boolean {
  const wasAbsent = findAbsenceRecord(records, volume, node) !== undefined;

  const ofVolume = records.ahead.filter((record) => record.volume === volume);
  const isAhead = ofVolume.some((record) => record.node === node && !record.isGivenUp);
  const isAccepted = ofVolume.some((record) => record.node !== node && record.isGivenUp);

  return wasAbsent && !isPrimary && !isAhead && !isAccepted;
}

/**
 * Returns the record which proves that the mirror on `nodes` has been replaced, so that the master's configuration
 * is outdated. Both copies are then doubtful even if they connect, because the guest may have written elsewhere.
 *
 * A copy that is ahead has already been chosen, in a partition that did not have this record.
 * Scenario: `a-replaced-mirror-is-not-started-even-if-its-copies-connect`.
 */
export function findReplacedMirrorRecord(
  records: DrbdCibState,
  volume: string,
  nodes: readonly string[],
): AbsenceRecord | undefined {
  if (!isProtected(records, volume)) return undefined;

  const isChosen = (node: string): boolean => findNewerDataRecord(records, volume, node)?.isGivenUp === false;
  return records.absences.find(
    (record) =>
      record.kind === 'left' &&
      record.volume === volume &&
      nodes.includes(record.node) &&
      !isChosen(record.node),
  );
}
