// Decides who may read the status page and the metrics.

import { readSetting } from '../cluster/rules/setting-tags.ts';
import type { Ssconf } from '../ganeti/ssconf.ts';

const LOOPBACK = ['127.0.0.0/8', '::1'];

/** Lists the addresses and networks that the HTTP server answers: the cluster's own, and `web.allow`. */
export function listAllowedClients({
  masterIp,
  primaryIps,
  secondaryIps,
  clusterTags,
}: Pick<Ssconf, 'masterIp' | 'primaryIps' | 'secondaryIps' | 'clusterTags'>): readonly string[] {
  const ofCluster = [...LOOPBACK, masterIp, ...primaryIps.values(), ...secondaryIps.values()];
  return [...ofCluster, ...readSetting(clusterTags, 'web.allow')];
}
