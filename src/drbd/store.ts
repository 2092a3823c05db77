// Reads and writes the list of DRBD copies. It is kept in Pacemaker's CIB, because writing there needs neither
// a Ganeti master nor a job.

import { type Failure, failure, type Result } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { hasCurrentFormat, queryGanetiHaProperties, readPropertiesFromDisk } from '../pacemaker/cib.ts';
import { type ClusterState, queryClusterState } from '../pacemaker/crm-mon.ts';
import { queryCorosyncMembers, queryQuorum, readRingSequence } from '../pacemaker/membership.ts';
import { deleteProperties, raiseAdminEpoch, setProperties } from '../permissions/records.ts';
import { advise, type Remedy } from '../problems/remedy.ts';
import type { CopyList } from './rules/list.ts';
import { type ListChange, listDistrustedProperties, parseCopyList } from './rules/properties.ts';
import { explainMissingCibWriteQuorum, hasAllEntries } from './rules/write-quorum.ts';

export const CIB_TIMEOUT_MS = 5_000;

/**
 * Reads the list from this node's CIB, even without quorum. Returns undefined if Pacemaker does not answer.
 *
 * @param state Pacemaker's state from just before. Without it, only `ahead` entries count.
 */
export async function queryCopyList(
  env: Env,
  state: ClusterState | undefined,
): Promise<CopyList | undefined> {
  const read = await queryGanetiHaProperties(env, CIB_TIMEOUT_MS);
  return read.kind === 'ok' ? toCopyList(read.value, state) : undefined;
}

/** Parses the list, and determines which of its entries count. */
export function toCopyList(
  properties: Readonly<Record<string, string>>,
  state: ClusterState | undefined,
): CopyList {
  // Until the format has been raised, a node may run a version that writes alone whatever the list says.
  const isComplete = hasCurrentFormat(properties) && state !== undefined && hasAllEntries(state);
  return parseCopyList(properties, isComplete ? 'complete' : 'ahead-only');
}

/** Returns a text that changes whenever the list in the CIB on disk changes. */
export function readListFingerprint(env: Env): string {
  return readPropertiesFromDisk(env, 'ganeti-ha-drbd-').join();
}

/** A failure to change the CIB, with its remedy if the cause is known. */
export interface CibFailure extends Failure {
  readonly remedy?: Remedy;
}

export const PACEMAKER_IS_SILENT: CibFailure = {
  ...failure('Pacemaker does not answer on this node'),
  remedy: advise('If it is stopped, run', 'systemctl start pacemaker'),
};

/** Pacemaker's cluster state if this partition has write quorum, or else the reason why it has none. */
export type CibWriteQuorumResult = Result<ClusterState, CibFailure>;

/**
 * Checks that this partition has write quorum, which means that a change made to the CIB now will be visible
 * to every later Ganeti master.
 */
export async function checkQuorumForCibWrite(env: Env): Promise<CibWriteQuorumResult> {
  const [quorum, members, answer] = await Promise.all([
    queryQuorum(env, CIB_TIMEOUT_MS),
    queryCorosyncMembers(env, CIB_TIMEOUT_MS),
    queryClusterState(env, CIB_TIMEOUT_MS),
  ]);
  if (quorum.kind !== 'ok' || members.kind !== 'ok' || answer.kind !== 'ok') {
    return PACEMAKER_IS_SILENT;
  }

  const state = answer.value;
  const why = explainMissingCibWriteQuorum({ state, hasQuorum: quorum.value, members: members.value });
  return why === undefined ? { kind: 'ok', value: state } : { kind: 'failed', ...why };
}

/**
 * Changes the list so that the change survives any later partition, and returns the list that the CIB has
 * afterwards. The caller must have checked the write quorum, because a minority partition should not change
 * its CIB at all.
 * Scenario: `a-record-survives-the-return-of-a-minority-with-more-changes`.
 *
 * @param list The list from which the change was planned.
 */
export async function commitListChange(
  env: Env,
  list: CopyList,
  { set, remove }: ListChange,
): Promise<Result<CopyList, CibFailure>> {
  const written = await setProperties(env, set, CIB_TIMEOUT_MS);
  if (written.kind === 'failed') return written;

  // This CIB is about to win over all others, so it must not keep an entry that may be old.
  // Scenario: `a-record-survives-the-lone-boot-of-the-other-node`.
  const deleted = await deleteProperties(env, [...remove, ...listDistrustedProperties(list)], CIB_TIMEOUT_MS);
  if (deleted.kind === 'failed') return deleted;

  // Check the write quorum again, because a CIB write also succeeds in a minority partition. Corosync
  // delivers a write only once the membership has settled, so the partition seen now is the one that received
  // the write.
  const ring = readRingSequence(env);
  const [writeQuorum, read] = await Promise.all([
    checkQuorumForCibWrite(env),
    queryGanetiHaProperties(env, CIB_TIMEOUT_MS),
  ]);
  if (writeQuorum.kind === 'failed') return writeQuorum;
  if (read.kind !== 'ok') return failure(read.message);

  const isOverwritten = set.some(([name, value]) => read.value[name] !== value);
  if (isOverwritten) return failure('the CIB of another node has replaced the entry');

  // The majority may have ended since `list` was read. The next round then deletes the old entries first.
  const after = toCopyList(read.value, writeQuorum.value);
  if (listDistrustedProperties(after).length > 0) return failure('the majority has just ended');

  // Raise `admin_epoch`, now that the write is known to have had quorum. When partitions join, the CIB with
  // the highest `admin_epoch` wins, however many changes a minority has made.
  const raised = await raiseAdminEpoch(env, ring, CIB_TIMEOUT_MS);
  return raised.kind === 'failed' ? raised : { kind: 'ok', value: after };
}

/** Commits a change of the list, unless this partition has no write quorum. */
export async function changeList(env: Env, list: CopyList, change: ListChange): Promise<Result<CopyList>> {
  const writeQuorum = await checkQuorumForCibWrite(env);
  return writeQuorum.kind === 'failed' ? writeQuorum : await commitListChange(env, list, change);
}
