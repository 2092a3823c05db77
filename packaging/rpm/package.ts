// `npm run package:rpm`: makes the rpm, from the same files as the deb.

import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { makePackage, newestRelease } from '../deb/package.ts';
import { MAINTAINER } from '../deb/release.ts';

const BUILD = join(import.meta.dirname, '../../build');

/** Puts the spec and the files of the Debian package into an empty folder. Returns the command to run there. */
export async function prepareRpm(folder: string, deb?: string): Promise<readonly string[]> {
  execFileSync('dpkg-deb', ['--extract', deb ?? (await makePackage()), join(folder, 'stage')]);
  const { version, epoch } = newestRelease();
  const [weekday, day, month, year] = new Date(epoch * 1000).toUTCString().split(/,? /);
  const spec = readFileSync(join(import.meta.dirname, 'ganeti-ha.spec'), 'utf8')
    .replaceAll('@VERSION@', version)
    .replaceAll('@NODE@', process.versions.node)
    .replaceAll('@OPENSSL@', process.versions.openssl)
    .replaceAll('@MAINTAINER@', MAINTAINER)
    .replace('@DATE@', `${weekday} ${month} ${day} ${year}`)
    .replaceAll(/@(preinst|postinst|prerm|postrm)@/g, (_, name: string) => readScript(name));
  writeFileSync(join(folder, 'ganeti-ha.spec'), spec);
  return ['sh', '-c', 'rpmbuild -bb --quiet --target x86_64 --define "_topdir $PWD" ganeti-ha.spec'];
}

/** Both packages run the same scripts. */
function readScript(name: string): string {
  const text = readFileSync(join(import.meta.dirname, '../deb', name), 'utf8');
  return text.replace(/^#!.*\n/, '').replaceAll('%', '%%');
}

/** Repacks `deb`, by default a current build, and returns `build/ganeti-ha-VERSION-1.x86_64.rpm`. Needs rpmbuild. */
export async function makeRpm(deb?: string): Promise<string> {
  mkdirSync(BUILD, { recursive: true });
  const folder = mkdtempSync(join(BUILD, 'rpm-'));
  try {
    const [program = '', ...args] = await prepareRpm(folder, deb);
    execFileSync(program, args, { cwd: folder, stdio: 'inherit' });
    const name = `ganeti-ha-${newestRelease().version}-1.x86_64.rpm`;
    renameSync(join(folder, 'RPMS/x86_64', name), join(BUILD, name));
    return join(BUILD, name);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

if (import.meta.main) {
  try {
    console.log(`build/${basename(await makeRpm())} is ready`);
  } catch (error) {
    console.error(`No package was made: ${error instanceof Error ? error.message : String(error)}`);
    process.exitCode = 1;
  }
}
