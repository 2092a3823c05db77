// Decides when absence records are stored and deleted.
//
// A newer-data record is deleted once the mirror is in sync, but that may be a new mirror on other nodes. The
// absent node then keeps its old copy, and a Ganeti configuration in which that copy is still in use.
// See docs/internals/drbd-records.md.

import { findPacemakerNode } from '../../cluster/rules/node.ts';
import type { Ssconf } from '../../ganeti/ssconf.ts';
import type { ClusterState } from '../../pacemaker/crm-mon.ts';
import {
  type AbsenceRecord,
  type DrbdCibState,
  findAbsenceRecord,
  type NewerDataRecord,
} from './newer-data-records.ts';

/** Returns the Ganeti nodes that may be missing changes of Ganeti's configuration and of their mirrors. */
export function listAbsentNodes(
  { nodes }: ClusterState,
  { nodeList, offlineNodes }: Pick<Ssconf, 'nodeList' | 'offlineNodes'>,
): readonly string[] {
  return nodeList.filter(
    (node) => offlineNodes.includes(node) || findPacemakerNode(nodes, nodeList, node)?.online === false,
  );
}

/**
 * Returns the absence records that the CIB needs before the `obsolete` newer-data records are deleted.
 *
 * Each absent node gets one, because a newer-data record does not name the peer that was lost. An existing
 * absence record is kept, because it has the earlier time.
 * Scenario: `an-old-copy-of-a-rebuilt-mirror-is-not-started-when-the-majority-returns`.
 */
export function listAbsenceRecordsToStore(
  records: DrbdCibState,
  obsolete: readonly NewerDataRecord[],
  absentNodes: readonly string[],
): readonly AbsenceRecord[] {
  const latestFirst = obsolete.toSorted((left, right) => right.sinceMs - left.sinceMs);
  const earliestMsByVolume = new Map(latestFirst.map(({ volume, sinceMs }) => [volume, sinceMs]));

  return [...earliestMsByVolume]
    .flatMap(([volume, sinceMs]) => absentNodes.map((node) => ({ volume, node, sinceMs })))
    .filter(({ volume, node }) => findAbsenceRecord(records, volume, node) === undefined);
}

/** What the master knows about the mirrors. */
export interface AbsenceFacts {
  /** The nodes of each DRBD disk in the master's configuration, by volume. */
  readonly mirroredVolumes: ReadonlyMap<string, readonly string[]>;
  readonly volumesInSync: ReadonlySet<string>;
  readonly absentNodes: readonly string[];
}

/**
 * Returns the absence records that may be deleted.
 *
 * - If the node is part of the mirror, its copy must be in sync.
 * - Otherwise no node may be absent, because its configuration might still name that copy.
 */
export function listObsoleteAbsenceRecords(
  { absences }: DrbdCibState,
  { mirroredVolumes, volumesInSync, absentNodes }: AbsenceFacts,
): readonly AbsenceRecord[] {
  return absences.filter(({ volume, node }) => {
    const isPartOfMirror = mirroredVolumes.get(volume)?.includes(node) === true;
    return isPartOfMirror ? volumesInSync.has(volume) : absentNodes.length === 0;
  });
}
