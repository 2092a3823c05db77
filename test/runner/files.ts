// Finds files of the project by pattern. A pattern that finds nothing is an error.

import { globSync } from 'node:fs';
import { join } from 'node:path';

export const PROJECT = join(import.meta.dirname, '../..');

/**
 * Returns sorted paths, relative to the project. Throws if a pattern finds nothing. After a move of files, a test
 * with such a pattern would pass and check nothing.
 */
export function filesOf(...patterns: readonly string[]): string[] {
  const files = patterns.flatMap((pattern) => {
    const found = globSync(pattern, { cwd: PROJECT });
    if (found.length === 0) throw new Error(`no file of the project matches ${pattern}`);
    return found;
  });
  return [...new Set(files)].sort();
}
