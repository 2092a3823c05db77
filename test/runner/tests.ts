import { makePackage } from '../../packaging/deb/package.ts';
import { packageLayer } from '../lab/layer/build.ts';
import { hostNames } from '../lab/network.ts';
import { snapshotLayers } from '../lab/snapshot.ts';
import { filesOf } from './files.ts';
import { type Counts, conclude, noCounts, type RunOptions, runFiles } from './run-files.ts';

/**
 * `npm test`: builds and packages the program, then runs the test stages. Arguments select stages by name, as in
 * `npm test -- unit`. Test files that take more than ten seconds are called `*.slow.test.ts`. With CI set, a skipped
 * test or stage makes the run fail.
 */
interface Stage extends RunOptions {
  /** Relative to the project. The stage `unit` runs all files that no other stage has, so none is forgotten. */
  readonly patterns: readonly string[];
  /** For mounts, namespaces and real clusters. */
  readonly needsRoot: boolean;
  /** Takes minutes, so it runs only if it is named. */
  readonly long?: true;
}

const STAGES: readonly Stage[] = [
  { name: 'unit', patterns: [], concurrency: 2, needsRoot: false, bundled: true },
  // These tests mostly wait, so more of them can run than there are CPU cores.
  {
    name: 'programs',
    patterns: ['test/{packaging,programs}/**/*.test.ts'],
    concurrency: 4,
    needsRoot: false,
  },
  { name: 'contract', patterns: ['test/contract/**/*.test.ts'], concurrency: 3, needsRoot: true },
  { name: 'lab', patterns: ['test/lab/**/*.test.ts'], concurrency: 1, needsRoot: true },
  {
    name: 'kill',
    patterns: ['test/lab/drills/kills.drill.ts'],
    only: 'a fenced master is replaced',
    concurrency: 1,
    needsRoot: true,
  },
  // Tests that wait for timeouts, check thousands of random cases, or prove that other tests can fail.
  { name: 'slow', patterns: ['test/**/*.slow.test.ts'], concurrency: 4, needsRoot: false, long: true },
  // One of these files already uses both CPU cores.
  { name: 'campaign', patterns: ['test/campaign/*.test.ts'], concurrency: 1, needsRoot: false, long: true },
];

async function main(wanted: readonly string[]): Promise<number> {
  const unknown = wanted.filter((name) => !STAGES.some((stage) => stage.name === name));
  if (unknown.length > 0) {
    console.error(
      `no stage is called ${unknown.join(', ')}; there are ${STAGES.map(({ name }) => name).join(', ')}`,
    );
    return 2;
  }
  const counts = noCounts();
  const times: string[] = [];
  const timed = async (name: string, work: () => Promise<unknown>): Promise<void> => {
    console.log(`\n== ${name}`);
    const started = performance.now();
    await work();
    times.push(`${name} ${((performance.now() - started) / 1000).toFixed(0)} s`);
  };
  if (wanted.length === 0 && process.getuid?.() === 0) void prepareLab();
  await timed('build and package', makePackage);
  for (const stage of STAGES) {
    if (wanted.length > 0 ? !wanted.includes(stage.name) : stage.long === true) continue;
    if (stage.needsRoot && process.getuid?.() !== 0) {
      counts.skipped.push(`the stage "${stage.name}": it needs root`);
      continue;
    }
    await timed(stage.name, async () => add(counts, await runStage(stage)));
  }
  return conclude(counts, times);
}

/** With a cold cache this mostly waits, so it runs beside the first stages. Later stages wait for its locks. */
async function prepareLab(): Promise<void> {
  try {
    await snapshotLayers(await packageLayer(), hostNames(3));
  } catch (error) {
    console.error(`The lab is not prepared yet. Its own stage tries again: ${String(error)}`);
  }
}

async function runStage(stage: Stage): Promise<Counts> {
  const { name, patterns } = stage;
  // These stages test the compiled binary that is shipped. Without this variable the agents run from source.
  if (name === 'programs' || name === 'slow') process.env.GANETI_HA_TEST_BINARY = '1';
  const files = patterns.length === 0 ? filesOfNoStage() : filesOf(...patterns).filter(isOf(name));
  return await runFiles(files, stage);
}

/** Slow tests run only in the stage `slow`, in whatever folder they are. */
function isOf(stage: string): (file: string) => boolean {
  return (file) => file.endsWith('.slow.test.ts') === (stage === 'slow');
}

function filesOfNoStage(): string[] {
  const taken = new Set(STAGES.flatMap(({ patterns }) => filesOf(...patterns)));
  return filesOf('test/**/*.test.ts').filter((file) => !taken.has(file));
}

function add(sum: Counts, { passed, failed, skipped }: Counts): void {
  sum.passed += passed;
  sum.failed.push(...failed);
  sum.skipped.push(...skipped);
}

process.exitCode = await main(process.argv.slice(2));
