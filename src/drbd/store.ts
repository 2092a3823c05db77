// Reads and writes the records of which DRBD copy is ahead. They are kept in Pacemaker's CIB, because writing
// there needs neither a Ganeti master nor a job.

import { findPacemakerNode } from '../cluster/rules/node.ts';
import { type Attempt, DONE, type Failure, failure, type Result } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { readSsconf } from '../ganeti/ssconf.ts';
import { queryGanetiHaProperties } from '../pacemaker/cib.ts';
import { type ClusterState, queryClusterState } from '../pacemaker/crm-mon.ts';
import { queryCorosyncMembers, queryQuorum, readRingSequence } from '../pacemaker/membership.ts';
import { deleteProperties, raiseAdminEpoch, setProperties } from '../permissions/records.ts';
import { advise, type Remedy } from '../problems/remedy.ts';
import { readConnectionHistories } from './devices.ts';
import { hasLeaseExpired } from './lease.ts';
import { hasConnectedSinceBoot } from './rules/connection-history.ts';
import {
  areRecordsIncomplete,
  type DrbdCibState,
  parseDrbdCibState,
  toComparisonPropertyName,
  toWriteGuardPropertyName,
} from './rules/newer-data-records.ts';
import { explainMissingCibWriteQuorum, hasAllRecords, measurePartition } from './rules/write-quorum.ts';

export const CIB_TIMEOUT_MS = 5_000;

/** Reads the DRBD state from this node's CIB, even without quorum. Undefined if Pacemaker does not answer. */
export async function queryNewerDataRecords(env: Env): Promise<DrbdCibState | undefined> {
  // Read the lease first. It becomes valid again only after the CIB has been corrected.
  const isExpired = hasLeaseExpired(env);
  const read = await queryGanetiHaProperties(env, CIB_TIMEOUT_MS);
  if (read.kind !== 'ok') return undefined;

  const records = parseDrbdCibState(read.value);
  return isExpired && records.siteHelper !== undefined ? { ...records, hasLeaseExpired: true } : records;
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
 * Writes cluster properties so that they survive any later partition, and returns the DRBD state that the CIB
 * has afterwards. The caller must have checked the write quorum, because a minority partition should not
 * change its CIB at all.
 * Scenario: `a-record-survives-the-return-of-a-minority-with-more-changes`.
 */
export async function commitCibProperties(
  env: Env,
  properties: readonly (readonly [name: string, value: string])[],
): Promise<Result<DrbdCibState, CibFailure>> {
  const written = await setProperties(env, properties, CIB_TIMEOUT_MS);
  if (written.kind === 'failed') return written;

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

  const isOverwritten = properties.some(([name, value]) => read.value[name] !== value);
  if (isOverwritten) return failure('the CIB of another node has replaced the record');

  const records = parseDrbdCibState(read.value);
  const distrusted = await distrustAbsentNodes(env, writeQuorum.value, records);
  if (distrusted.kind === 'failed') return distrusted;

  // Raise `admin_epoch`, now that the write is known to have had quorum. When partitions join, the CIB with
  // the highest `admin_epoch` wins, however many changes a minority has made.
  const raised = await raiseAdminEpoch(env, ring, CIB_TIMEOUT_MS);
  return raised.kind === 'failed' ? raised : distrusted;
}

/**
 * Marks the records of the absent nodes as incomplete, and deletes all seals, if this node has booted without
 * a majority, or if most nodes are absent.
 *
 * A write guard says: "if this node has written without its DRBD peer, the CIB has a record of that". Our CIB
 * cannot guarantee that, because it may lack records from the time when this node was away. It may also
 * replace the CIB that has those records.
 *
 * When an absent node returns, it restores its records and then sets a new guard.
 * Scenario: `a-record-survives-the-lone-boot-of-the-other-node`.
 *
 * @returns `records` with the new marks.
 */
async function distrustAbsentNodes(
  env: Env,
  state: ClusterState,
  records: DrbdCibState,
): Promise<Result<DrbdCibState>> {
  const hasConnected = hasConnectedSinceBoot(Object.values(readConnectionHistories(env)));
  if (hasAllRecords(measurePartition(state), hasConnected)) return { kind: 'ok', value: records };

  const ssconf = readSsconf(env.files);
  if (ssconf.kind !== 'ok') return failure(`${ssconf.file} is ${ssconf.kind}`);

  const { nodeList } = ssconf.value;
  const guards = nodeList
    .filter((node) => !isOnline(state, node, nodeList))
    .map((node) => [node, 'incomplete'] as const);
  const marks = guards.map(([node, guard]) => [toWriteGuardPropertyName(node), guard] as const);
  const marked = await setProperties(env, marks, CIB_TIMEOUT_MS);
  if (marked.kind === 'failed') return marked;

  const unsealed = await deleteProperties(
    env,
    records.comparisons.map(toComparisonPropertyName),
    CIB_TIMEOUT_MS,
  );
  if (unsealed.kind === 'failed') return unsealed;

  return { kind: 'ok', value: { ...records, guards: new Map([...records.guards, ...guards]) } };
}

/** Whether Pacemaker shows `node`, which is one of `ganetiNames`, as online and clean. */
function isOnline({ nodes }: ClusterState, node: string, ganetiNames: readonly string[]): boolean {
  const pacemakerNode = findPacemakerNode(nodes, ganetiNames, node);
  return pacemakerNode?.online === true && !pacemakerNode.unclean;
}

/**
 * Releases write guards, so that their nodes keep writing after the loss of a DRBD peer even if they cannot
 * record that in the CIB.
 * Scenario: `a-node-that-wrote-alone-during-a-pause-is-not-failed-over`.
 *
 * @param only Ganeti's name of the one node to release. The default is all online nodes: a lost node keeps
 * its guard, because a failover of its instances needs the proof that it has not written alone.
 */
export async function releaseWriteGuards(env: Env, only?: string): Promise<Attempt> {
  const records = await queryNewerDataRecords(env);
  if (records === undefined) return DONE;

  const guarded = [...records.guards.keys()].filter(
    (node) => node === only || !areRecordsIncomplete(records, node),
  );
  if (guarded.length === 0) return DONE;

  const writeQuorum = await checkQuorumForCibWrite(env);
  if (writeQuorum.kind === 'failed') return writeQuorum;

  const names = guarded
    .filter((node) => (only === undefined ? isOnline(writeQuorum.value, node, guarded) : node === only))
    .map(toWriteGuardPropertyName);
  if (names.length === 0) return DONE;

  // Commit the state `releasing` before deleting the write guards. A node without a guard may write alone
  // without recording that, so the other nodes must first have stopped relying on its records.
  const announced = await commitCibProperties(
    env,
    names.map((name) => [name, 'releasing']),
  );
  if (announced.kind === 'failed') return announced;

  return await deleteProperties(env, names, CIB_TIMEOUT_MS);
}

/** Relaxes a node's write guard. As in a release, the other nodes first stop relying on that guard. */
export async function relaxWriteGuard(env: Env, node: string): Promise<Attempt> {
  const name = toWriteGuardPropertyName(node);
  const announced = await commitCibProperties(env, [[name, 'releasing']]);
  if (announced.kind === 'failed') return announced;

  return await setProperties(env, [[name, 'relaxed']], CIB_TIMEOUT_MS);
}

/**
 * Makes the other online nodes renew their write guards. A node does that only once all its writes are
 * recorded, and until then nobody relies on it.
 */
export async function requestNewWriteGuards(
  env: Env,
  state: ClusterState,
  records: DrbdCibState,
  me: string,
): Promise<Attempt> {
  const guarded = [...records.guards.keys()].filter((node) => !areRecordsIncomplete(records, node));

  // Include an online node that is unclean. It may be fenced before it has recorded its writes.
  const others = guarded.filter(
    (node) => node !== me && findPacemakerNode(state.nodes, guarded, node)?.online === true,
  );
  if (others.length === 0) return DONE;

  const committed = await commitCibProperties(
    env,
    others.map((node) => [toWriteGuardPropertyName(node), 'releasing']),
  );
  return committed.kind === 'failed' ? committed : DONE;
}
