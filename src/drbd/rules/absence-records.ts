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
    .flatMap(([volume, sinceMs]) =>
      absentNodes.map((node) => ({ kind: 'absent', volume, node, sinceMs }) as const),
    )
    .filter(({ volume, node }) => findAbsenceRecord(records, volume, node) === undefined);
}

/** The nodes of each DRBD disk in Ganeti's configuration, by volume. */
export type MirrorNodes = ReadonlyMap<string, readonly string[]>;

/** What the master knows about the mirrors. */
export interface AbsenceFacts {
  readonly mirrors: MirrorNodes;
  /** The mirrors at this master's previous pass. */
  readonly previousMirrors: MirrorNodes;
  readonly volumesInSync: ReadonlySet<string>;
  /** The volumes of the guests that run. */
  readonly volumesInUse: ReadonlySet<string>;
  readonly absentNodes: readonly string[];
  readonly nowMs: number;
}

function hasCopy(mirrors: MirrorNodes, { volume, node }: Pick<AbsenceRecord, 'volume' | 'node'>): boolean {
  return mirrors.get(volume)?.includes(node) === true;
}

/**
 * Returns a record for each copy that has left an absent node since the previous pass. This also covers the
 * changes that need no newer-data record, such as the conversion of a stopped instance to plain disks.
 */
export function listDepartures(
  records: DrbdCibState,
  { mirrors, previousMirrors, absentNodes, nowMs }: AbsenceFacts,
): readonly AbsenceRecord[] {
  const findSinceMs = (volume: string): number => {
    const ofVolume = [...records.ahead, ...records.absences].filter((record) => record.volume === volume);
    return Math.min(nowMs, ...ofVolume.map(({ sinceMs }) => sinceMs));
  };

  return [...previousMirrors]
    .flatMap(([volume, nodes]) => nodes.map((node) => ({ volume, node })))
    .filter((copy) => absentNodes.includes(copy.node) && !hasCopy(mirrors, copy))
    .map((copy) => ({ kind: 'left', ...copy, sinceMs: findSinceMs(copy.volume) }));
}

/** Returns the absence records that may be deleted, because no configuration can lead to an old copy. */
export function listObsoleteAbsenceRecords(
  { absences }: DrbdCibState,
  { mirrors, previousMirrors, volumesInSync, volumesInUse, absentNodes }: AbsenceFacts,
): readonly AbsenceRecord[] {
  return absences.filter((record) => {
    // The configuration of any absent node might still name the copy.
    if (!hasCopy(mirrors, record)) return absentNodes.length === 0;

    // The two copies of a replaced mirror can be in sync, and still both be old.
    const isCurrent =
      volumesInSync.has(record.volume) && (record.kind === 'absent' || volumesInUse.has(record.volume));
    const isNewCopy = !hasCopy(previousMirrors, record);
    return isCurrent || isNewCopy;
  });
}
