// Stores and deletes the absence records, which say that an absent node may still have an old copy.
// See docs/internals/drbd-records.md.

import { type Attempt, DONE, failure, type Result } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { DRBD_MIRRORS_FILE } from '../env/paths.ts';
import { readSsconf } from '../ganeti/ssconf.ts';
import { type ClusterState, queryClusterState } from '../pacemaker/crm-mon.ts';
import { deleteProperties, setProperties } from '../permissions/records.ts';
import { readStateFile } from '../state/state-file.ts';
import {
  type AbsenceFacts,
  listAbsenceRecordsToStore,
  listAbsentNodes,
  listDepartures,
  listObsoleteAbsenceRecords,
  type MirrorNodes,
} from './rules/absence-records.ts';
import {
  type AbsenceRecord,
  type DrbdCibState,
  formatAbsenceRecord,
  type NewerDataRecord,
  toAbsencePropertyName,
  toNewerDataPropertyName,
} from './rules/newer-data-records.ts';
import { CIB_TIMEOUT_MS, PACEMAKER_IS_SILENT } from './store.ts';

/** Returns Ganeti's names of the nodes that are offline in Ganeti or in Pacemaker. */
async function queryAbsentNodes(env: Env): Promise<Result<readonly string[]>> {
  const ssconf = readSsconf(env.files);
  if (ssconf.kind !== 'ok') return failure(`${ssconf.file} is ${ssconf.kind}`);

  const state = await queryClusterState(env, CIB_TIMEOUT_MS);
  if (state.kind !== 'ok') return PACEMAKER_IS_SILENT;

  return { kind: 'ok', value: listAbsentNodes(state.value, ssconf.value) };
}

/** Writes absence records to the CIB. Without any, the CIB is left alone. */
export async function storeAbsenceRecords(env: Env, absences: readonly AbsenceRecord[]): Promise<Attempt> {
  if (absences.length === 0) return DONE;

  return await setProperties(env, absences.map(formatAbsenceRecord), CIB_TIMEOUT_MS);
}

/** Deletes absence records from the CIB. */
export function deleteAbsenceRecords(env: Env, absences: readonly AbsenceRecord[]): Promise<Attempt> {
  return deleteProperties(env, absences.map(toAbsencePropertyName), CIB_TIMEOUT_MS);
}

/**
 * Deletes the `obsolete` newer-data records, and returns the absence records that take their place.
 *
 * The absence records are stored first. They need no commit, because each version of the CIB that lacks them
 * still has the newer-data records.
 */
export async function retireNewerDataRecords(
  env: Env,
  records: DrbdCibState,
  obsolete: readonly NewerDataRecord[],
): Promise<Result<readonly AbsenceRecord[]>> {
  if (obsolete.length === 0) return { kind: 'ok', value: [] };

  const absentNodes = await queryAbsentNodes(env);
  if (absentNodes.kind === 'failed') return absentNodes;

  const absences = listAbsenceRecordsToStore(records, obsolete, absentNodes.value);
  const stored = await storeAbsenceRecords(env, absences);
  if (stored.kind === 'failed') return stored;

  const deleted = await deleteProperties(env, obsolete.map(toNewerDataPropertyName), CIB_TIMEOUT_MS);
  return deleted.kind === 'failed' ? deleted : { kind: 'ok', value: absences };
}

/**
 * Records the copies that have left an absent node since the master's previous call, and deletes the absence
 * records that are obsolete. After a failure, the next call finds the same changes again.
 */
export async function updateAbsenceRecords(
  env: Env,
  records: DrbdCibState,
  state: ClusterState,
  observed: Pick<AbsenceFacts, 'mirrors' | 'volumesInSync' | 'volumesInUse'>,
): Promise<void> {
  const ssconf = readSsconf(env.files);
  if (ssconf.kind !== 'ok') return;

  const facts = {
    ...observed,
    previousMirrors: readPreviousMirrors(env) ?? observed.mirrors,
    absentNodes: listAbsentNodes(state, ssconf.value),
    nowMs: env.clock.now(),
  };
  const stored = await storeAbsenceRecords(env, listDepartures(records, facts));
  const deleted = await deleteAbsenceRecords(env, listObsoleteAbsenceRecords(records, facts));
  if (stored.kind === 'failed' || deleted.kind === 'failed') return;

  env.files.write(DRBD_MIRRORS_FILE, JSON.stringify({ mirrors: [...observed.mirrors] }));
}

function readPreviousMirrors(env: Env): MirrorNodes | undefined {
  type Saved = { readonly mirrors: readonly (readonly [string, readonly string[]])[] };
  const saved = readStateFile<Saved>(env, DRBD_MIRRORS_FILE, { mirrors: Array.isArray });
  return saved && new Map(saved.mirrors);
}
