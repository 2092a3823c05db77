// Builds the package of version 0.1.0 from the history of the project, for the drill of an upgrade.

import { spawnSync } from 'node:child_process';
import { mkdirSync, renameSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { runCommand } from '../command.ts';
import { cacheDir, projectDir } from '../paths.ts';
import { built } from './built.ts';

const COMMIT = '624360ae';

const DEB = 'ganeti-ha_0.1.0_amd64.deb';

/** Says why that package cannot be built. False if it can. */
export function findLackOfFirstVersion(): string | false {
  const { status } = spawnSync('git', ['-C', projectDir, 'cat-file', '-e', `${COMMIT}^{commit}`]);
  return (
    status !== 0 && `git does not have the commit ${COMMIT} of version 0.1.0. Run: git fetch --unshallow`
  );
}

/** Returns the path of the package. It is built once, with the npm packages of today. */
export async function firstVersionPackage(): Promise<string> {
  const dir = await built(join(cacheDir, 'versions', COMMIT), 30, DEB, async (keep) => {
    const [tree, archive] = [join(keep, 'tree'), join(keep, 'tree.tar')];
    mkdirSync(tree, { recursive: true });
    await runCommand(['git', '-C', projectDir, 'archive', '--output', archive, COMMIT]);
    await runCommand(['tar', '-C', tree, '-xf', archive]);
    symlinkSync(join(projectDir, 'node_modules'), join(tree, 'node_modules'));
    await runCommand([process.execPath, 'packaging/deb/package.ts'], { cwd: tree, timeoutMs: 600_000 });
    renameSync(join(tree, 'build', DEB), join(keep, DEB));
    for (const path of [tree, archive]) rmSync(path, { recursive: true });
  });
  return join(dir, DEB);
}
