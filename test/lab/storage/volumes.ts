// Reads the logical volumes of a host from the disk of its storage kernel. That also works while the host is
// off.

import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Lab } from '../cluster.ts';
import { readBytes } from '../read-bytes.ts';

/** LVM's defaults: the first extent begins after 1 MiB, and each has 4 MiB. */
const FIRST_EXTENT_AT = 1024 ** 2;
const EXTENT_BYTES = 4 * 1024 ** 2;

/** A volume and one of its segments in LVM's backup of the volume group (lvm.conf(5), "backup"). */
const VOLUME = /^\t\t(\S+) \{\n((?:\t\t\t.*\n|\n)*)\t\t\}/gm;
const SEGMENT = /extent_count = (\d+)[^}]*?"pv0", (\d+)/g;

function storageFile(lab: Lab, host: string, name: string): string {
  return join(lab.paths.disks, host, 'upper/var/lib/lab-storage', name);
}

/** Returns the numbers of the extents of each volume, in the volume's order. */
export function listVolumes(lab: Lab, host: string): ReadonlyMap<string, readonly number[]> {
  const backup = storageFile(lab, host, 'xenvg');
  const [, text = ''] = existsSync(backup) ? readFileSync(backup, 'utf8').split('logical_volumes') : [];

  const extentsOf = (volume: string) =>
    [...volume.matchAll(SEGMENT)].flatMap(([, count, first]) =>
      Array.from({ length: Number(count) }, (_, index) => Number(first) + index),
    );
  return new Map([...text.matchAll(VOLUME)].map(([, name = '', volume = '']) => [name, extentsOf(volume)]));
}

/** Returns the first `length` bytes of a volume, or undefined if the host has no such volume. */
export function readVolume(lab: Lab, host: string, name: string, length: number): Buffer | undefined {
  const disk = storageFile(lab, host, 'disk');
  const parts = listVolumes(lab, host)
    .get(name)
    ?.slice(0, Math.ceil(length / EXTENT_BYTES))
    .map((extent) =>
      readBytes(disk, FIRST_EXTENT_AT + extent * EXTENT_BYTES, Math.min(length, EXTENT_BYTES)),
    );
  return parts && Buffer.concat(parts).subarray(0, length);
}
