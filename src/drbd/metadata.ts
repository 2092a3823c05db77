// Reads and changes DRBD's on-disk metadata. After a reboot no device exists, so only the metadata tell the
// state of a copy.

import type * as v from 'valibot';
import { mapWithConcurrencyLimit } from '../env/concurrency.ts';
import type { Env } from '../env/env.ts';
import type { DRBD_COPIES_SCHEMA } from '../ganeti/guests-hook.ts';
import { actionsOrderedByMaster } from '../permissions/orders.ts';
import { MAX_PARALLEL_DEVICES, readDevicesFromProcDrbd } from './devices.ts';
import { type Device, isConnected } from './rules/device.ts';

type MetaDisk = v.InferOutput<typeof DRBD_COPIES_SCHEMA>[number];

const TIMEOUT_MS = 3_000;

/** Returns the arguments with which `drbdmeta` runs a command on the metadata of a copy. */
function toDrbdmetaArgs({ minor, metaVolume }: MetaDisk, ...command: readonly string[]): readonly string[] {
  return ['--force', String(minor), 'v08', `/dev/${metaVolume}`, 'flex-external', ...command];
}

/**
 * Returns the DRBD disk state of a local copy. The state comes from the running device if there is one, and
 * otherwise from the on-disk metadata, in which case only `Inconsistent` and `Outdated` are reported.
 */
async function readDiskState(
  env: Env,
  copy: MetaDisk,
): Promise<{ disk: string | undefined; device?: Device }> {
  const device = readDevicesFromProcDrbd(env)?.find(({ minor }) => minor === copy.minor);
  if (device !== undefined) return { disk: device.disk, device };

  // `drbdmeta dstate` is read-only and prints one word. Older versions add a slash and the peer's state.
  const args = toDrbdmetaArgs(copy, 'dstate');
  const outcome = await env.run({ program: 'drbdmeta', args, timeoutMs: TIMEOUT_MS });
  const output = outcome.kind === 'exited' ? outcome.stdout : '';
  return { disk: /^(Inconsistent|Outdated)\b/m.exec(output)?.[1] };
}

/** Returns the minors of the copies that DRBD would not promote. */
export async function findUnpromotableCopies(
  env: Env,
  copies: readonly MetaDisk[],
): Promise<{ incomplete: number[]; outdated: number[] }> {
  const states = await mapWithConcurrencyLimit(copies, MAX_PARALLEL_DEVICES, (copy) =>
    readDiskState(env, copy),
  );
  const listMinorsIn = (state: string): number[] =>
    copies.filter((_, index) => states[index]?.disk === state).map(({ minor }) => minor);

  return { incomplete: listMinorsIn('Inconsistent'), outdated: listMinorsIn('Outdated') };
}

/**
 * Makes `Outdated` DRBD copies promotable by setting the flags "consistent" and "was up to date"
 * (drbdmeta(8)). Inconsistent and connected copies are never touched.
 *
 * The metadata must be edited because Ganeti has no option to promote an outdated copy, and a secondary marks
 * itself as outdated when it disconnects cleanly.
 */
export async function clearOutdatedFlags(env: Env, copies: readonly MetaDisk[]): Promise<void> {
  await mapWithConcurrencyLimit(copies, MAX_PARALLEL_DEVICES, async (copy) => {
    const { disk, device } = await readDiskState(env, copy);
    if (disk !== 'Outdated' || (device !== undefined && isConnected(device))) return;

    if (device !== undefined) {
      await actionsOrderedByMaster.runDrbdsetup(env, ['down', `resource${copy.minor}`]);
    }
    await actionsOrderedByMaster.runDrbdmeta(env, toDrbdmetaArgs(copy, 'set-gi', '::::1:1'));
  });
}

/** Marks copies as outdated, so that DRBD refuses to promote them. Skips those in use or connected. */
export async function markCopiesOutdated(env: Env, copies: readonly MetaDisk[]): Promise<void> {
  await mapWithConcurrencyLimit(copies, MAX_PARALLEL_DEVICES, async (copy) => {
    const { disk, device } = await readDiskState(env, copy);
    const isIdleSecondary = device?.role === 'Secondary' && !isConnected(device);

    if (disk === undefined) {
      await actionsOrderedByMaster.runDrbdmeta(env, toDrbdmetaArgs(copy, 'outdate'));
    } else if (disk === 'UpToDate' && isIdleSecondary) {
      await actionsOrderedByMaster.runDrbdsetup(env, ['outdate', String(copy.minor)]);
    }
  });
}
