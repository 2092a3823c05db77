// Makes a package that apt takes for an upgrade of ours.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { builtPackage } from '../layer/build.ts';

/** Repacks our package in `folder` with a higher version and no compression, and returns its path. */
export function packNewer(folder: string): string {
  const tree = join(folder, 'tree');
  const deb = join(folder, 'newer.deb');
  execFileSync('dpkg-deb', ['--raw-extract', builtPackage() ?? assert.fail('no package'), tree]);

  const control = join(tree, 'DEBIAN/control');
  writeFileSync(control, readFileSync(control, 'utf8').replace(/^Version: .*/m, '$&+1'));

  execFileSync('dpkg-deb', ['--build', '-Znone', tree, deb]);
  return deb;
}
