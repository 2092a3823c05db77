// Finds the logical volumes that instances have left on a node.

import type { Result } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { type GanetiConfig, readConfig } from './config.ts';
import { listVolumesOn } from './noded.ts';

/** Volumes on a node that belong to an instance which now uses other nodes. */
interface LeftoverVolumes {
  readonly instance: string;
  /** The volume names as `lvremove` expects them: `xenvg/9da03026-….disk0_data`. */
  readonly volumes: readonly string[];
}

/**
 * Finds the volumes that remain on a node from instances that were moved away while it was down. Nothing is
 * removed.
 *
 * Such volumes matter because a new DRBD mirror needs volumes with the same names, so any later
 * OP_INSTANCE_REPLACE_DISKS to this node would fail with "already exists in volume group".
 */
export async function findLeftoverVolumes(
  env: Env,
  node: string,
  address: string,
): Promise<Result<readonly LeftoverVolumes[]>> {
  const config = readConfig(env);
  if (config.kind === 'failed') return config;

  const owned = listOwnedVolumes(config.value);
  if (owned.length === 0) return { kind: 'ok', value: [] };

  const found = await listVolumesOn({ env, address });
  if (found.kind === 'failed') return found;

  const left = owned.filter(({ volume, nodes }) => volume in found.value && !nodes.includes(node));
  const leftover = [...Map.groupBy(left, ({ instance }) => instance)].map(([instance, entries]) => ({
    instance,
    volumes: entries.map(({ volume }) => volume),
  }));
  return { kind: 'ok', value: leftover };
}

interface OwnedVolume {
  readonly volume: string;
  readonly instance: string;
  /** The names of the nodes that should have the volume. */
  readonly nodes: readonly string[];
}

/** Lists the logical volumes of all instances. */
function listOwnedVolumes(config: GanetiConfig): readonly OwnedVolume[] {
  const volumes: OwnedVolume[] = [];

  for (const { name: instance, disks } of config.instances()) {
    for (const uuid of disks) {
      const disk = config.disks().get(uuid);
      if (disk?.nodes === undefined) continue;

      const nodes = disk.nodes
        .map((node) => config.nodes.get(node)?.name)
        .filter((name) => name !== undefined);
      const parts = [disk, ...(disk.children ?? [])].filter((part) => part.dev_type === 'plain');
      for (const { logical_id: id } of parts) {
        volumes.push({ volume: `${id?.[0]}/${id?.[1]}`, instance, nodes });
      }
    }
  }

  return volumes;
}
