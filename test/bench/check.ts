// `npm run bench -- check`: how long `gnt-ha check` takes with 6 nodes and 240 instances.

import { setTimeout as sleep } from 'node:timers/promises';
import { makePackage } from '../../packaging/deb/package.ts';
import { CHECK_RESULT_FILE } from '../../src/env/paths.ts';
import { configureBySetup } from '../lab/configure.ts';
import { openOwnLab } from '../lab/drills/open-lab.ts';
import { runHaCheck } from '../lab/drills/setup-assertions.ts';
import { closeLab, type Lab } from '../lab/lab.ts';
import { readCpuSeconds } from './cpu-shares.ts';
import { formatMedian, median } from './measure.ts';
import { fillWithInstances } from './size-cluster.ts';

const BUDGET_SECONDS = 4;
const RUNS = 5;

/** The daemon's own check begins again after a change, and would be measured, too. It rests for 10 s at most. */
const QUIET_SECONDS = 12;

/** Exit code 1 if the budget is missed. */
export async function benchCheck(): Promise<number> {
  await makePackage();
  const lab = await openOwnLab(6);
  try {
    await fillWithInstances(lab, 240);
    await configureBySetup(lab);
    return (await measureCheck(lab)) ? 0 : 1;
  } finally {
    await closeLab(lab);
  }
}

/**
 * Prints the seconds of some checks on h1, which must be the master of a cluster that is set up. Returns whether their
 * median is within the budget. Throws if an answer is CRITICAL or UNKNOWN, because a check that gives up is fast.
 */
async function measureCheck(lab: Lab): Promise<boolean> {
  await lab.waitFor('the end of the checks of the daemon', () => isVerdictOld(lab), 120_000, 1_000);
  const seconds: number[] = [];
  const cpuSeconds: number[] = [];
  while (seconds.length < RUNS) {
    const cpuBefore = await readCpuSeconds(lab);
    const beganMs = performance.now();
    const { results } = await runHaCheck(lab);
    seconds.push((performance.now() - beganMs) / 1_000);
    cpuSeconds.push((await readCpuSeconds(lab)) - cpuBefore);
    const bad = results.find(({ status }) => status === 'critical' || status === 'unknown');
    if (bad !== undefined) throw new Error(`something else was measured: ${bad.id}: ${bad.text}`);
    await sleep(1_000);
  }
  const isWithin = median(seconds) <= BUDGET_SECONDS;
  console.log(`gnt-ha check, ${lab.hosts.length} nodes: median and range of ${RUNS} runs`);
  console.log(`  ${formatMedian(seconds)} s, ${isWithin ? '' : 'NOT '}within ${BUDGET_SECONDS} s`);
  console.log(`  ${formatMedian(cpuSeconds)} s of CPU on all hosts, which share the cores of this machine`);
  return isWithin;
}

async function isVerdictOld(lab: Lab): Promise<boolean> {
  const find = ['find', CHECK_RESULT_FILE, '!', '-newermt', `${QUIET_SECONDS} seconds ago`];
  return (await lab.exec('h1', find, { check: false })).stdout !== '';
}
