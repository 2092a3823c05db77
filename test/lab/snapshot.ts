// Disks of hosts with both clusters formed. They are made once per number of hosts, and then used as overlay
// layers.

import { existsSync, mkdirSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { markUsed, removeStale, UNFINISHED_PREFIX } from './cache.ts';
import type { Layer } from './layer/build.ts';
import { withLock } from './lock.ts';
import { cacheDir, hashFiles, newHash } from './paths.ts';

/**
 * Returns the layers of each host, the topmost first. The formed clusters are above Debian's packages. Our
 * own package is not included, so a new build needs no new snapshot. A new snapshot takes about 40 s.
 */
export async function snapshotLayers(
  base: Layer,
  hosts: readonly string[],
  print: (line: string) => void = () => undefined,
): Promise<Readonly<Record<string, readonly string[]>>> {
  const key = hashFiles(newHash(), ['host', 'form.ts', 'provision.ts', 'network.ts', 'snapshot.ts'])
    .update(base.key)
    .digest('hex')
    .slice(0, 16);
  const parent = join(cacheDir, 'snapshots');
  const dir = join(parent, `${hosts.length}-hosts-${key}`);

  if (!existsSync(dir)) {
    await withLock(`${parent}.lock`, async () => {
      if (existsSync(dir)) return;
      mkdirSync(parent, { recursive: true });
      removeStale(parent, 7);
      await makeSnapshot(join(parent, `${UNFINISHED_PREFIX}${hosts.length}-hosts`), hosts, dir, print);
    });
  }

  markUsed(dir);
  return Object.fromEntries(hosts.map((host) => [host, [join(dir, host, 'upper'), ...base.lower]]));
}

async function makeSnapshot(
  buildDir: string,
  hosts: readonly string[],
  dir: string,
  print: (line: string) => void,
): Promise<void> {
  print(`making the snapshot of ${hosts.length} hosts`);
  const { openLab, closeLab } = await import('./lab.ts');
  const lab = await openLab({
    hosts: hosts.length,
    dir: buildDir,
    agents: false,
    fresh: true,
    tied: true,
    say: print,
  });

  try {
    // The hosts shut down together, because the CIB would record it if they saw each other leave.
    await Promise.all(hosts.map((host) => lab.shutdown(host)));
  } finally {
    await closeLab(lab, { keep: true });
  }

  for (const host of hosts) {
    rmSync(join(lab.paths.disks, host, 'work'), { recursive: true, force: true });
    rmSync(join(lab.paths.disks, host, 'upper/var/log/pacemaker/pacemaker.log'), { force: true });
    rmSync(join(lab.paths.disks, host, 'upper/var/log/corosync/corosync.log'), { force: true });
  }

  renameSync(lab.paths.disks, dir);
  rmSync(buildDir, { recursive: true, force: true });
}
