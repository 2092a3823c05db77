// The local DRBD state file: what this node must know while Pacemaker does not answer, even after a reboot.

import * as v from 'valibot';
import { type Attempt, DONE } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { DRBD_STATE_FILE } from '../env/paths.ts';
import { type PersistentFile, readPersistentFile, replacePersistentFile } from '../state/state-file.ts';
import {
  type AbsenceRecord,
  areRecordsIncomplete,
  type DrbdCibState,
  findNewerDataRecord,
  type NewerDataRecord,
  toAbsencePropertyName,
} from './rules/newer-data-records.ts';
import {
  findWriteGuardedVolumes,
  type NewerDataSinceMsByVolume,
  type SealedVolumes,
  type WriteGuardedVolumes,
} from './rules/node.ts';

interface LocalDrbdState {
  /** The volumes that this node may write without its DRBD peer only after recording that in the CIB. */
  readonly duty: WriteGuardedVolumes;
  /**
   * The volumes to which this node has written without its peer, and has not yet recorded that in the CIB.
   */
  readonly unrecorded: NewerDataSinceMsByVolume;
  /** The volumes for which the CIB, when last read, said that this node's DRBD copy is ahead of its peer. */
  readonly recorded: NewerDataSinceMsByVolume;
  /** The nodes whose records the CIB, when last read, marked as incomplete. */
  readonly incomplete: readonly string[];
  /** The CIB's records that a DRBD peer has newer data than this node, as last read. */
  readonly rivals: readonly NewerDataRecord[];
  /** The CIB's absence records, as last read. */
  readonly absences: readonly AbsenceRecord[];
  /** The absence records that were lost with a CIB, and that this node has not stored again yet. */
  readonly lostAbsences: readonly AbsenceRecord[];
  readonly sealed: SealedVolumes;
}

const ABSENCES = v.fallback(
  v.array(
    v.object({
      kind: v.picklist(['absent', 'left']),
      volume: v.string(),
      node: v.string(),
      sinceMs: v.number(),
    }),
  ),
  [],
);

/**
 * The schema of the local DRBD state file.
 *
 * If the field `duty` is damaged, the strictest value is used: this node must store a newer-data record in
 * the CIB before it writes to any volume without the peer.
 */
const LOCAL_STATE = v.object({
  duty: v.fallback(
    v.variant('kind', [
      v.object({ kind: v.literal('none') }),
      v.object({
        kind: v.literal('all'),
        except: v.array(v.string()),
        isRelaxed: v.exactOptional(v.literal(true)),
      }),
    ]),
    { kind: 'all', except: [] },
  ),
  unrecorded: v.fallback(v.record(v.string(), v.number()), {}),
  recorded: v.fallback(v.record(v.string(), v.number()), {}),
  incomplete: v.fallback(v.array(v.string()), []),
  rivals: v.fallback(
    v.array(v.object({ volume: v.string(), node: v.string(), sinceMs: v.number(), isGivenUp: v.boolean() })),
    [],
  ),
  absences: ABSENCES,
  lostAbsences: ABSENCES,
  sealed: v.fallback(v.record(v.string(), v.string()), {}),
});

function parseLocalState(content: unknown): LocalDrbdState {
  return v.parse(LOCAL_STATE, Object(content));
}

const FILE: PersistentFile = { path: DRBD_STATE_FILE, kind: 'drbd', rewrite: parseLocalState };

/**
 * Reads the local DRBD state file.
 *
 * The file says whether this node must store a newer-data record before it writes without a DRBD peer. A
 * missing file means no. A damaged file or a newer format means yes, to be safe.
 */
export function readLocalDrbdState({ files }: Env): LocalDrbdState {
  const isMissing = files.stat(DRBD_STATE_FILE).kind === 'missing';
  return parseLocalState(isMissing ? { duty: { kind: 'none' } } : readPersistentFile({ files }, FILE));
}

/**
 * Returns the volumes that have newer data on this node, but no record of that in the CIB. The source is the
 * local state file.
 *
 * The result includes records that were lost when another node's CIB replaced ours. See
 * `distrustAbsentNodes`.
 *
 * @param mayCibBeOlder Whether this CIB may predate the one in which the node has stored its records.
 */
export function restorePendingNewerDataRecords(
  local: LocalDrbdState,
  records: DrbdCibState,
  me: string,
  mayCibBeOlder: boolean,
): NewerDataSinceMsByVolume {
  const mayBeReplaced = mayCibBeOlder || mayCibBeReplaced(local, records, me);
  const formerRecords = mayBeReplaced ? Object.entries(local.recorded) : [];
  const lostRecords = formerRecords.filter(
    ([volume]) => findNewerDataRecord(records, volume, me) === undefined,
  );

  return { ...Object.fromEntries(lostRecords), ...local.unrecorded };
}

/**
 * Returns the absence records that this node has seen, and that may have been lost with its CIB.
 * Scenario: `an-absence-record-survives-the-cib-of-a-lone-node`.
 */
export function listLostAbsenceRecords(
  local: LocalDrbdState,
  records: DrbdCibState,
  me: string,
  mayCibBeOlder: boolean,
): readonly AbsenceRecord[] {
  const mayBeReplaced = mayCibBeOlder || mayCibBeReplaced(local, records, me);
  const formerRecords = [...local.lostAbsences, ...(mayBeReplaced ? local.absences : [])];
  const stored = new Set(records.absences.map(toAbsencePropertyName));
  return formerRecords.filter((record) => !stored.has(toAbsencePropertyName(record)));
}

/** Whether another partition's CIB may have replaced the one that this node has last read. */
function mayCibBeReplaced(local: LocalDrbdState, records: DrbdCibState, me: string): boolean {
  const hasLostGuard = local.duty.kind === 'all' && findWriteGuardedVolumes(records, me).kind === 'none';
  // The CIB of a lone node can lose too, and its marks then disappear together with its records.
  // Scenario: `a-lone-node-restores-its-records-if-its-cib-loses`.
  const hasLostMark = local.incomplete.some((node) => !areRecordsIncomplete(records, node));

  return hasLostGuard || hasLostMark || areRecordsIncomplete(records, me);
}

/** Returns the nodes whose records the CIB marks as incomplete. */
export function listNodesWithIncompleteRecords(records: DrbdCibState): readonly string[] {
  return [...records.guards.keys()].filter((node) => areRecordsIncomplete(records, node));
}

/** Merges `change` into the local DRBD state. The file is written only if its content changes. */
export function updateLocalDrbdState(env: Env, change: Partial<LocalDrbdState>): Attempt {
  const before = readLocalDrbdState(env);
  const after = { ...before, ...change };
  return JSON.stringify(after) === JSON.stringify(before) ? DONE : replacePersistentFile(env, FILE, after);
}
