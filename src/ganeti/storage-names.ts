// Names the shared storage of an instance, as far as Ganeti's configuration and the master's mounts reveal it.
//
// A name stands for what hangs together, such as a server, and never for one guest's volume. Otherwise the
// guests of one hanging server would bypass each other, until their starts had filled Ganeti's job queue.

import type { Env } from '../env/env.ts';
import { readFileOrEmpty } from '../env/process.ts';
import type { InstancePlacementConfig } from './guest-config.ts';
import { locateSharedDisks, type SharedDisk } from './shared-disks.ts';
import { quoteLog } from './start-errors.ts';

/** The server of each network mount, by mount point. */
type FileServers = ReadonlyMap<string, string>;

/** Reads the servers from this node's mounts of `SERVER:EXPORT` and `//SERVER/SHARE`, without accessing them. */
export function readFileServers(env: Pick<Env, 'files'>): FileServers {
  const mounts = readFileOrEmpty(env, '/proc/mounts').matchAll(/^(?:\/\/([^\s/]+)|([^\s/]+):)\S* (\S+)/gm);
  return new Map([...mounts].map(([, ofShare, ofExport = '', point = '']) => [point, ofShare ?? ofExport]));
}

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
  servers: FileServers = new Map(),
): string | undefined {
  const stored = instance(name);
  const group = source.nodes.get(String(stored?.object.primary_node))?.group ?? '';
  const disks = locateSharedDisks(source, stored?.disks ?? [], group);
  const names = new Set(disks.map((disk) => nameStorageOfDisk(disk, servers)));
  return names.size === 0 ? undefined : quoteLog([...names].sort().join(' and '));
}

function nameStorageOfDisk(disk: SharedDisk, servers: FileServers): string {
  switch (disk.kind) {
    case 'file':
      return nameStorageOfFile(disk.path, servers);
    case 'rbd':
      return `the Ceph pool ${disk.pool}`;
    case 'ext':
      return `the provider ${disk.provider}${disk.pool === undefined ? '' : ` (pool ${disk.pool})`}`;
    case 'gluster':
      return 'Gluster';
    case 'blockdev':
      return nameStorageOfDevice(disk.path);
  }
}

/** Names the folder of FOLDER/INSTANCE/FILE, or the file server if the instance has a mount of its own. */
function nameStorageOfFile(path: string, servers: FileServers): string {
  const names = path.split('/');
  const server = servers.get(names.slice(0, -1).join('/'));
  return server === undefined ? `the folder ${names.slice(0, -2).join('/')}` : `the file server ${server}`;
}

/** Names the server, the SCSI target or the vendor of a block device, if udev's name for the device contains one. */
function nameStorageOfDevice(path: string): string {
  const server = /\/by-path\/.*?ip-(.+?):\d+-iscsi-/.exec(path)?.[1];
  if (server !== undefined) return `the iSCSI server ${server}`;

  const target = /\/by-path\/.*?(?:fc|sas)-(.+)-lun-/.exec(path)?.[1];
  if (target !== undefined) return `the SCSI target ${target}`;

  // A WWN begins with its format, 5 or 6, and the vendor's IEEE identifier. The rest has no standard layout.
  const vendor = /\/by-id\/(?:wwn-0x|(?:scsi|dm-name|.*mpath)-3)[56]([\da-f]{6})/.exec(path)?.[1];
  return vendor === undefined ? 'shared block devices' : `the block devices of the vendor ${vendor}`;
}
