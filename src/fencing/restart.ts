// Makes Pacemaker restart a stopped fence device once its BMC answers again.

import type { Env } from '../env/env.ts';
import { type ResourcePlacement, readCibConfigurationFromDisk } from '../pacemaker/cib.ts';
import { childOf, childrenOf } from '../pacemaker/xml.ts';
import {
  clearFailedStarts,
  enableFenceDelayDevice,
  unbanFenceDelayDevice,
} from '../permissions/pacemaker.ts';
import { queryDeviceWithBackoff } from './backoff.ts';
import { type ConfiguredDevice, isFenceDelayDevice } from './devices.ts';
import { canReportPowerStatus, readLocalFencingSetup } from './power-status.ts';
import { listFenceDeviceTargetNodes } from './rules.ts';

/**
 * Lets Pacemaker restart the stopped fence devices that work again, by clearing their failed starts.
 *
 * A short `failure-timeout` is no alternative: each attempt to start a dead device can delay a failover by 20
 * s.
 *
 * Each device is tested by running its fence agent. `stonith_admin --query` would report success for any
 * stopped device. A device that keeps failing is rarely tested, so Pacemaker's own retry usually comes first.
 *
 * @returns The IDs of the devices that Pacemaker may start again.
 */
export async function restartRecoveredFenceDevices(
  env: Env,
  { brokenDevices, bans }: ResourcePlacement,
): Promise<readonly string[]> {
  const isWaitDeviceBanned = bans.some(
    ({ kind, resource }) => kind === 'banned' && isFenceDelayDevice(resource),
  );
  if (isWaitDeviceBanned) await freeWaitDevices(env);
  if (brokenDevices.length === 0) return [];

  // Re-enable the pseudo devices that delay fencing. Each fencing level begins with one, and Pacemaker skips
  // a level that has a disabled device, so leaving them disabled would prevent all fencing.
  for (const id of brokenDevices.filter(isFenceDelayDevice)) {
    const isEnabled = await enableFenceDelayDevice(env, id);
    if (isEnabled) env.log('info', `${id} was enabled, because each fencing needs it`);
  }

  const { devices } = await readLocalFencingSetup(env);
  const broken = devices.filter(({ id }) => brokenDevices.includes(id));
  const isRestarted = await Promise.all(broken.map((device) => restartIfAnswering(env, device, bans)));
  return broken.filter((_, index) => isRestarted[index]).map(({ id }) => id);
}

/** Clears the failed starts of a device if it answers a status query, and returns whether it did. */
async function restartIfAnswering(
  env: Env,
  device: ConfiguredDevice,
  bans: ResourcePlacement['bans'],
): Promise<boolean> {
  const failedNodes = bans
    .filter(({ resource, kind }) => resource === device.id && kind === 'failed')
    .map(({ node }) => node);
  const target = listFenceDeviceTargetNodes(device)[0] ?? failedNodes[0];
  if (target === undefined || failedNodes.length === 0 || !canReportPowerStatus(device)) return false;

  const trial = await queryDeviceWithBackoff(env, device, target, [device.id]);
  if (trial.kind === 'no-answer') return false;

  return await clearFailedStarts(env, device.id, failedNodes);
}

/**
 * Deletes the location constraints on the pseudo devices that delay fencing. A constraint that also covers
 * other resources is kept.
 *
 * Every fencing needs these devices, so a node on which they are banned could not fence.
 */
async function freeWaitDevices(env: Env): Promise<void> {
  const configuration = await readCibConfigurationFromDisk(env);

  for (const constraint of childrenOf(childOf(configuration, 'constraints'), 'rsc_location')) {
    const { id = '', rsc = '' } = constraint.attributes;
    if (!isFenceDelayDevice(rsc)) continue;

    const deleted = await unbanFenceDelayDevice(env, id);
    if (deleted.kind === 'done') {
      env.log('info', `the rule ${id} was deleted, because each fencing needs ${rsc}`);
    }
  }
}
