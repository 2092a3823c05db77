// npm run demo: a node loses its power, then the master. With root this happens on real hosts, otherwise with
// stubs.

import { inspect } from 'node:util';
import { openLog, redirectConsole } from '../../runner/log.ts';
import { isVagrant } from '../backend.ts';
import { formatVerdict, isNothingLost } from '../guests/guests.ts';
import { findLabObstacle } from '../needs.ts';
import { describeFailure } from './failure.ts';
import { type DemoOutput, formatTimes } from './figures.ts';
import { prepareGuestDemo, runGuestDemo } from './guests.ts';
import { runMachineDemo } from './machines.ts';
import { buildPackage } from './steps.ts';

const LOG_FILE = 'build/demo.log';

const log = openLog(LOG_FILE);
// The build tools and the lab report their steps on the console.
redirectConsole(log);

const MAX_SILENCE_MS = 20_000;

let lastStep = 'the start';
const heartbeat = setInterval(() => printWithTime('still working'), MAX_SILENCE_MS).unref();

function printWithTime(line: string): void {
  heartbeat.refresh();
  log.print(`${(performance.now() / 1000).toFixed(1).padStart(7)} s  ${line}`);
}

const output: DemoOutput = {
  step: (line) => {
    lastStep = line;
    printWithTime(line);
  },
  quote: (text) => log.print(text.trimEnd().replaceAll(/^/gm, ' '.repeat(13))),
};

/** Runs the most realistic demo that this machine supports, and returns the exit code. */
async function runDemo(): Promise<number> {
  const lack = findLabObstacle();
  if (!isVagrant && lack === undefined) {
    await prepareGuestDemo(output);
    const { verdict, ...failures } = await runGuestDemo(output);
    log.print(`\n${formatTimes(failures)}\n\n${formatVerdict(verdict)}`);
    return isNothingLost(verdict) ? 0 : 1;
  }

  output.step('building the package');
  await buildPackage();
  if (isVagrant) {
    log.print(`\n${formatTimes(await runMachineDemo(output))}`);
    return 0;
  }

  output.step(`the real cluster is skipped: ${lack}. The compiled agents run against recorded stubs.`);
  const { runStubDemo } = await import('./stubs.ts');
  await runStubDemo(output.step);
  return 0;
}

process.exitCode = await runDemo().catch((error: unknown) => {
  log.write(`${inspect(error)}\n`);
  log.print(`\n${describeFailure(error, lastStep, LOG_FILE)}`);
  return 1;
});
