// Names the shared storage of an instance, as far as Ganeti's configuration tells one storage from another.

import type { GanetiConfig, StoredDisk } from './config.ts';
import type { InstancePlacementConfig } from './guest-config.ts';
import { findCephPool } from './shared-disks.ts';
import { quoteLog } from './start-errors.ts';

/**
 * Returns a name for the shared storage of an instance, such as `the folder /srv/nfs`, or undefined if its
 * disks are local. The storage itself is not accessed, because it may hang.
 *
 * The name is short printable ASCII. Whoever creates an instance chooses part of it, and it goes into the jobs
 * of other instances, which luxid may refuse for any other character.
 */
export function nameSharedStorage(
  { instance, source }: InstancePlacementConfig,
  name: string,
): string | undefined {
  const stored = instance(name);
  const group = source.nodes.get(String(stored?.object.primary_node))?.group ?? '';
  const ofDisks = (stored?.disks ?? []).map((uuid) => nameStorageOfDisk(source, uuid, group));
  const names = new Set(ofDisks.filter((storage) => storage !== undefined));
  return names.size === 0 ? undefined : quoteLog([...names].sort().join(' and '));
}

function nameStorageOfDisk(config: GanetiConfig, uuid: string, group: string): string | undefined {
  const disk = config.disks().get(uuid);
  const [driver, path] = disk?.logical_id ?? [];
  switch (disk?.dev_type) {
    case 'sharedfile':
      // A disk's path is FOLDER/INSTANCE/FILE.
      return `the folder ${String(path).split('/').slice(0, -2).join('/')}`;
    case 'rbd':
      return `the Ceph pool ${findCephPool(config, disk, group)}`;
    case 'ext':
      return `the provider ${driver}${formatPool(disk)}`;
    case 'gluster':
      return 'Gluster';
    case 'blockdev':
      return 'shared block devices';
    default:
      return undefined;
  }
}

/** Formats a disk parameter such as `pool` or `rbd_pool`. Other parameters are left out, as they may be secret. */
function formatPool({ params }: StoredDisk): string {
  const parameter = Object.entries(params ?? {}).find(([key]) => key.endsWith('pool'));
  return parameter === undefined ? '' : ` (pool ${parameter[1]})`;
}
