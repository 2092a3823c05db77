// Bans fence devices that are known to be faulty, lifts those bans, and logs both.

import type { Env } from '../env/env.ts';
import {
  describeFenceDeviceBan,
  type FenceDeviceBan,
  readFenceDeviceBans,
} from '../pacemaker/fence-device-bans.ts';
import { deleteFenceDeviceBan, storeFenceDeviceBan } from '../permissions/records.ts';
import { queryDeviceWithBackoff } from './backoff.ts';
import { readLocalFencingSetup } from './power-status.ts';

/**
 * Bans a faulty fence device, and returns whether that worked. If the ban cannot be stored, the next cluster
 * check (`gnt-ha check`) finds the fault again and retries.
 */
export async function banFenceDevice(env: Env, record: FenceDeviceBan): Promise<boolean> {
  const stored = await storeFenceDeviceBan(env, record);
  const outcome =
    stored.kind === 'done' ? 'so it no longer counts' : `but Pacemaker may still use it: ${stored.message}`;
  env.log('warning', `${describeFenceDeviceBan(record)}, ${outcome}`);
  return stored.kind === 'done';
}

/** Lifts the ban of a fence device whose fault has ended, and returns whether that worked. */
export async function liftFenceDeviceBan(env: Env, record: FenceDeviceBan): Promise<boolean> {
  const deleted = await deleteFenceDeviceBan(env, record);
  const outcome = deleted.kind === 'done' ? '' : `, but its ban was not lifted: ${deleted.message}`;
  env.log('info', `the fault of the fence device ${record.device} for ${record.node} has ended${outcome}`);
  return deleted.kind === 'done';
}

/**
 * Retests the fence devices that were banned for reporting a running node as "off". A device that now reports
 * "on" is unbanned. Returns whether any was.
 *
 * `gnt-ha check` retests only the devices of cluster members. It would miss a BMC that is repaired after its
 * node has dropped out of the cluster.
 * Scenario: `a-bmc-that-said-off-does-not-fence-until-it-says-on`.
 *
 * @param stopped The IDs of the devices that Pacemaker has stopped.
 */
export async function retestBannedFenceDevices(env: Env, stopped: readonly string[] = []): Promise<boolean> {
  const records = readFenceDeviceBans(env).filter(({ fault }) => fault === 'says-off');
  if (records.length === 0) return false;

  const { devices } = await readLocalFencingSetup(env);
  const retry = async (record: FenceDeviceBan): Promise<boolean> => {
    const device = devices.find(({ id }) => id === record.device);
    if (device === undefined) return false;

    const trial = await queryDeviceWithBackoff(env, device, record.node, stopped);
    if (trial.kind !== 'on') return false;

    return await liftFenceDeviceBan(env, record);
  };

  const results = await Promise.all(records.map(retry));
  return results.includes(true);
}
