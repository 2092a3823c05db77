// The benchmark of the simulator: how long all scenarios take.

import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';

const SUITE = 'test/scenarios/scenarios.test.ts';
const PROJECT = join(import.meta.dirname, '../..');
export const SUITE_BUDGET = {
  // pve-ha-manager has 144, more than any other comparable project.
  scenarios: 150,
  /** Of CPU time, on average. A limit for the whole suite would forbid new scenarios. */
  msEach: 400,
};

export interface Suite {
  readonly passed: number;
  readonly failed: number;
  readonly wallS: number;
  /** CPU time in seconds. If it is far below `wallS`, other programs kept the machine busy. */
  readonly cpuS: number;
}

/**
 * `npm run bench -- scenarios`: measures how long all scenarios take in one process, including its start. Exit code 1 if
 * the budget is missed. Needs no root.
 */
export function benchScenarios(): number {
  const suite = runAll();
  console.log(`${suite.passed} scenarios: ${suite.wallS.toFixed(1)} s; ${suite.cpuS.toFixed(1)} s of CPU`);
  const problems = missedBySuite(suite);
  for (const problem of problems) console.log(`  ${problem}`);
  const words = `at least ${SUITE_BUDGET.scenarios} scenarios, with ${SUITE_BUDGET.msEach} ms of CPU for each`;
  console.log(`\n${problems.length === 0 ? 'within' : 'NOT within'} the budget: ${words}`);
  return problems.length === 0 ? 0 : 1;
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
export function missedBySuite({ passed, failed, cpuS }: Omit<Suite, 'wallS'>): readonly string[] {
  const { scenarios, msEach } = SUITE_BUDGET;
  const problems: string[] = [];
  if (failed !== 0) problems.push(`${failed} scenarios failed`);
  if (!(passed >= scenarios)) problems.push(`${passed} scenarios, at least ${scenarios} are asked for`);
  const ms = (1_000 * cpuS) / (passed + failed);
  if (!(ms <= msEach)) problems.push(`${ms.toFixed(0)} ms for each, at most ${msEach} ms are allowed`);
  return problems;
}
