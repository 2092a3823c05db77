// `npm run release -- TAG`: makes all files of a release in build/release. It publishes nothing.

import { execFileSync } from 'node:child_process';
import { copyFileSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import project from '../../package.json' with { type: 'json' };
import { makePackage, newestRelease } from '../deb/package.ts';
import { makeRpm } from '../rpm/package.ts';

const FOLDER = join(import.meta.dirname, '../../build/release');

const NOTES = `${FOLDER}-notes.md`;

/**
 * Makes both packages, an apt repository, checksums and the notes. `key`: see repository.sh. Throws before any work if
 * the tag, package.json and CHANGELOG.md name different versions.
 */
async function makeRelease(tag: string, key: string): Promise<void> {
  const { version, notes } = newestRelease();
  if (tag !== `v${version}` || version !== project.version)
    throw new Error(
      `the tag is "${tag}", package.json has ${project.version}, and CHANGELOG.md has ${version}. All must name one version, as in: npm run release -- v${version}`,
    );
  rmSync(FOLDER, { recursive: true, force: true });
  const packages = [await makePackage(), await makeRpm()];
  mkdirSync(FOLDER);
  for (const file of packages) copyFileSync(file, join(FOLDER, basename(file)));
  const env = { ...process.env, RELEASE_KEY: key };
  execFileSync(join(import.meta.dirname, 'repository.sh'), [FOLDER], { env, stdio: 'inherit' });
  writeFileSync(NOTES, `${notes}\n`);
}

const { RELEASE_KEY: key = '' } = process.env;
// The programs of the build have no need for it.
delete process.env.RELEASE_KEY;
try {
  await makeRelease(process.argv[2] ?? '', key);
  console.log(`build/release is ready, and ${key === '' ? 'NOT signed: RELEASE_KEY is empty' : 'signed'}`);
} catch (error) {
  console.error(`No release was made: ${error instanceof Error ? error.message : String(error)}`);
  process.exitCode = 1;
}
