// Records which nodes ganeti-ha has asked to power-cycle. The records are cluster properties, so that they
// survive a master failover.

import type { Env } from '../env/env.ts';
import { readPropertiesFromDisk } from './cib.ts';

const PREFIX = 'ganeti-ha-powercycle-';

/**
 * Returns the name of the cluster property that records a requested power cycle. Its value is the node's boot
 * ID at the time of the request.
 *
 * @param node The node's name in Ganeti.
 */
export function formatPowerCyclePropertyName(node: string): string {
  return PREFIX + node;
}

/**
 * Returns the boot ID that each node had when its power cycle was requested, by Ganeti name. The records come
 * from the CIB on disk, and each is deleted when its node rejoins.
 */
export function readBootIdsBeforePowerCycle(env: Env): ReadonlyMap<string, string> {
  return new Map(readPropertiesFromDisk(env, PREFIX));
}
