// `npm run qualify [-- PATTERN]`: runs every test, benchmark and drill with one package, and writes its record.

import { copyFileSync, mkdirSync, renameSync, writeFileSync } from 'node:fs';
import { basename, join, relative } from 'node:path';
import { execa } from 'execa';
import { makePackage } from '../../packaging/deb/package.ts';
import { checksumOfPrograms } from '../../packaging/deb/programs-checksum.ts';
import {
  QUALIFICATION_FILE,
  type Qualification,
  readQualification,
} from '../../packaging/release/qualification.ts';
import { PROJECT } from '../runner/files.ts';
import { qualify } from './qualify.ts';
import { listStages, type Stage } from './stages.ts';

const FOLDER = join(PROJECT, 'build/qualify');

/** No stage takes nearly as long. */
const STAGE_TIMEOUT_MS = 4 * 3_600_000;

/** Writes one line for each stage. */
function save({ programs, stages }: Qualification): void {
  const lines = Object.entries(stages).map(
    ([name, result]) => `    ${JSON.stringify(name)}: ${JSON.stringify(result)}`,
  );
  const text = `{\n  "programs": "${programs}",\n  "stages": {\n${lines.join(',\n')}\n  }\n}\n`;
  writeFileSync(`${QUALIFICATION_FILE}.new`, text);
  renameSync(`${QUALIFICATION_FILE}.new`, QUALIFICATION_FILE);
}

mkdirSync(FOLDER, { recursive: true });
const built = await makePackage();
const programs = checksumOfPrograms(built);
const deb = join(FOLDER, basename(built));
copyFileSync(built, deb);

async function run({ name, npm, variables }: Stage): Promise<boolean> {
  // The tests and the simulator run the sources, so these must still be those of the package.
  if (checksumOfPrograms(await makePackage()) !== programs) {
    throw new Error('The programs have changed during the run. Undo that change, or begin again.');
  }

  const file = join(FOLDER, `${name.replaceAll(' ', '-')}.log`);
  const env = { LAB_PACKAGE: deb, DRILL_ONCE: '1', CI: 'true', ...variables };
  const options = {
    cwd: PROJECT,
    env,
    timeout: STAGE_TIMEOUT_MS,
    reject: false,
    stdout: { file },
    stderr: { file },
  };
  const { failed } = await execa('npm', npm, options);
  console.log(failed ? `FAILED: ${name}; see ${relative(PROJECT, file)}` : `passed: ${name}`);
  return !failed;
}

console.log(`The programs have the checksum ${programs}. You may interrupt the run, and continue it later.`);
const { stages } = await qualify({
  stages: listStages(),
  only: new RegExp(process.argv[2] ?? ''),
  programs,
  previous: readQualification(),
  run,
  save,
});
const results = Object.values(stages);
const passed = results.filter(({ outcome }) => outcome === 'passed').length;
console.log(
  `${passed} of ${results.length} stages have passed. Commit ${relative(PROJECT, QUALIFICATION_FILE)}.`,
);
process.exitCode = passed === results.length ? 0 : 1;
