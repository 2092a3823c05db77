// The stages of `npm test`, and the test files that each of them runs.

import { basename } from 'node:path';
import { listScenarios } from '../scenarios/files.ts';
import { filesOf } from './files.ts';
import { type RunOptions, SCENARIOS_FILE } from './run-files.ts';

/** A group of test files that run with the same options. */
export interface Stage extends RunOptions {
  /** The glob patterns of the test files. A stage without patterns runs every file that no stage claims. */
  readonly patterns?: readonly string[];
  /** What the machine must offer: `root` for mounts and namespaces, or `lab` for whole hosts. */
  readonly needs?: 'root' | 'lab';
  /** Whether the stage takes minutes, and therefore runs only on request. */
  readonly isLong?: true;
  /** Whether the stage runs from the sources alone, so that the package need not be built. */
  readonly isSourceOnly?: true;
  /** The queue in which the stage waits for earlier stages. Different lanes run in parallel. */
  readonly lane?: 'programs' | 'lab';
}

/** The environment that makes tests run the compiled binary instead of the sources. */
const WITH_BINARY = { GANETI_HA_TEST_BINARY: '1' };

export const STAGES: readonly Stage[] = [
  {
    name: 'unit',
    concurrency: 3,
    isBundled: true,
    isSourceOnly: true,
    variables: { SCENARIO_LENGTH: 'short' },
  },
  // Tests of whole programs mostly wait, so more of them can run than there are CPU cores.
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
  // The other tests in test/lab need no hosts, so they belong to `unit`.
  { name: 'lab', patterns: ['test/lab/lab.test.ts'], concurrency: 1, needs: 'lab', lane: 'lab' },
  {
    name: 'kill',
    patterns: ['test/lab/drills/power-loss.drill.ts'],
    only: 'a fenced master is replaced',
    lane: 'lab',
    concurrency: 1,
    needs: 'lab',
  },
  // Long scenarios and a cluster of 32 nodes would make `npm test` too slow, so `.ci/run` runs them separately.
  {
    name: 'long',
    patterns: [SCENARIOS_FILE, 'test/simulator/tests/check-at-size.test.ts'],
    concurrency: 3,
    isBundled: true,
    isLong: true,
    isSourceOnly: true,
    variables: { SCENARIO_LENGTH: 'long' },
  },
  // Slow files take more than ten seconds: they wait for timeouts, check thousands of random cases, or prove
  // that other tests can fail.
  {
    name: 'slow',
    patterns: ['test/**/*.slow.test.ts'],
    concurrency: 4,
    isLong: true,
    variables: WITH_BINARY,
  },
  // A single campaign file already keeps two CPU cores busy.
  { name: 'campaign', patterns: ['test/campaign/*.test.ts'], concurrency: 1, isLong: true },
  // Coverage is measured on the files of `unit`, including the scenarios, and makes them much slower.
  { name: 'coverage', concurrency: 3, isBundled: true, measuresCoverage: true, isLong: true },
];

/** Returns the subjects, which are the names of the folders in src. */
export function listSubjects(): string[] {
  return filesOf('src/*').map((folder) => basename(folder));
}

/** Returns the stages for these names of stages and subjects, or the quick stages if there are no names. */
export function selectStages(names: readonly string[]): Stage[] {
  if (names.length === 0) return STAGES.filter(({ isLong }) => !isLong);

  const subjects = listSubjects().filter((subject) => names.includes(subject));
  return [...subjects.map(createSubjectStage), ...STAGES.filter(({ name }) => names.includes(name))];
}

/** Creates a stage that runs the unit tests and the scenarios of one subject. */
function createSubjectStage(subject: string): Stage {
  const unitTests = filesOf(`test/src/${subject}/**/*.test.ts`).filter((file) => !isSlow(file));
  const hasScenarios = listScenarios().some((scenario) => scenario.subject === subject);

  return {
    name: subject,
    patterns: hasScenarios ? [...unitTests, SCENARIOS_FILE] : unitTests,
    concurrency: 3,
    isBundled: true,
    isSourceOnly: true,
    variables: { SCENARIO_SUBJECT: subject },
  };
}

/** Returns the test files of a stage, relative to the project. */
export function listStageFiles({ name, patterns }: Stage): string[] {
  if (patterns === undefined) {
    const claimed = new Set(filesOf(...STAGES.flatMap((stage) => stage.patterns ?? [])));

    // The stages `unit` and `long` share the scenarios.
    claimed.delete(SCENARIOS_FILE);
    return filesOf('test/**/*.test.ts').filter((file) => !claimed.has(file));
  }

  // Slow files run only in the stage `slow`, whichever folder they are in.
  const files = filesOf(...patterns);
  return name === 'slow' ? files : files.filter((file) => !isSlow(file));
}

function isSlow(file: string): boolean {
  return file.endsWith('.slow.test.ts');
}
