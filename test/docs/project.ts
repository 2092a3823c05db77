// Reads files of the project for the tests of the documentation.

import { readFileSync } from 'node:fs';
import { join } from 'node:path';

export const PROJECT = join(import.meta.dirname, '../..');

/** The path is relative to the project. */
export function readText(path: string): string {
  return readFileSync(join(PROJECT, path), 'utf8');
}
