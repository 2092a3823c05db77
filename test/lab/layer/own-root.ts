// Chooses the root file system below all layers: the machine's own, or a Debian made for the lab.

import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { cacheDir, hashFiles, labSourceDir, newHash } from '../paths.ts';
import { buildOnce, readProxyVariables } from './build-once.ts';
import { enterOverlay } from './enter.ts';
import { checkSystem, debianMirror, readMachineFacts, releaseFor } from './machine.ts';

export const DEBIAN_RELEASES: Readonly<Record<string, string>> = { '12': 'bookworm', '13': 'trixie' };

/**
 * Sets LAB_BASE for this process and its children, unless it is set already. Empty means the machine's own
 * system, which is used if it is a clean Debian. Otherwise the lab makes its own Debian.
 */
export async function chooseRoot(wanted: readonly string[]): Promise<void> {
  if (process.env.LAB_BASE !== undefined) return;

  const machine = readMachineFacts();
  const system = checkSystem(machine, wanted);
  const release = releaseFor(machine);
  if (system.kind === 'unclean') {
    console.error(
      `lab: this machine's own system cannot be used (${system.reason}); the lab has a Debian ${release} of its own`,
    );
  }

  process.env.LAB_BASE = system.kind === 'clean' ? '' : await buildDebianRoot(release);
}

/** Makes a root of `release` (a code name, such as trixie) once. Returns its folder, a value for LAB_BASE. */
export async function buildDebianRoot(release: string): Promise<string> {
  const key = hashFiles(newHash(), ['layer/debootstrap.sh']).digest('hex').slice(0, 16);
  return await buildOnce(
    join(cacheDir, 'root', `${release}-${key}`),
    30,
    `Debian ${release}`,
    async (folder) => {
      mkdirSync(folder, { recursive: true });
      const argv = ['/mnt/lab/layer/debootstrap.sh', release, '/mnt/root', debianMirror(readMachineFacts())];
      await enterOverlay(argv, {
        base: '',
        lower: [],
        binds: [
          { source: labSourceDir, target: '/mnt/lab' },
          { source: folder, target: '/mnt/root', readOnly: false },
        ],
        env: readProxyVariables(),
        network: true,
        timeoutMs: 900_000,
      });
    },
  );
}
