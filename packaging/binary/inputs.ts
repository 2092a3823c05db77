// Hashes the sources, so that a build is skipped if nothing has changed.

import { createHash } from 'node:crypto';
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';

/** Files and folders from which the binary is built, relative to the project. */
export const BINARY_INPUTS: readonly string[] = [
  'agents',
  'src',
  'ocf-metadata',
  'packaging/binary',
  'package.json',
  'package-lock.json',
  'tsconfig.json',
];

/** Returns one hash of the Node version and of the names and contents of all input files. Throws if one is missing. */
export function hashOfInputs(project: string, inputs: readonly string[] = BINARY_INPUTS): string {
  const hash = createHash('sha256');
  hash.update(process.version);
  for (const file of inputs.flatMap((input) => filesBelow(project, input))) {
    hash.update(`\0${file}\0`);
    hash.update(readFileSync(join(project, file)));
  }
  return hash.digest('hex');
}

function filesBelow(project: string, path: string): string[] {
  const absolute = join(project, path);
  if (!statSync(absolute).isDirectory()) return [path];
  return readdirSync(absolute)
    .sort()
    .flatMap((name) => filesBelow(project, join(path, name)));
}
