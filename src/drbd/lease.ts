// Keeps this node's lease, in a cluster of two nodes with a quorum device. See rules/lease.ts.

import type { Attempt } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { DRBD_HELPER_PATH, DRBD_LEASE_FILE } from '../env/paths.ts';
import { readUptimeMs } from '../env/process.ts';
import { readCorosyncConf } from '../pacemaker/corosync-conf.ts';
import { queryVotes } from '../pacemaker/quorum.ts';
import { readStateFile } from '../state/state-file.ts';
import { hasExpired, type Lease, NO_LEASE, updateLease } from './rules/lease.ts';

function isPairWithQuorumDevice(env: Env): boolean {
  const conf = readCorosyncConf(env).value;
  return conf?.nodes === 2 && conf.others.includes('quorum.device');
}

function readLease(env: Env): Lease {
  const lease = readStateFile<Lease>(env, DRBD_LEASE_FILE, {
    renewedMs: Number.isFinite,
    hasLapsed: (value) => typeof value === 'boolean',
    aloneSinceMs: (value) => value === undefined || Number.isFinite(value),
  });
  return lease ?? NO_LEASE;
}

export function saveLease({ files }: Env, lease: Lease): Attempt {
  return files.write(DRBD_LEASE_FILE, `${JSON.stringify(lease)}\n`);
}

/**
 * Renews the lease if this node has quorum.
 *
 * @returns The lease and the partition's votes, or undefined if no lease is needed or none can be stored.
 */
export async function renewLease(env: Env): Promise<{ lease: Lease; votes: number | undefined } | undefined> {
  if (env.files.stat(DRBD_HELPER_PATH).kind !== 'file' || !isPairWithQuorumDevice(env)) return undefined;

  const askedMs = readUptimeMs(env);
  const { value: votes } = await queryVotes(env);
  const answeredMs = readUptimeMs(env);
  if (askedMs === undefined || answeredMs === undefined) return undefined;

  const lease = updateLease(readLease(env), { askedMs, answeredMs, votes });
  const saved = saveLease(env, lease);
  return saved.kind === 'done' ? { lease, votes: votes?.total } : undefined;
}

/** Whether the other node may have written without a record, on the vote of a quorum device. */
export function hasLeaseExpired(env: Env): boolean {
  return isPairWithQuorumDevice(env) && hasExpired(readLease(env), readUptimeMs(env) ?? Infinity);
}
