// npm run drills [-- [--debian 12|13] [--only PATTERN] [NAME...]]: runs all drills, or only the named ones, on real clusters.

import { writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { parseArgs } from 'node:util';
import { makePackage } from '../../packaging/deb/package.ts';
import { isVagrant } from '../lab/backend.ts';
import { ownRoot, RELEASES } from '../lab/layer/own-root.ts';
import { findLackForLab } from '../lab/needs.ts';
import { filesOf, PROJECT } from './files.ts';
import { openLog, redirectConsole } from './log.ts';
import { afterRepeat, conclude, failedFiles, type Result, repeatableFiles } from './results.ts';
import { runFiles } from './run-files.ts';

/** Labs that run at the same time. Drills mostly wait, but more labs would overload two CPU cores during fencing. */
const LABS = isVagrant ? 1 : 2;

/** The longest files start first, in this order, so that none of them runs alone at the end. */
const LONG =
  `failovers drbd-deaths drbd-suspension backups check watchdog keeps-power repair gate migrations drbd-fencing
  broken-mirrors observe-only remote reboots troubles drbd-setup`.split(/\s+/);

const [LOG_FILE, TIMES_FILE] = ['build/drills.log', 'build/drill-times.tsv'];

const USAGE = `usage: npm run drills -- [--debian 12|13] [--only PATTERN] [NAME...]

Without a name all drills run: ${drillFiles([]).map(nameOf).join(' ')}.
Without --debian the hosts have this machine's own Debian. A file of drills is repeated once if a lab
without real guests only ran out of time, unless DRILL_ONCE=1 is set. Each other failure is final.
With --only, just the drills run whose sentence matches the pattern.`;

async function main(argv: readonly string[]): Promise<number> {
  const { values, positionals } = parseArgs({
    args: [...argv],
    allowPositionals: true,
    options: { debian: { type: 'string' }, only: { type: 'string' }, help: { type: 'boolean' } },
  });
  const unknown = positionals.filter((name) => drillFiles([name]).length === 0);
  const release = RELEASES[values.debian ?? '12'];
  if (values.help === true || unknown.length > 0 || release === undefined) {
    if (unknown.length > 0) console.error(`no drill is called ${unknown.join(', ')}`);
    console.error(USAGE);
    return values.help === true ? 0 : 2;
  }
  const lack = isVagrant ? undefined : findLackForLab();
  if (lack !== undefined) {
    console.error(`drills: nothing was run, because no lab can start: ${lack}`);
    return 1;
  }
  const log = openLog(LOG_FILE);
  log.print(`the whole output goes to ${LOG_FILE}`);
  redirectConsole(log);
  await makePackage();
  process.env.DRILL_SNAPSHOTS = '1';
  if (values.debian !== undefined) {
    if (isVagrant) process.env.LAB_DEBIAN = values.debian;
    else process.env.LAB_BASE = await ownRoot(release);
  }
  const startedMs = performance.now();
  const only = values.only === undefined ? {} : { only: values.only };
  const run = async (name: string, concurrency: number, files: readonly string[]) =>
    files.length === 0 ? [] : await runFiles(files, { name, concurrency, listsTests: true, ...only }, log);
  const files = drillFiles(positionals).toSorted((left, right) => rankOf(left) - rankOf(right));
  const first = await run('drills', LABS, files);
  const repeated = process.env.DRILL_ONCE === '1' ? [] : repeatableFiles(first);
  if (repeated.length > 0) log.print(`\nrepeating: ${repeated.map(nameOf).join(' ')}`);
  const again = await run('again', 1, repeated);
  const results = afterRepeat(first, again);
  log.print(
    `\ndrills ${((performance.now() - startedMs) / 1000).toFixed(0)} s; the whole output is in ${LOG_FILE}, the times in ${TIMES_FILE}`,
  );
  for (const file of repeated.filter((file) => !failedFiles(results).includes(file)))
    log.print(`UNSTABLE: ${nameOf(file)} failed once and passed when repeated`);
  writeTimes([...first, ...again]);
  return conclude(results, log);
}

/** Writes a line for each drill, the longest first: its seconds, and how many of them the opening of its lab took. */
function writeTimes(results: readonly Result[]): void {
  const lines = results
    .toSorted((left, right) => (right.seconds ?? 0) - (left.seconds ?? 0))
    .map(({ seconds = 0, openingSeconds = 0, outcome, file, text }) =>
      [seconds.toFixed(0), openingSeconds, outcome, nameOf(file), text].join('\t'),
    );
  writeFileSync(join(PROJECT, TIMES_FILE), `${lines.join('\n')}\n`);
}

/** Takes names without the file ending. Returns all drills if no name is given. */
function drillFiles(names: readonly string[]): readonly string[] {
  const files = filesOf('test/lab/drills/*.drill.ts');
  return names.length === 0 ? files : files.filter((file) => names.includes(nameOf(file)));
}

function rankOf(file: string): number {
  return LONG.includes(nameOf(file)) ? LONG.indexOf(nameOf(file)) : LONG.length;
}

function nameOf(file: string): string {
  return basename(file, '.drill.ts');
}

process.exitCode = await main(process.argv.slice(2));
