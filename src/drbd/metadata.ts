// Reads and changes the metadata of DRBD copies. After a boot there is no device, and only they know the state of a copy.

import type * as v from 'valibot';
import { mapLimited } from '../env/concurrency.ts';
import type { Env } from '../env/env.ts';
import type { COPIES } from '../ganeti/guests-hook.ts';
import { onOrder } from '../permissions/orders.ts';
import { DEVICES_AT_ONCE, readDevices } from './devices.ts';
import { type Device, isConnected } from './rules/device.ts';

type MetaDisk = v.InferOutput<typeof COPIES>[number];

const TIMEOUT_MS = 3_000;

function toDrbdmetaArgs({ minor, metaVolume }: MetaDisk, ...command: readonly string[]): readonly string[] {
  return ['--force', String(minor), 'v08', `/dev/${metaVolume}`, 'flex-external', ...command];
}

/** `dstate` changes nothing, and prints one word. Older versions of drbdmeta add a slash, and the state of the peer. */
async function readDiskState(
  env: Env,
  copy: MetaDisk,
): Promise<{ disk: string | undefined; device?: Device }> {
  const device = readDevices(env)?.find(({ minor }) => minor === copy.minor);
  if (device !== undefined) return { disk: device.disk, device };
  const args = toDrbdmetaArgs(copy, 'dstate');
  const outcome = await env.run({ program: 'drbdmeta', args, timeoutMs: TIMEOUT_MS });
  return { disk: /^(Inconsistent|Outdated)\b/m.exec(outcome.kind === 'exited' ? outcome.stdout : '')?.[1] };
}

/** Returns the minors of the copies that DRBD would not promote. */
export async function inspectCopies(
  env: Env,
  copies: readonly MetaDisk[],
): Promise<{ incomplete: number[]; outdated: number[] }> {
  const states = await mapLimited(copies, DEVICES_AT_ONCE, (copy) => readDiskState(env, copy));
  const select = (state: string): number[] =>
    copies.filter((_, index) => states[index]?.disk === state).map(({ minor }) => minor);
  return { incomplete: select('Inconsistent'), outdated: select('Outdated') };
}

/**
 * A secondary that leaves its primary in order marks itself as outdated, and Ganeti has no option to promote such a copy.
 * This sets the flags "consistent" and "was up to date" (drbdmeta(8)). An incomplete copy is never touched.
 */
export async function acceptOutdated(env: Env, copies: readonly MetaDisk[]): Promise<void> {
  await mapLimited(copies, DEVICES_AT_ONCE, async (copy) => {
    const { disk, device } = await readDiskState(env, copy);
    if (disk !== 'Outdated' || (device !== undefined && isConnected(device))) return;
    if (device !== undefined) await onOrder.runDrbdsetup(env, ['down', `resource${copy.minor}`]);
    await onOrder.runDrbdmeta(env, toDrbdmetaArgs(copy, 'set-gi', '::::1:1'));
  });
}

/** Marks copies as outdated, so that DRBD itself refuses to promote them. A copy that is in use or connected stays as it is. */
export async function markOutdated(env: Env, copies: readonly MetaDisk[]): Promise<void> {
  await mapLimited(copies, DEVICES_AT_ONCE, async (copy) => {
    const { disk, device } = await readDiskState(env, copy);
    if (disk === undefined) {
      await onOrder.runDrbdmeta(env, toDrbdmetaArgs(copy, 'outdate'));
    } else if (disk === 'UpToDate' && device?.role === 'Secondary' && !isConnected(device)) {
      await onOrder.runDrbdsetup(env, ['outdate', String(copy.minor)]);
    }
  });
}
