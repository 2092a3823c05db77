// Reads and writes the disks of a lab's instances. A short text at the start of a disk, the mark, stands for
// its data.

// Disks are read from the lab's own folder, so reading needs no host, and no host's cache can hide a lost
// write. Only an image on Ceph is read through a host.

import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { Lab } from './cluster.ts';
import { fullName, shortName } from './network.ts';
import { readBytes } from './read-bytes.ts';
import { readImage } from './storage/ceph/ceph.ts';
import { listVolumes, readVolume } from './storage/volumes.ts';

const FILES = '/srv/ganeti/file-storage';
const SHARED_FILES = '/srv/ganeti/shared-file-storage';

/** The number of bytes to read for a mark. Every mark is shorter. */
const MARK_BYTES = 200;

/** The part of Ganeti's config.data that is needed here. */
interface Configuration {
  readonly serial_no: number;
  readonly nodes: Readonly<Record<string, { readonly name: string }>>;
  readonly instances: Readonly<Record<string, ConfiguredInstance>>;
  readonly disks: Readonly<Record<string, ConfiguredDisk>>;
}

interface ConfiguredInstance {
  readonly name: string;
  readonly primary_node: string;
  readonly disks: readonly string[];
}

interface ConfiguredDisk {
  readonly dev_type: string;
  readonly logical_id: readonly unknown[];
  readonly children: readonly ConfiguredDisk[];
}

/** The first disk of an instance. */
interface Disk {
  readonly primary: string;
  /** The location of the data. For DRBD, this is the backing volume. */
  readonly data: { readonly kind: 'file' | 'volume' | 'image'; readonly name: string };
}

/**
 * Writes a mark to the start of the instance's first disk, as if it had written data. A volume must be
 * active.
 */
export async function writeToDisk(lab: Lab, host: string, name: string, mark: string): Promise<void> {
  const { data } = findDisk(lab, name);
  const link = `/run/ganeti/instance-disks/${fullName(name)}:0`;
  const device = async () => (await lab.exec(host, ['readlink', link])).stdout.trim();
  const path = data.kind === 'file' ? data.name : await device();

  const write = [
    'sh',
    '-c',
    'printf %s "$0" | dd of="$1" conv=notrunc,nocreat,fsync status=none',
    mark,
    path,
  ];
  await lab.exec(host, data.kind === 'file' ? write : ['lab-storage', ...write]);
}

/**
 * Returns the mark on a host's copy of the instance's first disk: '' if the disk is blank, or undefined if
 * the host has no copy.
 */
export function readFromDisk(lab: Lab, host: string, name: string): string | undefined {
  const start = readDiskCopy(lab, host, name, MARK_BYTES);
  return start && parseMark(start);
}

/** Returns the first `length` bytes of the instance's first disk, as that host has them. */
export function readDiskCopy(lab: Lab, host: string, name: string, length: number): Buffer | undefined {
  return readData(lab, host, findDisk(lab, name), length);
}

/** Returns the first `length` bytes of each instance, as its primary node has them. */
export function readDisks(lab: Lab, length: number): ReadonlyMap<string, Buffer> {
  return new Map(
    [...listDisks(lab)].map(([name, disk]) => [
      name,
      readData(lab, disk.primary, disk, length) ?? Buffer.alloc(0),
    ]),
  );
}

/** Returns all marks on a host's local disks, also of instances that have moved away. */
export function listDiskMarks(lab: Lab, host: string): readonly string[] {
  const folder = toLabPath(lab, host, FILES);
  const files = (existsSync(folder) ? readdirSync(folder, { recursive: true, withFileTypes: true }) : [])
    .filter((entry) => entry.isFile())
    .map((entry) => readBytes(join(entry.parentPath, entry.name), 0, MARK_BYTES));
  const volumes = [...listVolumes(lab, host).keys()]
    .filter((name) => !name.endsWith('_meta'))
    .flatMap((name) => readVolume(lab, host, name, MARK_BYTES) ?? []);

  return [...files, ...volumes].map(parseMark).filter((mark) => mark !== '');
}

function findDisk(lab: Lab, name: string): Disk {
  const disk = listDisks(lab).get(name);
  if (disk === undefined) throw new Error(`${name} has no disk`);
  return disk;
}

/** Returns each instance's first disk by short name, from the newest configuration on any host. */
function listDisks(lab: Lab): ReadonlyMap<string, Disk> {
  const [newest] = lab.hosts
    .map((host) => toLabPath(lab, host, '/var/lib/ganeti/config.data'))
    // A host that is no longer a candidate has removed its copy. The overlay marks that with a device file.
    .filter((file) => statSync(file, { throwIfNoEntry: false })?.isFile())
    .map((file) => JSON.parse(readFileSync(file, 'utf8')) as Configuration)
    .sort((left, right) => right.serial_no - left.serial_no);

  const disks = new Map<string, Disk>();
  for (const instance of Object.values(newest?.instances ?? {})) {
    const disk = newest?.disks[instance.disks[0] ?? ''];
    if (disk === undefined) continue;

    // A DRBD disk has two children. The first has the data, the second is the meta device.
    const backing = disk.children[0] ?? disk;
    disks.set(shortName(instance.name), {
      primary: shortName(newest?.nodes[instance.primary_node]?.name ?? ''),
      data: { kind: findDataKind(backing), name: String(backing.logical_id[1]) },
    });
  }
  return disks;
}

/** Returns where a disk keeps its data. Of the `ext` providers, only the lab's `librbd` uses Ceph. */
function findDataKind({ dev_type, logical_id: [provider] }: ConfiguredDisk): Disk['data']['kind'] {
  if (dev_type === 'plain') return 'volume';

  const isOnCeph = dev_type === 'rbd' || (dev_type === 'ext' && provider === 'librbd');
  return isOnCeph ? 'image' : 'file';
}

function readData(lab: Lab, host: string, { data }: Disk, length: number): Buffer | undefined {
  if (data.kind === 'volume') return readVolume(lab, host, data.name, length);
  if (data.kind === 'image') return readImage(lab, data.name, length);

  const file = toLabPath(lab, host, data.name);
  return existsSync(file) ? readBytes(file, 0, length) : undefined;
}

/** Translates a path inside a host to its location in the lab's folder. */
function toLabPath(lab: Lab, host: string, path: string): string {
  const { shared, disks } = lab.paths;
  if (path.startsWith(SHARED_FILES)) return path.replace(SHARED_FILES, join(shared, 'storage'));
  return join(disks, host, 'upper', path);
}

function parseMark(start: Buffer): string {
  return start.toString('latin1').split('\0')[0] ?? '';
}
