// Finds the logical volumes that instances have left on a node.

import type { Failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { type GanetiConfig, readConfig } from './config.ts';
import { listVolumesOn } from './noded.ts';

/** Volumes on a node that belong to an instance which now uses other nodes. */
interface LeftoverVolumes {
  readonly instance: string;
  /** Names as `lvremove` expects them: `xenvg/9da03026-….disk0_data`. */
  readonly volumes: readonly string[];
}

/**
 * Finds volumes that are left on a node from instances that were moved away while the node was down. A new DRBD
 * mirror needs volumes with the same names. So every later OP_INSTANCE_REPLACE_DISKS to this node fails: "already
 * exists in volume group". This function removes nothing.
 */
export async function findLeftoverVolumes(
  env: Env,
  node: string,
  address: string,
): Promise<{ readonly kind: 'known'; readonly leftover: readonly LeftoverVolumes[] } | Failure> {
  const config = readConfig(env);
  if (config.kind === 'failed') return config;
  const owned = listOwnedVolumes(config);
  if (owned.length === 0) return { kind: 'known', leftover: [] };
  const found = await listVolumesOn({ env, address });
  if (found.kind === 'failed') return found;
  const left = owned.filter(({ volume, nodes }) => volume in found.value && !nodes.includes(node));
  const leftover = [...Map.groupBy(left, ({ instance }) => instance)].map(([instance, entries]) => ({
    instance,
    volumes: entries.map(({ volume }) => volume),
  }));
  return { kind: 'known', leftover };
}

/** Lists the volumes of all instances, each with the names of the nodes that should have it. */
function listOwnedVolumes(config: GanetiConfig) {
  return config.instances().flatMap(({ name: instance, disks }) =>
    disks.flatMap((uuid) => {
      const disk = config.disks().get(uuid);
      if (disk?.nodes === undefined) return [];
      const nodes = disk.nodes.flatMap((nodeUuid) => config.nodes.get(nodeUuid)?.name ?? []);
      return [disk, ...(disk.children ?? [])]
        .filter(({ dev_type: type }) => type === 'plain')
        .map(({ logical_id: id }) => ({ volume: `${id?.[0]}/${id?.[1]}`, instance, nodes }));
    }),
  );
}
