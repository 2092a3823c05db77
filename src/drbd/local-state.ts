// The local DRBD state file: what this node must know while Pacemaker does not answer, even after a reboot.

import * as v from 'valibot';
import { type Attempt, DONE } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { DRBD_STATE_FILE } from '../env/paths.ts';
import { parseJson } from '../ganeti/json.ts';
import { replacePersistentFile } from '../state/state-file.ts';
import type { AheadSinceByVolume, GuardScope } from './rules/node.ts';
import { type AheadRecord, type DrbdRecords, findRecord } from './rules/records.ts';

interface LocalDrbdState {
  /** The volumes that this node's guard covers. */
  readonly duty: GuardScope;
  /** The volumes to which this node has written alone, and whose records are not in the CIB yet. */
  readonly unrecorded: AheadSinceByVolume;
  /** This node's own records, as last read from the CIB. */
  readonly recorded: AheadSinceByVolume;
  /** The peers' records that make copies on this node outdated. See `listBlockingPeerRecords`. */
  readonly rivals: readonly AheadRecord[];
}

/** The schema of the state file. An unreadable guard scope is taken to cover all volumes, which is safe. */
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
 * Reads the local DRBD state. A node without the file has never had a guard. A node with a damaged file may
 * have one, so it counts as guarded.
 */
export function readLocalDrbdState({ files }: Env): LocalDrbdState {
  const read = files.read(DRBD_STATE_FILE);
  if (read.kind === 'missing') return { duty: { kind: 'none' }, unrecorded: {}, recorded: {}, rivals: [] };

  return parseLocalState(read.kind === 'ok' ? parseJson(read.value) : undefined);
}

/**
 * Returns the volumes whose records this node still has to store, according to its local state.
 * A CIB that has lost this node's guard may also have lost its records (see `distrustAbsentNodes`), so the
 * missing records are then included.
 *
 * @param currentScope What this node's guard covers now.
 */
export function recallUnrecordedWrites(
  local: LocalDrbdState,
  records: DrbdRecords,
  currentScope: GuardScope,
  me: string,
): AheadSinceByVolume {
  const hasLostGuard = local.duty.kind === 'all' && currentScope.kind === 'none';
  const formerRecords = hasLostGuard ? Object.entries(local.recorded) : [];
  const lostRecords = formerRecords.filter(([volume]) => findRecord(records, volume, me) === undefined);

  return { ...Object.fromEntries(lostRecords), ...local.unrecorded };
}

/** Merges `change` into the local DRBD state. The file is written only if its content changes. */
export function updateLocalDrbdState(env: Env, change: Partial<LocalDrbdState>): Attempt {
  const before = readLocalDrbdState(env);
  const text = JSON.stringify({ ...before, ...change });
  if (text === JSON.stringify(before)) return DONE;

  return replacePersistentFile(env, { path: DRBD_STATE_FILE, rewrite: parseLocalState }, text);
}
