// Reads and stores the records about DRBD in Pacemaker's CIB. Neither needs Ganeti's master or a job.

import { findPacemakerNode } from '../cluster/rules/node.ts';
import { type Attempt, DONE, type Failure, failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { readProperties } from '../pacemaker/cib.ts';
import { type ClusterState, queryClusterState } from '../pacemaker/crm-mon.ts';
import { corosyncMembers, queryQuorum, ringSequence } from '../pacemaker/membership.ts';
import { deleteProperties, raiseAdminEpoch, setProperties } from '../permissions/records.ts';
import { readWitnesses } from './devices.ts';
import { findWhyNoAuthority, hasMajority } from './rules/authority.ts';
import { type DrbdRecords, guardProperty, parseRecords } from './rules/records.ts';
import { hasMetPeer } from './rules/witness.ts';

export const CIB_TIMEOUT_MS = 5_000;

/** Reads this node's copy of the CIB, also without quorum. */
export async function queryRecords(env: Env): Promise<DrbdRecords | undefined> {
  const read = await readProperties(env, CIB_TIMEOUT_MS);
  return read.kind === 'ok' ? parseRecords(read.value) : undefined;
}

export type Authority = { readonly kind: 'ok'; readonly state: ClusterState } | Failure;

/** Fails unless a record that is stored now counts. The message is a clause. */
export async function checkAuthority(env: Env): Promise<Authority> {
  const [quorum, members, answer] = await Promise.all([
    queryQuorum(env, CIB_TIMEOUT_MS),
    corosyncMembers(env, CIB_TIMEOUT_MS),
    queryClusterState(env, CIB_TIMEOUT_MS),
  ]);
  if (quorum.kind !== 'ok' || members.kind !== 'ok' || answer.kind !== 'ok') {
    return failure('Pacemaker does not answer on this node');
  }
  const { state } = answer;
  const why = findWhyNoAuthority({ state, hasQuorum: quorum.quorum, members: members.value });
  return why === undefined ? { kind: 'ok', state } : failure(why);
}

/**
 * Stores properties so that they survive each later split. Returns the records as they are after that. The caller has
 * checked the authority, because a minority should not change its CIB at all.
 *
 * A write also succeeds in a minority. But Corosync delivers it only in a settled membership, so the authority that is
 * checked next is that of the write. When partitions join, the CIB with the highest `admin_epoch` replaces the others.
 * Only a confirmed write raises it, so a minority cannot win by having made more changes.
 * Scenario: `a-record-survives-the-return-of-a-minority-with-more-changes`.
 */
export async function commit(
  env: Env,
  properties: readonly (readonly [name: string, value: string])[],
): Promise<{ readonly kind: 'done'; readonly records: DrbdRecords } | Failure> {
  const written = await setProperties(env, properties, CIB_TIMEOUT_MS);
  if (written.kind === 'failed') return written;
  const ring = ringSequence(env);
  const [authority, read] = await Promise.all([checkAuthority(env), readProperties(env, CIB_TIMEOUT_MS)]);
  if (authority.kind === 'failed') return authority;
  if (read.kind !== 'ok') return failure(read.message);
  if (properties.some(([name, value]) => read.value[name] !== value)) {
    return failure('the CIB of another node has replaced the record');
  }
  const records = parseRecords(read.value);
  const distrusted = await distrustAbsentNodes(env, authority.state, records);
  const raised = distrusted.kind === 'failed' ? distrusted : await raiseAdminEpoch(env, ring, CIB_TIMEOUT_MS);
  return raised.kind === 'failed' ? raised : { kind: 'done', records };
}

/**
 * A node that has booted without a majority may have missed records, and its CIB is about to replace the one that has
 * them. It therefore removes the promises of the absent nodes. Each of these stores its records again before it renews
 * its promise. Scenario: `a-record-survives-the-lone-boot-of-the-other-node`.
 */
async function distrustAbsentNodes(env: Env, state: ClusterState, { guards }: DrbdRecords): Promise<Attempt> {
  if (hasMajority(state) || hasMetPeer(Object.values(readWitnesses(env)))) return DONE;
  const absent = [...guards.keys()].filter((node) => !isOnline(state, node, [...guards.keys()]));
  return await deleteProperties(env, absent.map(guardProperty), CIB_TIMEOUT_MS);
}

/** `node` is one of `all`, which are Ganeti's names. */
function isOnline({ nodes }: ClusterState, node: string, all: readonly string[]): boolean {
  const seen = findPacemakerNode(nodes, all, node);
  return seen?.online === true && !seen.unclean;
}

/**
 * Withdraws promises, so that these nodes write on even if they can store no record. A node is free only when its entry
 * is gone, and the entry goes only after the other nodes have stopped relying on it. `only`: Ganeti's name of one node.
 * Without it, all nodes that are online are released: the promise of a lost node is what allows its failovers.
 * Scenario: `a-node-that-wrote-alone-during-a-pause-is-not-failed-over`.
 */
export async function releaseGuards(env: Env, only?: string): Promise<Attempt> {
  const guarded = [...((await queryRecords(env))?.guards.keys() ?? [])];
  if (guarded.length === 0) return DONE;
  const authority = await checkAuthority(env);
  if (authority.kind === 'failed') return authority;
  const names = guarded
    .filter((node) => (only === undefined ? isOnline(authority.state, node, guarded) : node === only))
    .map(guardProperty);
  if (names.length === 0) return DONE;
  const announced = await commit(
    env,
    names.map((name) => [name, 'releasing']),
  );
  return announced.kind === 'failed' ? announced : await deleteProperties(env, names, CIB_TIMEOUT_MS);
}
