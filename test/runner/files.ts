// Finds files of the project by pattern. A pattern that finds nothing is an error.

import { globSync } from 'node:fs';
import { join } from 'node:path';

/** The absolute path of the repository's root. */
export const PROJECT = join(import.meta.dirname, '../..');

/**
 * Returns the sorted paths that match any of the glob patterns, relative to the project.
 *
 * @throws If a pattern matches nothing, so that moving files cannot leave a test with nothing to check.
 */
export function filesOf(...patterns: readonly string[]): string[] {
  const files = patterns.flatMap((pattern) => {
    const found = globSync(pattern, { cwd: PROJECT });
    if (found.length === 0) throw new Error(`no file of the project matches ${pattern}`);
    return found;
  });

  return [...new Set(files)].sort();
}
