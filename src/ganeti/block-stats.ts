// Parses QEMU's block statistics, which count a guest's disk requests on any kind of storage.

import * as v from 'valibot';
import { parseAs } from './json.ts';

const COUNT = v.pipe(v.number(), v.integer(), v.minValue(0));

/** A disk's name in QEMU. It appears in messages, so only the characters of QEMU's IDs are accepted. */
const DISK_NAME = v.pipe(v.string(), v.regex(/^[\w#.-]{0,64}$/));

/** The schema of `DiskRequestCount`. */
export const DISK_REQUEST_COUNT_SCHEMA = v.object({
  disk: DISK_NAME,
  request: v.picklist(['writes', 'flushes', 'reads']),
  failed: COUNT,
  succeeded: COUNT,
});

/** How many requests of one kind have failed and succeeded on one disk since its QEMU process started. */
export type DiskRequestCount = v.InferOutput<typeof DISK_REQUEST_COUNT_SCHEMA>;

/** The most drives of one QEMU. Ganeti allows 16 disks. Without a limit, one QEMU could fill the node's answer. */
const MAX_DRIVES = 64;

const BLOCK_STATS = v.pipe(
  v.array(
    v.object({
      device: v.optional(DISK_NAME, ''),
      'node-name': v.optional(DISK_NAME, ''),
      stats: v.object({
        wr_operations: COUNT,
        flush_operations: COUNT,
        rd_operations: COUNT,
        failed_wr_operations: COUNT,
        failed_flush_operations: COUNT,
        failed_rd_operations: COUNT,
      }),
    }),
  ),
  v.maxLength(MAX_DRIVES),
);

/** The names that QEMU and Ganeti give to CD and floppy drives. */
const REMOVABLE_DRIVE = /^((ide|scsi)\d+-cd|cdrom|floppy)\d+$/;

/**
 * Returns the counts in a result of `query-blockstats`, or undefined if the result is malformed. CD and floppy
 * drives are left out, because a guest that has probed an empty drive never gets a successful read from it.
 */
export function parseBlockStats(result: unknown): readonly DiskRequestCount[] | undefined {
  return parseAs(BLOCK_STATS, result)?.flatMap(({ device, 'node-name': nodeName, stats }) => {
    // Ganeti 3.0 names the drive. Ganeti 3.1 names only the medium, so an empty drive has no name.
    const disk = device || nodeName;
    if (disk === '' || REMOVABLE_DRIVE.test(disk)) return [];

    return [
      { disk, request: 'writes', failed: stats.failed_wr_operations, succeeded: stats.wr_operations },
      { disk, request: 'flushes', failed: stats.failed_flush_operations, succeeded: stats.flush_operations },
      { disk, request: 'reads', failed: stats.failed_rd_operations, succeeded: stats.rd_operations },
    ] as const;
  });
}
