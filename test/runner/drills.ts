// `npm run drills`: runs all drills, one part of them, or the named ones, on real clusters.

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { isVagrant } from '../lab/backend.ts';
import { buildDebianRoot, DEBIAN_RELEASES } from '../lab/layer/own-root.ts';
import { findLabObstacle } from '../lab/needs.ts';
import { preparePackage } from '../lab/package.ts';
import { checksumOf, type DrillJournal, openJournal } from './drill-journal.ts';
import {
  divideIntoParts,
  drillPath,
  estimateSeconds,
  listDrills,
  RECORDED_TIMES_FILE,
  recordTimes,
  type TimedDrill,
} from './drill-parts.ts';
import { type FinishedDrill, hasPassed, runDrills } from './drill-run.ts';
import { PROJECT } from './files.ts';
import { type Log, openLog, redirectConsole } from './log.ts';
import { printSummary } from './results.ts';
import { runFiles } from './run-files.ts';

const LOG_FILE = 'build/drills.log';
const TIMES_FILE = 'build/drill-times.tsv';
const JOURNALS_FOLDER = 'build/drill-results';

const USAGE = `usage: npm run drills -- [OPTION...] [--part NUMBER | NAME...]

  --debian 12|13   the release on the hosts; by default that of this machine
  --part NUMBER    runs one of the parts below; without a part or a name, all drills run
  --only PATTERN   runs only the drills whose title matches
  --continue       keeps the results of the files that have already run with the same package
  --record         saves the times of the files that have passed in ${RECORDED_TIMES_FILE}

LAB_PACKAGE names a package to test instead of building one. A file is repeated once if a lab without
real guests only ran out of time, unless DRILL_ONCE=1 is set. Any other failure is final.
`;

/** Parses the command line, and selects the drill files. Throws if the arguments are invalid. */
function parseRequest(argv: readonly string[]) {
  const { values, positionals: names } = parseArgs({
    args: [...argv],
    allowPositionals: true,
    options: {
      debian: { type: 'string' },
      part: { type: 'string' },
      only: { type: 'string' },
      continue: { type: 'boolean', default: false },
      record: { type: 'boolean', default: false },
      help: { type: 'boolean', default: false },
    },
  });

  const release = values.debian === undefined ? undefined : DEBIAN_RELEASES[values.debian];
  if (values.debian !== undefined && release === undefined) {
    throw new Error(`the lab does not support Debian ${values.debian}`);
  }
  if (values.record && values.only !== undefined) {
    throw new Error('--record needs the times of whole files, so it cannot be combined with --only');
  }
  if (values.part !== undefined && names.length > 0) {
    throw new Error('--part cannot be combined with names');
  }

  const drills = values.part === undefined ? selectNamed(names) : selectPart(values.part);
  return { ...values, release, drills };
}

type DrillRequest = ReturnType<typeof parseRequest>;

function selectNamed(names: readonly string[]): readonly TimedDrill[] {
  const all = listDrills();
  const unknown = names.filter((name) => !all.some((drill) => drill.name === name));
  if (unknown.length > 0) {
    throw new Error(`no drill is called ${unknown.join(', ')}`);
  }

  return names.length === 0 ? all : all.filter(({ name }) => names.includes(name));
}

function selectPart(number: string): readonly TimedDrill[] {
  const parts = divideIntoParts(listDrills());
  const part = parts[Number(number) - 1];
  if (part === undefined) {
    throw new Error(`there is no part ${number}, only 1 to ${parts.length}`);
  }

  return part;
}

function printHelp(): void {
  console.log(USAGE);

  for (const [index, part] of divideIntoParts(listDrills()).entries()) {
    const minutes = Math.ceil(estimateSeconds(part) / 60);
    console.log(`part ${index + 1}, about ${minutes} minutes: ${part.map(({ name }) => name).join(' ')}`);
  }
}

/** Builds the package and the Debian root, passes both to the drills, and opens the journal for them. */
async function prepareLabs({ debian, release, only }: DrillRequest, log: Log): Promise<DrillJournal> {
  const deb = await preparePackage();
  process.env.LAB_PACKAGE = deb;
  process.env.DRILL_SNAPSHOTS = '1';
  log.print(`the package has the SHA-256 checksum ${checksumOf(readFileSync(deb))}`);

  if (release !== undefined && isVagrant) {
    process.env.LAB_DEBIAN = debian;
  } else if (release !== undefined) {
    process.env.LAB_BASE = await buildDebianRoot(release);
  }

  const platform = isVagrant ? `vagrant ${process.env.LAB_DEBIAN}` : (release ?? process.env.LAB_BASE ?? '/');
  return openJournal(join(PROJECT, JOURNALS_FOLDER), { deb, platform, only });
}

/** Writes each drill's duration and the start-up time of its lab, in seconds and with the longest first. */
function writeTimes(finished: readonly FinishedDrill[]): void {
  const lines = finished
    .flatMap(({ name, results }) => results.map((result) => ({ name, ...result })))
    .toSorted((left, right) => (right.seconds ?? 0) - (left.seconds ?? 0))
    .map(({ seconds = 0, openingSeconds = 0, outcome, name, text }) =>
      [seconds.toFixed(0), openingSeconds, outcome, name, text].join('\t'),
    );
  writeFileSync(join(PROJECT, TIMES_FILE), `${lines.join('\n')}\n`);
}

/** Runs the requested drills, and returns the exit code. */
async function runRequest(request: DrillRequest): Promise<number> {
  const log = openLog(LOG_FILE, { appends: request.continue });
  log.print(`the whole output goes to ${LOG_FILE}`);
  redirectConsole(log);

  const journal = await prepareLabs(request, log);
  const fileOptions = { name: 'drills', concurrency: 1, listsTests: true, only: request.only };

  const startedMs = performance.now();
  const finished = await runDrills(request.drills, {
    journal,
    labs: isVagrant ? [0] : [0, 1],
    continues: request.continue,
    repeatsTimeouts: process.env.DRILL_ONCE !== '1',
    pathOf: (name) => join(PROJECT, drillPath(name)),
    runFile: (name) => runFiles([drillPath(name)], fileOptions, log),
    print: log.print,
  });
  const seconds = Math.round((performance.now() - startedMs) / 1000);

  writeTimes(finished);
  if (request.record) {
    recordTimes(finished.filter(hasPassed));
  }

  const results = finished.flatMap((drill) => drill.results);
  log.print(`\ndrills ${seconds} s; the whole output is in ${LOG_FILE}, the times in ${TIMES_FILE}`);
  return printSummary(results, log);
}

async function main(argv: readonly string[]): Promise<number> {
  let request: DrillRequest;
  try {
    request = parseRequest(argv);
  } catch (error) {
    console.error(`drills: ${error instanceof Error ? error.message : String(error)}`);
    console.error('Nothing was run. `npm run drills -- --help` lists the options and the drills.');
    return 2;
  }

  if (request.help) {
    printHelp();
    return 0;
  }

  const obstacle = isVagrant ? undefined : findLabObstacle();
  if (obstacle !== undefined) {
    console.error(`drills: nothing was run, because no lab can start: ${obstacle}`);
    return 1;
  }

  return await runRequest(request);
}

process.exitCode = await main(process.argv.slice(2));
