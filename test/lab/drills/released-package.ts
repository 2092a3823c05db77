// Builds the package of the last release from the git history, for the drill that upgrades from it.

import { mkdirSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { runCommand, userEnvironment } from '../command.ts';
import { buildOnce } from '../layer/build-once.ts';
import { cacheDir, projectDir } from '../paths.ts';

export const RELEASED_VERSION = '0.2.0';

const RELEASED_COMMIT = '7cd81e3e10fb5127df67e6ad02eefd955f1d6e31';

const FILE_NAME = `ganeti-ha_${RELEASED_VERSION}_amd64.deb`;

/** The build begins with `npm ci`, which downloads Node.js. */
const BUILD_TIMEOUT_MS = 600_000;

/** Returns the path of the released package. It is built once, with the scripts and tools of its own commit. */
export async function prepareReleasedPackage(): Promise<string> {
  const dir = await buildOnce(join(cacheDir, 'releases', RELEASED_COMMIT), 7, FILE_NAME, async (keep) => {
    // `buildOnce` deletes the folder `work`, so only the package stays in the cache.
    const sources = join(keep, 'work');
    await extractSources(sources);

    const options = { cwd: sources, env: userEnvironment(), timeoutMs: BUILD_TIMEOUT_MS };
    await runCommand(['npm', 'run', 'package'], options);
    renameSync(join(sources, 'build', FILE_NAME), join(keep, FILE_NAME));
  });

  return join(dir, FILE_NAME);
}

async function extractSources(folder: string): Promise<void> {
  const archive = join(folder, 'sources.tar');
  mkdirSync(folder, { recursive: true });

  const options = { cwd: projectDir, env: userEnvironment(), check: false };
  const { code, stderr } = await runCommand(
    ['git', 'archive', '--output', archive, RELEASED_COMMIT],
    options,
  );
  if (code !== 0) {
    throw new Error(
      `ganeti-ha ${RELEASED_VERSION} cannot be built, because git cannot read its commit ${RELEASED_COMMIT}. ` +
        'Use a clone with the whole history; in a shallow clone, run `git fetch --unshallow`. ' +
        `git said: ${stderr.trim()}`,
    );
  }

  await runCommand(['tar', '--extract', '--no-same-owner', '--file', archive], { cwd: folder });
}
