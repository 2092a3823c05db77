// Switches the fence-peer handler of this node, and keeps its write guard.
// See docs/internals/drbd-records.md.

import { type Attempt, DONE, failure, type Result } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { DRBD_LOCK_FILE, DRBD_POLICY_LOCK_FILE } from '../env/paths.ts';
import { queryVotes } from '../pacemaker/quorum.ts';
import { type ConfiguredDrbdDevice, queryConfiguredDrbdDevices } from './devices.ts';
import { saveLease } from './lease.ts';
import { updateLocalDrbdState } from './local-state.ts';
import { runLocked } from './lock.ts';
import { type DrbdSnapshot, observeDrbd, type QuorateSnapshot } from './observe.ts';
import { type DrbdCibState, toWriteGuardPropertyName } from './rules/newer-data-records.ts';
import { findWriteGuardedVolumes } from './rules/node.ts';
import { hasMajorityOfNodes, isFailoverImpossible } from './rules/write-quorum.ts';
import { areSealsAllowed, releaseOwnSeals } from './seal.ts';
import {
  type CibWriteQuorumResult,
  commitCibProperties,
  queryNewerDataRecords,
  relaxWriteGuard,
  releaseWriteGuards,
  requestNewWriteGuards,
} from './store.ts';
import { disableFencePeerHandler, enableFencePeerHandler } from './usermode-helper.ts';

/**
 * Installs or removes the fence-peer handler as the CIB requires. Then sets, relaxes or releases this node's
 * write guard, its promise to store a record in the CIB before it writes without a DRBD peer.
 */
export async function syncGuard(
  env: Env,
  snapshot: QuorateSnapshot,
  configured: Result<readonly ConfiguredDrbdDevice[]>,
): Promise<Attempt> {
  const { records, cluster, isReleased } = snapshot;
  const switched =
    configured.kind === 'ok' ? await switchHandler(env, records, configured.value) : configured;

  // A `drbdsetup` that does not answer changes no policy, so it is no reason to release the guard.
  const isHandlerBroken = configured.kind === 'ok' && switched.kind === 'failed';
  const isGuardWanted =
    records.siteHelper !== undefined && !isHandlerBroken && !isReleased && cluster.stonithEnabled;

  return await runLocked(env, DRBD_LOCK_FILE, async () => {
    const restored = await restoreLease(env, snapshot);
    const changed = isGuardWanted
      ? await keepOwnGuard(env, snapshot, configured)
      : await releaseOwnGuard(env, snapshot);
    const mustUnseal = records.siteHelper !== undefined && !areSealsAllowed(env);
    const unsealed = mustUnseal ? await releaseOwnSeals(env) : DONE;
    return [switched, restored, changed, unsealed].find(({ kind }) => kind === 'failed') ?? DONE;
  });
}

function switchHandler(
  env: Env,
  { siteHelper }: DrbdCibState,
  configured: readonly ConfiguredDrbdDevice[],
): Promise<Attempt> {
  return siteHelper === undefined
    ? disableFencePeerHandler(env, configured)
    : enableFencePeerHandler(env, siteHelper, configured);
}

/**
 * Makes a lapsed lease valid again once the peer is back. The peer may have writes that it has not recorded
 * yet, so its write guard stops counting first.
 */
async function restoreLease(env: Env, { me, records, cluster, lease }: QuorateSnapshot): Promise<Attempt> {
  if (lease?.hasLapsed !== true || !hasMajorityOfNodes(cluster)) return DONE;

  const requested = await requestNewWriteGuards(env, cluster, records, me);
  if (requested.kind === 'failed') return requested;

  return saveLease(env, { renewedMs: lease.renewedMs, hasLapsed: false });
}

/** Sets this node's write guard if a failover could follow the node's loss, and relaxes it otherwise. */
async function keepOwnGuard(
  env: Env,
  snapshot: QuorateSnapshot,
  configured: Result<readonly ConfiguredDrbdDevice[]>,
): Promise<Attempt> {
  const { me, records, cluster, writeQuorum } = snapshot;
  if (configured.kind === 'failed') return configured;
  if (!canReleaseLater(writeQuorum)) return DONE;

  // A remote node gets no answer. It has no vote, so the quorum survives its loss.
  const votes = await queryVotes(env);
  const wanted = votes.kind === 'ok' && isFailoverImpossible(cluster, votes.value) ? 'relaxed' : 'guarded';
  if (records.guards.get(me) === wanted) return DONE;

  if (wanted === 'guarded') return await setOwnGuard(env, snapshot, configured.value);

  const relaxed = await relaxWriteGuard(env, me);
  await copyGuardToLocalState(env, me);
  return relaxed;
}

async function releaseOwnGuard(env: Env, { me, records }: DrbdSnapshot): Promise<Attempt> {
  if (!records.guards.has(me)) return DONE;

  const released = await releaseWriteGuards(env, me);
  await copyGuardToLocalState(env, me);
  return released;
}

async function copyGuardToLocalState(env: Env, me: string): Promise<void> {
  const records = await queryNewerDataRecords(env);
  if (records !== undefined) updateLocalDrbdState(env, { duty: findWriteGuardedVolumes(records, me) });
}

/**
 * Sets this node's write guard: its promise to store a newer-data record before it writes without a DRBD
 * peer. Fails if the record for an earlier write is still missing.
 *
 * The caller must have set `fencing resource-and-stonith` on each DRBD device.
 */
async function setOwnGuard(
  env: Env,
  { me, records }: DrbdSnapshot,
  configured: readonly ConfiguredDrbdDevice[],
): Promise<Attempt> {
  // Read the devices again. One may have lost its peer just before its fencing policy was set, and would then
  // be writing alone without having called the fence-peer handler.
  const latest = await observeDrbd(env, configured);
  if (latest.kind === 'failed' || Object.keys(latest.value.unrecorded).length > 0) {
    return failure('the writes of this node are not all recorded yet');
  }
  if (!canReleaseLater(latest.value.writeQuorum)) return failure('the majority has just ended');

  // Update the local file before the CIB. This node must already obey its write guard when the other nodes
  // see the guard and start to rely on it.
  const saved = updateLocalDrbdState(env, { duty: { kind: 'all', except: records.exempt } });
  if (saved.kind === 'failed') return saved;

  const committed = await commitCibProperties(env, [[toWriteGuardPropertyName(me), 'guarded']]);
  return committed.kind === 'failed' ? committed : DONE;
}

/**
 * Whether a majority of the nodes is online and not shutting down. This node needs such a majority to remove
 * its write guard from the CIB when its own Pacemaker stops.
 */
function canReleaseLater(writeQuorum: CibWriteQuorumResult): boolean {
  return writeQuorum.kind === 'ok' && hasMajorityOfNodes(writeQuorum.value, ({ shutdown }) => !shutdown);
}

/**
 * Removes the fence-peer handler from this node and clears the write guard in its local state file, even
 * while Pacemaker is stopped. `gnt-ha setup` requests this once the nodes no longer rely on each other to
 * record the loss of a DRBD peer.
 */
export async function switchFencePeerHandlerOff(env: Env): Promise<Attempt> {
  return await runLocked(env, DRBD_POLICY_LOCK_FILE, async () => {
    const cleared = await runLocked(env, DRBD_LOCK_FILE, async () => {
      updateLocalDrbdState(env, { duty: { kind: 'none' } });
      return DONE;
    });
    if (cleared.kind === 'failed') return cleared;

    const queried = await queryConfiguredDrbdDevices(env);
    return queried.kind === 'failed' ? queried : await disableFencePeerHandler(env, queried.value);
  });
}
