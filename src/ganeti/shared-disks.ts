// Finds in Ganeti's configuration the disks whose locks can outlive a dead node.

import type { GanetiConfig, StoredDisk, StoredInstance } from './config.ts';

/** Where a disk on shared storage is kept. */
export type SharedDisk =
  | { readonly kind: 'file'; readonly path: string }
  | { readonly kind: 'rbd'; readonly pool: string }
  | { readonly kind: 'ext'; readonly provider: string };

/** The shared disks of a cluster. */
export interface SharedDisks {
  readonly byInstance: ReadonlyMap<string, readonly SharedDisk[]>;
  /** The Ceph pools that the instances of each node's group use, by node name. */
  readonly poolsByNode: ReadonlyMap<string, readonly string[]>;
}

/** Lists the shared disks of each instance, and the Ceph pools that each node may have to use. */
export function listSharedDisks(config: GanetiConfig): SharedDisks {
  const byInstance = new Map<string, readonly SharedDisk[]>();
  const poolsByGroup = new Map<string, Set<string>>();

  for (const instance of config.instances()) {
    const group = config.nodes.get(instance.primary_node)?.group ?? '';
    const disks = listDisksOf(config, instance, group);
    byInstance.set(instance.name, disks);

    const pools = disks.filter((disk) => disk.kind === 'rbd').map(({ pool }) => pool);
    poolsByGroup.set(group, new Set([...(poolsByGroup.get(group) ?? []), ...pools]));
  }

  const hosts = [...config.nodes.values()].filter((node) => node.vm_capable);
  const poolsByNode = new Map(hosts.map(({ name, group }) => [name, [...(poolsByGroup.get(group) ?? [])]]));
  return { byInstance, poolsByNode };
}

/**
 * Returns the Ceph pool of an `rbd` disk. A disk overrides its node group, and the group the cluster
 * (lib/rpc/node.py, AnnotateDiskParams).
 */
export function findCephPool({ cluster, nodegroups }: GanetiConfig, disk: StoredDisk, group: string): string {
  const groupPool = nodegroups[group]?.diskparams?.rbd?.pool ?? cluster.diskparams?.rbd?.pool ?? 'rbd';
  return String(disk.params?.pool ?? groupPool);
}

function listDisksOf(config: GanetiConfig, instance: StoredInstance, group: string): readonly SharedDisk[] {
  return instance.disks.flatMap((uuid): SharedDisk[] => {
    const disk = config.disks().get(uuid);
    const [driver, path] = disk?.logical_id ?? [];

    switch (disk?.dev_type) {
      case 'sharedfile':
        // Only QEMU locks its image files.
        return instance.hypervisor === 'kvm' ? [{ kind: 'file', path: String(path) }] : [];
      case 'rbd':
        return [{ kind: 'rbd', pool: findCephPool(config, disk, group) }];
      case 'ext':
        return [{ kind: 'ext', provider: String(driver) }];
      default:
        return [];
    }
  });
}
