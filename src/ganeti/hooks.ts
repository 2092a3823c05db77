// Finds the hooks of ganeti-ha that are missing on a node, and says how to restore them.

import type { Files } from '../env/env.ts';
import { HOOKS_DIR, SHIPPED_HOOKS_DIR } from '../env/paths.ts';

/** The advice for a hook that is missing or does not answer. Setup also names a node without the right package. */
export const RESTORE_HOOKS = `A configuration tool may have purged ${HOOKS_DIR}. To restore the hooks, run on the master: gnt-ha setup`;

/**
 * Returns the hooks of the package that Ganeti would not run on this host, such as `node-add-pre.d/ganeti-ha`. A copy in
 * place of the link counts as present while it is executable and has the same text.
 */
export function listMissingHooks(files: Files): string[] {
  const isPresent = (hook: string): boolean => {
    const stat = files.stat(`${HOOKS_DIR}/${hook}`);
    if (stat.kind !== 'file' || (stat.mode & 0o100) === 0) return false;
    const [found, shipped] = [files.read(`${HOOKS_DIR}/${hook}`), files.read(`${SHIPPED_HOOKS_DIR}/${hook}`)];
    return found.kind === 'text' && shipped.kind === 'text' && found.text === shipped.text;
  };
  return files
    .list(SHIPPED_HOOKS_DIR)
    .flatMap((folder) => files.list(`${SHIPPED_HOOKS_DIR}/${folder}`).map((name) => `${folder}/${name}`))
    .filter((hook) => !isPresent(hook));
}
