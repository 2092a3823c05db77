// Finds in Ganeti's configuration where the disks on shared storage are kept.

import type { GanetiConfig, StoredDisk, StoredInstance } from './config.ts';
import { asText } from './json.ts';

/** Where a disk on shared storage is kept. */
export type SharedDisk =
  | { readonly kind: 'file'; readonly path: string }
  | { readonly kind: 'rbd'; readonly pool: string }
  | { readonly kind: 'ext'; readonly provider: string }
  | { readonly kind: 'blockdev' | 'gluster' };

/** The shared disks of a cluster. */
export interface SharedDisks {
  /** The disks on which a dead node may leave a lock, by instance name. */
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
    const disks = locateSharedDisks(config, instance.disks, group).filter((disk) =>
      mayKeepLock(disk, instance),
    );
    byInstance.set(instance.name, disks);

    const pools = disks.filter((disk) => disk.kind === 'rbd').map(({ pool }) => pool);
    poolsByGroup.set(group, new Set([...(poolsByGroup.get(group) ?? []), ...pools]));
  }

  const hosts = [...config.nodes.values()].filter((node) => node.vm_capable);
  const poolsByNode = new Map(hosts.map(({ name, group }) => [name, [...(poolsByGroup.get(group) ?? [])]]));
  return { byInstance, poolsByNode };
}

/** A disk with the template `rbd`, and the primary node of its instance. */
export interface RbdDisk {
  readonly pool: string;
  readonly image: string;
  readonly node: string;
}

export function listRbdDisks(config: GanetiConfig): readonly RbdDisk[] {
  return config.instances().flatMap((instance) => {
    const { name: node = '', group = '' } = config.nodes.get(instance.primary_node) ?? {};

    return instance.disks
      .flatMap((uuid) => config.disks().get(uuid) ?? [])
      .filter((disk) => disk.dev_type === 'rbd')
      .map((disk) => ({
        pool: findCephPool(config, disk, group),
        image: String(disk.logical_id?.[1]),
        node,
      }));
  });
}

/** Whether a lock on a disk can outlive its node. Only QEMU locks files, and its lock on a device is local. */
function mayKeepLock({ kind }: SharedDisk, { hypervisor }: StoredInstance): boolean {
  const isFile = kind === 'file' || kind === 'gluster';
  return isFile ? hypervisor === 'kvm' : kind !== 'blockdev';
}

/**
 * Returns the Ceph pool of an `rbd` disk. A disk overrides its node group, and the group the cluster
 * (lib/rpc/node.py, AnnotateDiskParams).
 */
function findCephPool({ cluster, nodegroups }: GanetiConfig, disk: StoredDisk, group: string): string {
  const groupPool = nodegroups[group]?.diskparams?.rbd?.pool ?? cluster.diskparams?.rbd?.pool ?? 'rbd';
  return asText(disk.params?.pool ?? groupPool);
}

/** Returns where these disks of an instance in the node group `group` are kept. Local disks are left out. */
function locateSharedDisks(
  config: GanetiConfig,
  uuids: readonly string[],
  group: string,
): readonly SharedDisk[] {
  return uuids.flatMap((uuid): SharedDisk[] => {
    const disk = config.disks().get(uuid);
    const [driver, path] = disk?.logical_id ?? [];

    switch (disk?.dev_type) {
      case 'sharedfile':
        return [{ kind: 'file', path: String(path) }];
      case 'rbd':
        return [{ kind: 'rbd', pool: findCephPool(config, disk, group) }];
      case 'ext':
        return [{ kind: 'ext', provider: String(driver) }];
      case 'blockdev':
      case 'gluster':
        return [{ kind: disk.dev_type }];
      default:
        return [];
    }
  });
}
