// Has a fence device started again when its BMC is back.

import type { Env } from '../env/env.ts';
import { type ResourcePlacement, readStoredConfiguration } from '../pacemaker/cib.ts';
import { childOf, childrenOf } from '../pacemaker/tools.ts';
import { clearFailedStarts, enableWaitDevice, unbanWaitDevice } from '../permissions/pacemaker.ts';
import { type ConfiguredDevice, isWaitDevice } from './devices.ts';
import { listNamedNodes } from './rules.ts';
import { canBeTried, readLocalFencingSetup, tryConfiguredDevice } from './trial.ts';

/** A BMC that works answers within seconds. */
const TIMEOUT_MS = 10_000;

/**
 * Lets Pacemaker start the fence devices that it has given up, if they answer again. Returns their ids. A short
 * `failure-timeout` could do the same, but each start of a dead device holds up a failover for up to 20 s. The question
 * here holds up nothing. `stonith_admin --query` cannot ask it: that succeeds for each device that is stopped.
 */
export async function restartAnsweringDevices(
  env: Env,
  { brokenDevices, bans }: ResourcePlacement,
): Promise<readonly string[]> {
  if (bans.some(({ kind, resource }) => kind === 'banned' && isWaitDevice(resource))) {
    await freeWaitDevices(env);
  }
  if (brokenDevices.length === 0) return [];
  // Pacemaker skips each level with a disabled device. So no node could be fenced.
  for (const id of brokenDevices.filter(isWaitDevice)) {
    if (await enableWaitDevice(env, id)) env.log('info', `${id} was enabled, because each fencing needs it`);
  }
  const { devices } = await readLocalFencingSetup(env);
  const restart = async (device: ConfiguredDevice): Promise<readonly string[]> => {
    const failed = bans.flatMap(({ resource, kind, node }) =>
      resource === device.id && kind === 'failed' ? [node] : [],
    );
    const [target = failed[0]] = listNamedNodes(device);
    if (target === undefined || failed.length === 0 || !canBeTried(device)) return [];
    const { kind } = await tryConfiguredDevice(env, device, target, TIMEOUT_MS);
    return kind !== 'no-answer' && (await clearFailedStarts(env, device.id, failed)) ? [device.id] : [];
  };
  return (await Promise.all(devices.filter(({ id }) => brokenDevices.includes(id)).map(restart))).flat();
}

/** A member cannot use a device that is banned there. A constraint that names other resources too is not ours to delete. */
async function freeWaitDevices(env: Env): Promise<void> {
  const constraints = childrenOf(childOf(await readStoredConfiguration(env), 'constraints'), 'rsc_location');
  for (const { id = '', rsc = '' } of constraints.map(({ attributes }) => attributes)) {
    if (isWaitDevice(rsc) && (await unbanWaitDevice(env, id)).kind === 'done') {
      env.log('info', `the rule ${id} was deleted, because each fencing needs ${rsc}`);
    }
  }
}
