// `npm run drills`: runs all drills, or only the named ones, on real clusters.

import { writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { parseArgs } from 'node:util';
import { makePackage } from '../../packaging/deb/package.ts';
import { isVagrant } from '../lab/backend.ts';
import { buildDebianRoot, DEBIAN_RELEASES } from '../lab/layer/own-root.ts';
import { findLabObstacle } from '../lab/needs.ts';
import { filesOf, PROJECT } from './files.ts';
import { type Log, openLog, redirectConsole } from './log.ts';
import {
  listFailedFiles,
  listRepeatableFiles,
  mergeAttempts,
  printSummary,
  type TestResult,
} from './results.ts';
import { runFiles } from './run-files.ts';

/** Files with real guests or DRBD, the longest first. Two of their labs need more than two CPU cores. */
const HEAVY =
  `ceph fork drbd-deaths power-cycle guest-state-history failovers backups no-needless-fencing broken-mirrors
  watchdog repair drbd-fencing offline-member reboots gate guest-crashes drbd-suspension migrations
  nfs drbd-two-nodes drbd-stopped
  observe-only drbd-setup upgrades maintenance file-server shunning failure-reporting configuration-drift
  volume-groups ipv6 unfenced uneven-nodes unprivileged-attacks no-majority drbd-planned replaced-master
  wrong-fence-devices drbd-policy rack-switch cold-start`.split(/\s+/);

const LOG_FILE = 'build/drills.log';
const TIMES_FILE = 'build/drill-times.tsv';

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
  const release = DEBIAN_RELEASES[values.debian ?? '12'];
  if (values.help === true || unknown.length > 0 || release === undefined) {
    if (unknown.length > 0) console.error(`no drill is called ${unknown.join(', ')}`);
    console.error(USAGE);
    return values.help === true ? 0 : 2;
  }

  const lack = isVagrant ? undefined : findLabObstacle();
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
    if (isVagrant) {
      process.env.LAB_DEBIAN = values.debian;
    } else {
      process.env.LAB_BASE = await buildDebianRoot(release);
    }
  }

  const results = await runDrills(drillFiles(positionals), values.only, log);
  return printSummary(results, log);
}

/** Runs the drill files, repeats those that only ran out of time, and returns the results that count. */
async function runDrills(
  files: readonly string[],
  only: string | undefined,
  log: Log,
): Promise<readonly TestResult[]> {
  const startedMs = performance.now();
  const run = (name: string, file: string): Promise<TestResult[]> =>
    runFiles([file], { name, concurrency: 1, listsTests: true, only }, log);

  const firstResults = await runInLabs(files, (file) => run('drills', file));

  // Repeats run one at a time, so that each lab has the machine to itself.
  const repeated = process.env.DRILL_ONCE === '1' ? [] : listRepeatableFiles(firstResults);
  if (repeated.length > 0) log.print(`\nrepeating: ${repeated.map(nameOf).join(' ')}`);
  const secondResults: TestResult[] = [];
  for (const file of repeated) {
    secondResults.push(...(await run('again', file)));
  }

  const seconds = Math.round((performance.now() - startedMs) / 1000);
  log.print(`\ndrills ${seconds} s; the whole output is in ${LOG_FILE}, the times in ${TIMES_FILE}`);

  const results = mergeAttempts(firstResults, secondResults);
  const unstable = repeated.filter((file) => !listFailedFiles(results).includes(file));
  for (const file of unstable) {
    log.print(`UNSTABLE: ${nameOf(file)} failed once and passed when repeated`);
  }

  writeTimes([...firstResults, ...secondResults]);
  return results;
}

/** Runs the files in two labs in parallel, or in one lab with Vagrant. */
async function runInLabs(
  files: readonly string[],
  run: (file: string) => Promise<TestResult[]>,
): Promise<TestResult[]> {
  const heavy = HEAVY.flatMap((name) => files.filter((file) => nameOf(file) === name));
  const light = files.filter((file) => !heavy.includes(file));

  const results: TestResult[] = [];
  const drainQueues = async (...queues: string[][]): Promise<void> => {
    for (const queue of queues) {
      for (let file = queue.shift(); file !== undefined; file = queue.shift()) {
        results.push(...(await run(file)));
      }
    }
  };

  // The second lab begins with the light files, which leaves CPU time for the heavy ones in the first.
  const labs = [drainQueues(heavy, light)];
  if (!isVagrant) labs.push(drainQueues(light, heavy));

  await Promise.all(labs);
  return results;
}

/** Writes each drill's duration and the start-up time of its lab, in seconds and with the longest first. */
function writeTimes(results: readonly TestResult[]): void {
  const lines = results
    .toSorted((left, right) => (right.seconds ?? 0) - (left.seconds ?? 0))
    .map(({ seconds = 0, openingSeconds = 0, outcome, file, text }) =>
      [seconds.toFixed(0), openingSeconds, outcome, nameOf(file), text].join('\t'),
    );
  writeFileSync(join(PROJECT, TIMES_FILE), `${lines.join('\n')}\n`);
}

/** Returns the files of the named drills, or of all drills if `names` is empty. */
function drillFiles(names: readonly string[]): readonly string[] {
  const files = filesOf('test/lab/drills/*.drill.ts');
  return names.length === 0 ? files : files.filter((file) => names.includes(nameOf(file)));
}

function nameOf(file: string): string {
  return basename(file, '.drill.ts');
}

process.exitCode = await main(process.argv.slice(2));
