// The benchmark of the simulator: how long all scenarios take.

import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { median } from './measure.ts';

/**
 * `npm run bench -- scenarios`: measures how long all scenarios take, including the start of the test program. Exit
 * code 1 if the budget is missed twice in a row. Needs no root.
 */
const ROUNDS = 3;
const SUITE = 'test/scenarios/scenarios.test.ts';
const PROJECT = join(import.meta.dirname, '../..');
export const SUITE_BUDGET = {
  // pve-ha-manager has 144, more than any other comparable project.
  scenarios: 150,
  wallS: 60,
};

export interface Suite {
  readonly passed: number;
  readonly failed: number;
  readonly wallS: number;
  /** CPU time in seconds. If it is far below `wallS`, other programs kept the machine busy. */
  readonly cpuS: number;
}

export function benchScenarios(): number {
  let problems: readonly string[] = [];
  for (const attempt of ['first', 'second'] as const) {
    const rounds = Array.from({ length: ROUNDS }, runAll);
    const suite = typical(rounds);
    const all = rounds.map(({ wallS }) => wallS.toFixed(1)).join(', ');
    console.log(
      `${suite.passed} scenarios: ${suite.wallS.toFixed(1)} s, median of ${all}; ${suite.cpuS.toFixed(1)} s of CPU`,
    );
    problems = missedBySuite(suite);
    if (problems.length === 0) break;
    console.log(`\nover the budget at the ${attempt} try:`);
    for (const problem of problems) console.log(`  ${problem}`);
  }
  const words = `at least ${SUITE_BUDGET.scenarios} scenarios within ${SUITE_BUDGET.wallS} s`;
  console.log(`\n${problems.length === 0 ? 'within' : 'NOT within'} the budget: ${words}`);
  return problems.length === 0 ? 0 : 1;
}

/** Returns the median times, the lowest number of passed scenarios and the highest number of failed ones. */
function typical(rounds: readonly Suite[]): Suite {
  return {
    passed: Math.min(...rounds.map(({ passed }) => passed)),
    failed: Math.max(...rounds.map(({ failed }) => failed)),
    wallS: median(rounds.map(({ wallS }) => wallS)),
    cpuS: median(rounds.map(({ cpuS }) => cpuS)),
  };
}

function runAll(): Suite {
  const startedMs = performance.now();
  const cpuBeforeSeconds = cpuOfChildren();
  const { stdout } = spawnSync(process.execPath, ['--test', '--test-reporter=tap', SUITE], {
    cwd: PROJECT,
    encoding: 'utf8',
    maxBuffer: 100_000_000,
    // With UPDATE_GOLDEN the suite would overwrite the golden logs, and so find no difference.
    env: { ...process.env, UPDATE_GOLDEN: '' },
  });
  const wallS = (performance.now() - startedMs) / 1000;
  return { ...countsIn(stdout), wallS, cpuS: cpuOfChildren() - cpuBeforeSeconds };
}

/** Returns the CPU seconds of all ended child processes: `cutime` and `cstime` of proc(5), in ticks of 10 ms. */
function cpuOfChildren(): number {
  const fields = readFileSync('/proc/self/stat', 'utf8')
    .replace(/^.*\) /s, '')
    .split(' ');
  return (Number(fields[13]) + Number(fields[14])) / 100;
}

/** Reads the summary of a TAP report. A missing number becomes NaN. */
export function countsIn(report: string): Pick<Suite, 'passed' | 'failed'> {
  const count = (name: string): number =>
    Number(new RegExp(`^# ${name} (\\d+)$`, 'm').exec(report)?.[1] ?? Number.NaN);
  return { passed: count('pass'), failed: count('fail') };
}

/** Returns one sentence for each limit that the suite misses. A missing figure also misses its limit. */
export function missedBySuite({ passed, failed, wallS }: Omit<Suite, 'cpuS'>): readonly string[] {
  const { scenarios, wallS: most } = SUITE_BUDGET;
  const problems: string[] = [];
  if (failed !== 0) problems.push(`${failed} scenarios failed`);
  if (!(passed >= scenarios)) problems.push(`${passed} scenarios, at least ${scenarios} are asked for`);
  if (!(wallS <= most)) problems.push(`${wallS.toFixed(1)} s for all of them, at most ${most} s are allowed`);
  return problems;
}
