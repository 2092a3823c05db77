// Reads and writes the DRBD records in Pacemaker's CIB, which needs neither a Ganeti master nor a job.

import { findPacemakerNode } from '../cluster/rules/node.ts';
import { type Attempt, DONE, failure, type Result } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { readProperties } from '../pacemaker/cib.ts';
import { type ClusterState, queryClusterState } from '../pacemaker/crm-mon.ts';
import { queryCorosyncMembers, queryQuorum, readRingSequence } from '../pacemaker/membership.ts';
import { deleteProperties, raiseAdminEpoch, setProperties } from '../permissions/records.ts';
import { readConnectionHistories } from './devices.ts';
import { hasConnectedSinceBoot } from './rules/connection-history.ts';
import { type DrbdRecords, parseRecords, toGuardPropertyName } from './rules/records.ts';
import { findWhyNoWriteQuorum, hasMajority } from './rules/write-quorum.ts';

export const CIB_TIMEOUT_MS = 5_000;

/** Returns the records in this node's CIB, even without quorum, or undefined if Pacemaker does not answer. */
export async function queryRecords(env: Env): Promise<DrbdRecords | undefined> {
  const read = await readProperties(env, CIB_TIMEOUT_MS);
  return read.kind === 'ok' ? parseRecords(read.value) : undefined;
}

/** Pacemaker's cluster state if this partition has write quorum, or else the reason why it has none. */
export type WriteQuorum = Result<ClusterState>;

/** Checks that this partition has write quorum, so that all later masters will find a record stored now. */
export async function checkWriteQuorum(env: Env): Promise<WriteQuorum> {
  const [quorum, members, answer] = await Promise.all([
    queryQuorum(env, CIB_TIMEOUT_MS),
    queryCorosyncMembers(env, CIB_TIMEOUT_MS),
    queryClusterState(env, CIB_TIMEOUT_MS),
  ]);
  if (quorum.kind !== 'ok' || members.kind !== 'ok' || answer.kind !== 'ok') {
    return failure('Pacemaker does not answer on this node');
  }

  const state = answer.value;
  const why = findWhyNoWriteQuorum({ state, hasQuorum: quorum.value, members: members.value });
  return why === undefined ? { kind: 'ok', value: state } : failure(why);
}

/**
 * Writes cluster properties so that they survive any later partition, and returns the resulting records.
 * The caller must have checked the write quorum, because a minority should not change its CIB at all.
 * Scenario: `a-record-survives-the-return-of-a-minority-with-more-changes`.
 */
export async function commitProperties(
  env: Env,
  properties: readonly (readonly [name: string, value: string])[],
): Promise<Result<DrbdRecords>> {
  const written = await setProperties(env, properties, CIB_TIMEOUT_MS);
  if (written.kind === 'failed') return written;

  // A write succeeds in a minority too. But Corosync delivers it only in a settled membership, so checking
  // the write quorum afterwards tells which partition has received it.
  const ring = readRingSequence(env);
  const [writeQuorum, read] = await Promise.all([checkWriteQuorum(env), readProperties(env, CIB_TIMEOUT_MS)]);
  if (writeQuorum.kind === 'failed') return writeQuorum;
  if (read.kind !== 'ok') return failure(read.message);

  const isOverwritten = properties.some(([name, value]) => read.value[name] !== value);
  if (isOverwritten) return failure('the CIB of another node has replaced the record');

  const records = parseRecords(read.value);
  const distrusted = await distrustAbsentNodes(env, writeQuorum.value, records);
  if (distrusted.kind === 'failed') return distrusted;

  // When partitions join, the CIB with the highest `admin_epoch` replaces the others. Only a confirmed write
  // raises that number, so a minority cannot win by having made more changes.
  const raised = await raiseAdminEpoch(env, ring, CIB_TIMEOUT_MS);
  return raised.kind === 'failed' ? raised : { kind: 'ok', value: records };
}

/**
 * Removes the guards of the absent nodes if this node has booted without a majority. This node may then have
 * missed records, and its CIB is about to replace the one that has them. Each absent node stores its records
 * again before it renews its guard. Scenario: `a-record-survives-the-lone-boot-of-the-other-node`.
 */
async function distrustAbsentNodes(env: Env, state: ClusterState, { guards }: DrbdRecords): Promise<Attempt> {
  const hasAllRecords =
    hasMajority(state) || hasConnectedSinceBoot(Object.values(readConnectionHistories(env)));
  if (hasAllRecords) return DONE;

  const guarded = [...guards.keys()];
  const absent = guarded.filter((node) => !isOnline(state, node, guarded));
  return await deleteProperties(env, absent.map(toGuardPropertyName), CIB_TIMEOUT_MS);
}

/** Whether Pacemaker shows `node`, which is one of `ganetiNames`, as online and clean. */
function isOnline({ nodes }: ClusterState, node: string, ganetiNames: readonly string[]): boolean {
  const pacemakerNode = findPacemakerNode(nodes, ganetiNames, node);
  return pacemakerNode?.online === true && !pacemakerNode.unclean;
}

/**
 * Releases guards, so that their nodes keep writing even if they cannot store a record.
 * Scenario: `a-node-that-wrote-alone-during-a-pause-is-not-failed-over`.
 *
 * @param only Ganeti's name of the one node to release. The default is all online nodes: a lost node keeps
 * its guard, because that guard is what allows its instances to fail over.
 */
export async function releaseGuards(env: Env, only?: string): Promise<Attempt> {
  const records = await queryRecords(env);
  const guarded = [...(records?.guards.keys() ?? [])];
  if (guarded.length === 0) return DONE;

  const writeQuorum = await checkWriteQuorum(env);
  if (writeQuorum.kind === 'failed') return writeQuorum;

  const names = guarded
    .filter((node) => (only === undefined ? isOnline(writeQuorum.value, node, guarded) : node === only))
    .map(toGuardPropertyName);
  if (names.length === 0) return DONE;

  // Deleting a guard frees its node, so the other nodes must first have stopped relying on it.
  const announced = await commitProperties(
    env,
    names.map((name) => [name, 'releasing']),
  );
  if (announced.kind === 'failed') return announced;

  return await deleteProperties(env, names, CIB_TIMEOUT_MS);
}
