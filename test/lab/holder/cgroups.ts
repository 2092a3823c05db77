// The cgroups of a lab. systemd needs one of version 2 for each host. They lie below the cgroup of whoever
// starts the lab.

import { createHash } from 'node:crypto';
import { existsSync, readdirSync, readFileSync, rmdirSync } from 'node:fs';
import { join } from 'node:path';
import { waitFor } from '../wait.ts';

/** Returns the folder of this process's cgroup, or undefined if no writable cgroup v2 is mounted. */
export function findOwnCgroup(): string | undefined {
  const mount = /^\S+ (\S+) cgroup2 rw\b/m.exec(readFileSync('/proc/self/mounts', 'utf8'))?.[1];
  const own = /^0::(.*)$/m.exec(readFileSync('/proc/self/cgroup', 'utf8'))?.[1];
  if (mount === undefined || own === undefined) return undefined;

  return existsSync(join(mount, own)) ? join(mount, own) : undefined;
}

/**
 * Returns the folder of a lab's cgroup. Its name depends only on `labDir`, so the next lab there cleans up
 * after a killed one.
 */
export function labCgroup(labDir: string): string {
  const own = findOwnCgroup();
  if (own === undefined) throw new Error('this machine has no cgroup v2, which systemd needs in the hosts');
  return join(own, `ganeti-ha-lab-${createHash('sha256').update(labDir).digest('hex').slice(0, 12)}`);
}

/** Removes a cgroup and its descendants, waiting for killed processes to leave them. */
export async function removeCgroup(folder: string): Promise<void> {
  await waitFor(`the end of all processes in ${folder}`, () => removeEmpty(folder), 20_000, 20);
}

function removeEmpty(folder: string): true {
  if (!existsSync(folder)) return true;

  for (const entry of readdirSync(folder, { withFileTypes: true })) {
    if (entry.isDirectory()) removeEmpty(join(folder, entry.name));
  }
  rmdirSync(folder);
  return true;
}
