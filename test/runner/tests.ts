// `npm test [-- STAGE...]`: builds and packages the program, then runs the quick stages, or the named ones.

import { join } from 'node:path';
import { makePackage } from '../../packaging/deb/package.ts';
import { packageLayer } from '../lab/layer/build.ts';
import { findLackForLab, findLackForNamespaces } from '../lab/needs.ts';
import { hostNames } from '../lab/network.ts';
import { snapshotLayers } from '../lab/snapshot.ts';
import { filesOf, PROJECT } from './files.ts';
import { holdBack, type Log, openLog, redirectConsole } from './log.ts';
import { conclude, type Result } from './results.ts';
import { type RunOptions, runFiles } from './run-files.ts';

/** Test files that take more than ten seconds are called `*.slow.test.ts`. With CI set, a skip makes the run fail. */
interface Stage extends RunOptions {
  /** Relative to the project. The stage `unit` runs all files that no other stage has, so none is forgotten. */
  readonly patterns: readonly string[];
  /** `root`: for mounts and namespaces. `lab`: for hosts. */
  readonly needs?: 'root' | 'lab';
  /** Takes minutes, so it runs only if it is named. */
  readonly isLong?: true;
  /** Stages of one lane run in their order. Most lanes wait much, so all run at the same time. */
  readonly lane?: 'programs' | 'lab';
}

/** Tests the compiled binary that is shipped. Without this variable the agents run from source. */
const WITH_BINARY = { GANETI_HA_TEST_BINARY: '1' };

const STAGES: readonly Stage[] = [
  { name: 'unit', patterns: [], concurrency: 2, isBundled: true },
  // These tests mostly wait, so more of them can run than there are CPU cores.
  {
    name: 'programs',
    patterns: ['test/packaging/**/*.test.ts', 'test/programs/**/*.test.ts'],
    concurrency: 3,
    lane: 'programs',
    variables: WITH_BINARY,
  },
  {
    name: 'contract',
    patterns: ['test/contract/**/*.test.ts'],
    concurrency: 3,
    needs: 'root',
    lane: 'programs',
  },
  { name: 'lab', patterns: ['test/lab/**/*.test.ts'], concurrency: 1, needs: 'lab', lane: 'lab' },
  {
    name: 'kill',
    patterns: ['test/lab/drills/kills.drill.ts'],
    only: 'a fenced master is replaced',
    lane: 'lab',
    concurrency: 1,
    needs: 'lab',
  },
  // Tests that wait for timeouts, check thousands of random cases, or prove that other tests can fail.
  {
    name: 'slow',
    patterns: ['test/**/*.slow.test.ts'],
    concurrency: 4,
    isLong: true,
    variables: WITH_BINARY,
  },
  // One of these files already uses both CPU cores.
  { name: 'campaign', patterns: ['test/campaign/*.test.ts'], concurrency: 1, isLong: true },
  // The files of `unit` again, which include the scenarios. Measuring makes them much slower.
  {
    name: 'coverage',
    patterns: [],
    concurrency: 2,
    isBundled: true,
    measuresCoverage: true,
    isLong: true,
  },
];

async function main(wanted: readonly string[]): Promise<number> {
  const unknown = wanted.filter((name) => !STAGES.some((stage) => stage.name === name));
  if (unknown.length > 0) {
    console.error(
      `no stage is called ${unknown.join(', ')}; there are ${STAGES.map(({ name }) => name).join(', ')}`,
    );
    return 2;
  }
  // Each test process would strip the types of the same modules again.
  process.env.NODE_COMPILE_CACHE ??= join(PROJECT, '.cache', 'node');
  const logFile = `build/${['test', ...wanted].join('-')}.log`;
  const log = openLog(logFile);
  log.print(`the whole output goes to ${logFile}`);
  redirectConsole(log);
  if (wanted.length === 0 && findLackForLab() === undefined) void prepareLab();
  await runStep('build and package', log, async () => {
    await makePackage();
    return 'done';
  });
  const stages = STAGES.filter(({ name, isLong }) => (wanted.length > 0 ? wanted.includes(name) : !isLong));
  const skipped = stages.filter((stage) => findLack(stage) !== undefined);
  const results = await runStages(
    stages.filter((stage) => !skipped.includes(stage)),
    log,
  );
  for (const stage of skipped) {
    results.push({ outcome: 'skipped', text: `the stage "${stage.name}": ${findLack(stage)}`, file: '' });
  }
  log.print(`\nthe whole output is in ${logFile}`);
  return conclude(results, log);
}

/** Returns why this machine cannot run the stage. */
function findLack({ needs }: Stage): string | undefined {
  if (needs === 'lab') return findLackForLab();
  return needs === 'root' ? findLackForNamespaces() : undefined;
}

/** The output of the stages comes in their order, also where two run at the same time. */
async function runStages(stages: readonly Stage[], log: Log): Promise<Result[]> {
  const results: Result[] = [];
  const lanes = new Map<Stage['lane'], Promise<void>>();
  const begun = stages.map((stage) => {
    const { held, release } = holdBack(log);
    const run = async (): Promise<string> => {
      const own = await runStage(stage, held);
      results.push(...own);
      return `${own.filter(({ outcome }) => outcome === 'passed').length} of ${own.length} passed`;
    };
    const ended = Promise.resolve(lanes.get(stage.lane)).then(() => runStep(stage.name, held, run));
    lanes.set(stage.lane, ended);
    return { ended, release };
  });
  for (const { ended, release } of begun) {
    release();
    await ended;
  }
  return results;
}

/** Shows one line: the name, the progress of `work`, the text that it returns, and its time. */
async function runStep(name: string, log: Log, work: () => Promise<string>): Promise<void> {
  log.write(`\n== ${name}\n`);
  log.progress(`${name} ...`);
  const startedMs = performance.now();
  const summary = `${await work()} in ${((performance.now() - startedMs) / 1000).toFixed(0)} s`;
  log.write(`== ${name}: ${summary}\n`);
  log.endProgress(summary);
}

/** With a cold cache this mostly waits, so it runs beside the first stages. Later stages wait for its locks. */
async function prepareLab(): Promise<void> {
  try {
    await snapshotLayers(await packageLayer(), hostNames(3));
  } catch (error) {
    console.error(`The lab is not prepared yet. Its own stage tries again: ${String(error)}`);
  }
}

async function runStage(stage: Stage, log: Log): Promise<Result[]> {
  const { name, patterns } = stage;
  const files = patterns.length === 0 ? filesOfNoStage() : filesOf(...patterns).filter(isOf(name));
  return await runFiles(files, stage, log);
}

/** Slow tests run only in the stage `slow`, in whatever folder they are. */
function isOf(stage: string): (file: string) => boolean {
  return (file) => file.endsWith('.slow.test.ts') === (stage === 'slow');
}

function filesOfNoStage(): string[] {
  const taken = new Set(STAGES.flatMap(({ patterns }) => filesOf(...patterns)));
  return filesOf('test/**/*.test.ts').filter((file) => !taken.has(file));
}

process.exitCode = await main(process.argv.slice(2));
