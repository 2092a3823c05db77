// A node's part in sealing the mirror of a stopped instance. src/instances/seals.ts has the master's part.
// See "Sealing a stopped mirror" in docs/internals/drbd-records.md.

import { type Attempt, DONE } from '../env/attempt.ts';
import { mapWithConcurrencyLimit } from '../env/concurrency.ts';
import type { Env } from '../env/env.ts';
import { DRBD_HELPER_PATH, DRBD_LOCK_FILE, DRBD_METADATA_LOCKS_DIR } from '../env/paths.ts';
import type { EqualizeRequest, GuestsHookAnswer } from '../ganeti/guests-hook.ts';
import { readClusterTags } from '../ganeti/ssconf.ts';
import { actionsOrderedByMaster } from '../permissions/orders.ts';
import { isForbiddenByObserveMode } from '../permissions/rules/table.ts';
import { withLock } from '../state/lock.ts';
import { retireNewerDataRecords } from './absence-records.ts';
import { MAX_PARALLEL_DEVICES } from './devices.ts';
import { readLocalDrbdState, updateLocalDrbdState } from './local-state.ts';
import { toDrbdmetaArgs } from './metadata.ts';
import { formatGeneration, type Generation, isBitmapEmpty, parseGeneration } from './rules/generation.ts';
import { findNewerDataRecord, formatComparison } from './rules/newer-data-records.ts';
import { commitCibProperties, queryNewerDataRecords } from './store.ts';
import { readActiveUsermodeHelper } from './usermode-helper.ts';

type Copy = EqualizeRequest['copies'][number];

/** The timeout of `drbdmeta`, which reads a bitmap of at most 128 MiB. */
const READ_MS = 5_000;

const LOCK_WAIT_MS = 10_000;

/** Whether seals are allowed. Observe mode has none, because a seal can make DRBD refuse a start. */
export function areSealsAllowed({ files }: Env): boolean {
  return !isForbiddenByObserveMode(readClusterTags(files), 'seal-copies');
}

/** Commits that no node may rely on the seals of `volumes`. The caller must have checked the write quorum. */
export async function withdrawSeals(env: Env, volumes: readonly string[]): Promise<Attempt> {
  if (volumes.length === 0) return DONE;

  const committed = await commitCibProperties(
    env,
    volumes.map((volume) => formatComparison({ volume, serial: 'none', isSealed: false })),
  );
  return committed.kind === 'failed' ? committed : DONE;
}

/**
 * Frees this node from the promises of its seals, once no other node relies on them. The caller must hold the
 * handler's lock, and have checked the write quorum.
 * Scenario: `observe-mode-ends-a-seal`.
 */
export async function releaseOwnSeals(env: Env): Promise<Attempt> {
  const volumes = new Set(Object.values(readLocalDrbdState(env).sealed));
  const withdrawn = await withdrawSeals(env, [...volumes]);
  if (withdrawn.kind === 'failed') return withdrawn;

  return updateLocalDrbdState(env, { sealed: {} });
}

/**
 * Reads the generations of inactive copies. A copy with writes of its own, or one that was not deactivated
 * cleanly, is left out. So is an active or unreadable copy, which also makes the answer incomplete.
 */
export async function readGenerations(
  env: Env,
  copies: readonly Copy[],
): Promise<GuestsHookAnswer<'read-generations'>> {
  const generations: Record<string, Generation> = {};

  const wereRead = await mapWithConcurrencyLimit(copies, MAX_PARALLEL_DEVICES, async (copy) => {
    const text = await queryInactiveCopy(env, copy, 'get-gi');
    const generation = parseGeneration(text ?? '');
    if (generation === undefined) return text !== undefined;

    if (generation.claimsNewerData) {
      const dump = await queryInactiveCopy(env, copy, 'dump-md');
      if (!isBitmapEmpty(dump ?? '')) return dump !== undefined;
    }

    generations[copy.volume] = generation;
    return true;
  });

  return { generations, isComplete: wereRead.every(Boolean) };
}

async function queryInactiveCopy(
  env: Env,
  copy: Copy,
  command: 'get-gi' | 'dump-md',
): Promise<string | undefined> {
  if (isActive(env, copy)) return undefined;

  const outcome = await env.run({
    program: 'drbdmeta',
    args: toDrbdmetaArgs(copy, command),
    timeoutMs: READ_MS,
  });
  return outcome.kind === 'exited' && outcome.code === 0 ? outcome.stdout : undefined;
}

/** Whether the copy's minor exists, even without a disk. Ganeti creates the minor just before it attaches. */
function isActive({ files }: Env, { minor }: Copy): boolean {
  return new RegExp(`^ *${minor}: cs:`, 'm').test(files.read('/proc/drbd').value ?? '');
}

/**
 * Gives inactive copies the metadata of a mirror that is in sync, and seals them if the master asks for that.
 * The master has found that the peer has the same data. A copy that has changed since then is left alone.
 *
 * @returns Whether all copies now have these metadata.
 */
export async function equalizeCopies(env: Env, request: EqualizeRequest): Promise<boolean> {
  const canPromise = areSealsAllowed(env) && readActiveUsermodeHelper(env) === DRBD_HELPER_PATH;
  if (request.shouldSeal && !canPromise) return false;

  const results = await mapWithConcurrencyLimit(request.copies, MAX_PARALLEL_DEVICES, (copy) =>
    runWithLock(env, `${DRBD_METADATA_LOCKS_DIR}/${copy.minor}`, () => equalizeCopy(env, request, copy)),
  );
  return results.every(Boolean);
}

function runWithLock<T>(env: Env, file: string, work: () => Promise<T>): Promise<T | undefined> {
  return withLock(env, file, LOCK_WAIT_MS, work, true);
}

/** Changes the metadata of one copy. The caller holds the lock that keeps the copy from being attached. */
async function equalizeCopy(env: Env, request: EqualizeRequest, copy: Copy): Promise<boolean> {
  const { shouldSeal } = request;
  const { minor, volume } = copy;
  const readGeneration = async (): Promise<Generation | undefined> =>
    (await readGenerations(env, [copy])).generations[volume];

  const before = await readGeneration();
  if (before === undefined || before.uuid !== request.uuids[volume]) return false;

  if (shouldSeal) {
    const promised = await runWithLock(env, DRBD_LOCK_FILE, async () =>
      updateLocalDrbdState(env, {
        sealed: { ...readLocalDrbdState(env).sealed, [minor]: volume },
      }),
    );
    if (promised?.kind !== 'done') return false;
  }

  const identifiers = formatGeneration(before.uuid, shouldSeal);
  await actionsOrderedByMaster.runDrbdmeta(env, toDrbdmetaArgs(copy, 'set-gi', identifiers));
  const after = await readGeneration();
  const isChanged = after?.isSealed === shouldSeal && !after.isOutdated && !after.claimsNewerData;
  if (!isChanged) return false;

  await runWithLock(env, DRBD_LOCK_FILE, () => forgetNewerData(env, request, volume));
  return true;
}

/** Removes this node's newer-data record, which it may have stored while it was primary without a guest. */
async function forgetNewerData(
  env: Env,
  { node, shouldSeal }: EqualizeRequest,
  volume: string,
): Promise<void> {
  const local = readLocalDrbdState(env);
  const { [volume]: _recorded, ...recorded } = local.recorded;
  const { [volume]: _unrecorded, ...unrecorded } = local.unrecorded;
  const rivals = local.rivals.filter((record) => record.volume !== volume);
  updateLocalDrbdState(env, { recorded, unrecorded, rivals });

  const isQuorumMissing = !shouldSeal && areSealsAllowed(env);
  if (isQuorumMissing) return;

  // This fails if Pacemaker is stopped here. A record that stays can only block a failover until the next resync.
  const records = await queryNewerDataRecords(env);
  const record = records && findNewerDataRecord(records, volume, node);
  if (records !== undefined && record !== undefined) await retireNewerDataRecords(env, records, [record]);
}
