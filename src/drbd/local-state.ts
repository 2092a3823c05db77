// The local DRBD state file: what this node must know while Pacemaker does not answer, even after a reboot.

import * as v from 'valibot';
import { type Attempt, DONE } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { DRBD_STATE_FILE } from '../env/paths.ts';
import { parseJson } from '../ganeti/json.ts';
import { replacePersistentFile } from '../state/state-file.ts';
import { type AheadRecord, type DrbdCibState, findAheadRecord } from './rules/ahead-records.ts';
import type { AheadSinceByVolume, WriteGuardedVolumes } from './rules/node.ts';

interface LocalDrbdState {
  /** The volumes for which this node must store an ahead record before it writes without its DRBD peer. */
  readonly duty: WriteGuardedVolumes;
  /**
   * The volumes to which this node has written without its peer, and has not yet recorded that in the CIB.
   */
  readonly unrecorded: AheadSinceByVolume;
  /** The volumes for which the CIB, when last read, said that this node's DRBD copy is ahead of its peer. */
  readonly recorded: AheadSinceByVolume;
  /**
   * The records that a peer's copy is ahead, which make the local copy outdated. See
   * `listRecordsBlockingPromotion`.
   */
  readonly rivals: readonly AheadRecord[];
}

/**
 * The schema of the local DRBD state file. An unreadable `duty` gets the safe value: no volume may be written
 * without its peer until that is recorded in the CIB.
 */
const LOCAL_STATE = v.object({
  duty: v.fallback(
    v.variant('kind', [
      v.object({ kind: v.literal('none') }),
      v.object({ kind: v.literal('all'), except: v.array(v.string()) }),
    ]),
    { kind: 'all', except: [] },
  ),
  unrecorded: v.fallback(v.record(v.string(), v.number()), {}),
  recorded: v.fallback(v.record(v.string(), v.number()), {}),
  rivals: v.fallback(
    v.array(v.object({ volume: v.string(), node: v.string(), sinceMs: v.number(), isGivenUp: v.boolean() })),
    [],
  ),
});

function parseLocalState(content: unknown): LocalDrbdState {
  return v.parse(LOCAL_STATE, Object(content));
}

/**
 * Reads the local DRBD state file. If the file is missing, this node has never promised to store an ahead
 * record before it writes without a peer. If the file is damaged, the node is assumed to have made that
 * promise.
 */
export function readLocalDrbdState({ files }: Env): LocalDrbdState {
  const read = files.read(DRBD_STATE_FILE);
  if (read.kind === 'missing') return { duty: { kind: 'none' }, unrecorded: {}, recorded: {}, rivals: [] };

  return parseLocalState(read.kind === 'ok' ? parseJson(read.value) : undefined);
}

/**
 * Returns the volumes that this node still has to record in the CIB as ahead, according to its local state
 * file. If this node's write guard has vanished from the CIB, records that it stored earlier may have been
 * lost too (see `distrustAbsentNodes`), so their volumes are included.
 *
 * @param currentScope The volumes that this node's write guard covers now.
 */
export function recallUnrecordedWrites(
  local: LocalDrbdState,
  records: DrbdCibState,
  currentScope: WriteGuardedVolumes,
  me: string,
): AheadSinceByVolume {
  const hasLostGuard = local.duty.kind === 'all' && currentScope.kind === 'none';
  const formerRecords = hasLostGuard ? Object.entries(local.recorded) : [];
  const lostRecords = formerRecords.filter(([volume]) => findAheadRecord(records, volume, me) === undefined);

  return { ...Object.fromEntries(lostRecords), ...local.unrecorded };
}

/** Merges `change` into the local DRBD state. The file is written only if its content changes. */
export function updateLocalDrbdState(env: Env, change: Partial<LocalDrbdState>): Attempt {
  const before = readLocalDrbdState(env);
  const text = JSON.stringify({ ...before, ...change });
  if (text === JSON.stringify(before)) return DONE;

  return replacePersistentFile(env, { path: DRBD_STATE_FILE, rewrite: parseLocalState }, text);
}
