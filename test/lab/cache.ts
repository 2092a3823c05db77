// Cleanup of cached layers and snapshots.

import { readdirSync, rmSync, statSync, utimesSync } from 'node:fs';
import { join } from 'node:path';

/** Name prefix of folders that are not complete yet. */
export const UNFINISHED_PREFIX = 'making-';

/** Updates a folder's modification time so that `removeStale` keeps it, and returns the folder. */
export function markUsed(dir: string): string {
  const now = new Date();
  utimesSync(dir, now, now);
  return dir;
}

/**
 * Removes incomplete folders of a crashed run, and folders that were not used for `maxAgeDays`. Newer folders
 * may belong to a running lab. The caller must hold the folder's lock.
 */
export function removeStale(parent: string, maxAgeDays: number): void {
  for (const name of readdirSync(parent)) {
    const ageDays = (Date.now() - statSync(join(parent, name)).mtimeMs) / 86_400_000;
    if (ageDays > maxAgeDays || name.startsWith(UNFINISHED_PREFIX)) {
      rmSync(join(parent, name), { recursive: true, force: true });
    }
  }
}
