// Reads the settings of the master IP while no luxid runs.

import type { Env } from '../env/env.ts';
import { readConfig } from './config.ts';
import type { MasterNetwork } from './noded.ts';

/** Returns the settings of the master IP from config.data, or undefined if they cannot be read. */
export function readMasterNetwork(env: Pick<Env, 'files'>): MasterNetwork | undefined {
  const config = readConfig(env);
  if (config.kind === 'failed') {
    return undefined;
  }

  const { master_netdev, master_netmask, primary_ip_family, use_external_mip_script } = config.value.cluster;
  if (master_netmask === undefined || primary_ip_family === undefined) {
    return undefined;
  }

  return {
    netdev: master_netdev,
    netmask: master_netmask,
    ip_family: primary_ip_family,
    externalScript: use_external_mip_script === true,
  };
}
