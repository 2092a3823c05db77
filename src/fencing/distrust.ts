// Bans fence devices that are known to be faulty, lifts those bans, and logs both.

import type { Env } from '../env/env.ts';
import { type DistrustedDevice, describeDistrust, readDistrustedDevices } from '../pacemaker/distrust.ts';
import { deleteDistrust, storeDistrust } from '../permissions/records.ts';
import { readLocalFencingSetup, STATUS_TIMEOUT_MS, tryConfiguredDevice } from './trial.ts';

/**
 * Bans a faulty fence device, and returns whether that worked. If the ban cannot be stored, the next cluster
 * check (`gnt-ha check`) finds the fault again and retries.
 */
export async function distrustDevice(env: Env, record: DistrustedDevice): Promise<boolean> {
  const stored = await storeDistrust(env, record);
  const outcome =
    stored.kind === 'done' ? 'so it no longer counts' : `but Pacemaker may still use it: ${stored.message}`;
  env.log('warning', `${describeDistrust(record)}, ${outcome}`);
  return stored.kind === 'done';
}

/** Lifts the ban of a fence device whose fault has ended, and returns whether that worked. */
export async function trustDevice(env: Env, record: DistrustedDevice): Promise<boolean> {
  const deleted = await deleteDistrust(env, record);
  const outcome = deleted.kind === 'done' ? '' : `, but its ban was not lifted: ${deleted.message}`;
  env.log('info', `the fault of the fence device ${record.device} for ${record.node} has ended${outcome}`);
  return deleted.kind === 'done';
}

/**
 * Queries the fence devices that were banned for reporting a running node as "off", and lifts the ban of
 * those that report "on" now. Returns whether any ban was lifted.
 *
 * `gnt-ha check` retests only the devices of current cluster members, so it would miss a BMC that an
 * administrator repairs after its node has dropped out of the cluster.
 * Scenario: `a-bmc-that-said-off-does-not-fence-until-it-says-on`.
 */
export async function retryDistrustedDevices(env: Env): Promise<boolean> {
  const records = readDistrustedDevices(env).filter(({ fault }) => fault === 'says-off');
  if (records.length === 0) return false;

  const { devices } = await readLocalFencingSetup(env);
  const retry = async (record: DistrustedDevice): Promise<boolean> => {
    const device = devices.find(({ id }) => id === record.device);
    if (device === undefined) return false;

    const trial = await tryConfiguredDevice(env, device, record.node, STATUS_TIMEOUT_MS);
    if (trial.kind !== 'on') return false;

    return await trustDevice(env, record);
  };

  const results = await Promise.all(records.map(retry));
  return results.includes(true);
}
