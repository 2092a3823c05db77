// `npm run package`: makes the deb.

import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import {
  chmodSync,
  copyFileSync,
  existsSync,
  lstatSync,
  lutimesSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { join, relative } from 'node:path';
import { BUNDLED_PACKAGES, buildRoot, ROOT } from '../binary/build.ts';
import { BINARY_INPUTS, hashOfInputs } from '../binary/inputs.ts';
import { DOCUMENTS, stageContents } from './contents.ts';
import { controlFile } from './control.ts';
import { type Release, readReleases } from './release.ts';

const PROJECT = join(import.meta.dirname, '../..');

/**
 * Builds the package and returns its path, `build/ganeti-ha_VERSION_amd64.deb`. Does nothing if it was already built
 * from the same sources. Needs dpkg-deb, but neither root nor debhelper.
 */
export async function makePackage(): Promise<string> {
  await buildRoot();
  const deb = packagePath();
  const stamp = `${deb}.inputs`;
  const inputs = hashOfInputs(PROJECT, [...BINARY_INPUTS, 'packaging', ...DOCUMENTS]);
  if (existsSync(deb) && existsSync(stamp) && readFileSync(stamp, 'utf8') === inputs) return deb;
  packInto(deb);
  writeFileSync(stamp, inputs);
  return deb;
}

/** Where `makePackage` puts the package. */
export function packagePath(): string {
  return join(PROJECT, `build/ganeti-ha_${newestRelease().version}_amd64.deb`);
}

/** Packs `build/root/`. `deb` is renamed into place, so it is never incomplete. */
export function packInto(deb: string): void {
  const work = mkdtempSync(join(PROJECT, 'build/deb-'));
  try {
    const stage = join(work, 'stage');
    mkdirSync(stage);
    const packages = readFileSync(BUNDLED_PACKAGES, 'utf8').split('\n').filter(Boolean);
    stageContents(stage, ROOT, readReleases(), packages);
    const { version, epoch } = newestRelease();
    writeControl(stage, version);
    const made = join(work, 'made.deb');
    pack(stage, made, epoch);
    // A rename works only within one file system, so the package is first copied to the folder of `deb`.
    const temporary = `${deb}.${process.pid}`;
    copyFileSync(made, temporary);
    renameSync(temporary, deb);
  } finally {
    rmSync(work, { recursive: true, force: true });
  }
}

export function newestRelease(): Release {
  const [newest] = readReleases();
  if (newest === undefined) throw new Error('CHANGELOG.md has no release; nothing was packaged.');
  return newest;
}

function writeControl(stage: string, version: string): void {
  const files = filesBelow(stage);
  const regular = files.filter((file) => lstatSync(file).isFile());
  const sums = regular.map((file) => `${md5(file)}  ${relative(stage, file)}\n`).sort();
  const conffiles = regular
    .map((file) => `/${relative(stage, file)}\n`)
    .filter((file) => file.startsWith('/etc/'));
  const kibibytes = files.reduce((sum, file) => sum + Math.ceil(Math.max(lstatSync(file).size, 1) / 1024), 0);
  const folder = join(stage, 'DEBIAN');
  mkdirSync(folder);
  writeFileSync(join(folder, 'control'), controlFile(version, kibibytes));
  writeFileSync(join(folder, 'md5sums'), sums.join(''));
  writeFileSync(join(folder, 'conffiles'), conffiles.join(''));
  for (const script of ['preinst', 'postinst', 'prerm', 'postrm']) {
    writeFileSync(join(folder, script), readFileSync(join(import.meta.dirname, script)));
    chmodSync(join(folder, script), 0o755);
  }
}

/**
 * Level 1 of xz makes the package a little larger, but dpkg-deb's default level takes seven times as long. All files
 * get the date of the release, so that packing the same binary twice gives the same package.
 */
function pack(stage: string, deb: string, epoch: number): void {
  for (const path of [...filesBelow(stage), stage]) {
    const stat = lstatSync(path);
    // The permissions must not depend on the umask of the build.
    if (!stat.isSymbolicLink()) {
      chmodSync(path, stat.isDirectory() || (stat.mode & 0o100) !== 0 ? 0o755 : 0o644);
    }
    lutimesSync(path, epoch, epoch);
  }
  execFileSync('dpkg-deb', ['--root-owner-group', '-Zxz', '-z1', '--build', stage, deb], {
    env: { PATH: process.env.PATH, LC_ALL: 'C', SOURCE_DATE_EPOCH: String(epoch) },
    stdio: ['ignore', 'ignore', 'inherit'],
  });
}

/** Lists all files and folders below a folder. Each folder comes after its contents. */
function filesBelow(folder: string): string[] {
  return readdirSync(folder, { withFileTypes: true })
    .sort((first, second) => (first.name < second.name ? -1 : 1))
    .flatMap((entry) => {
      const path = join(folder, entry.name);
      return entry.isDirectory() ? [...filesBelow(path), path] : [path];
    });
}

function md5(file: string): string {
  return createHash('md5').update(readFileSync(file)).digest('hex');
}

if (import.meta.main) {
  const started = performance.now();
  try {
    const deb = await makePackage();
    console.log(
      `${relative(PROJECT, deb)} is ready (${((performance.now() - started) / 1000).toFixed(1)} s)`,
    );
  } catch (error) {
    console.error(`No package was made: ${error instanceof Error ? error.message : String(error)}`);
    process.exitCode = 1;
  }
}
