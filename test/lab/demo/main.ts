// npm run demo: a node loses its power, then the master. With root this happens on real hosts, otherwise with
// stubs.

import { inspect } from 'node:util';
import { openLog, redirectConsole } from '../../runner/log.ts';
import { isVagrant } from '../backend.ts';
import { formatVerdict, isNothingLost } from '../guests/guests.ts';
import { findLabObstacle } from '../needs.ts';
import { describeFailure } from './failure.ts';
import { type DemoResult, formatTimes } from './figures.ts';
import { runGuestDemo } from './guests.ts';
import { runMachineDemo } from './machines.ts';
import { DemoScreen } from './output.ts';
import { buildPackage, LAB_COMMANDS } from './steps.ts';

const LOG_FILE = 'build/demo.log';

const log = openLog(LOG_FILE);
// The build tools and the lab report their steps on the console.
redirectConsole(log);

const screen = new DemoScreen(log, process.stdout.isTTY ? process.stdout : undefined);

/** Prints the product's own account of the last failure, and how to continue. */
function printEnding({ report }: DemoResult, labCommands: readonly string[]): void {
  screen.print(`\n$ gnt-ha report\n${report.trimEnd()}`);
  printLabCommands('To explore such a cluster yourself, run:', labCommands);
}

function printLabCommands(introduction: string, commands: readonly string[]): void {
  screen.print(`\n${introduction}\n\n${commands.map((command) => `  ${command}\n`).join('')}`);
  screen.print('docs/tutorials/try-the-lab.md continues from there.');
}

/** Runs the most realistic demo that this machine supports, and returns the exit code. */
async function runDemo(): Promise<number> {
  if (isVagrant) {
    const result = await runMachineDemo(screen);
    screen.print(`\n${formatTimes(result)}`);
    printEnding(result, ['(cd test/vagrant && vagrant up)']);
    return 0;
  }

  const lack = findLabObstacle();
  if (lack === undefined) {
    const result = await runGuestDemo(screen);
    screen.print(`\n${formatTimes(result)}\n\n${formatVerdict(result.verdict)}`);
    if (!isNothingLost(result.verdict)) return 1;

    printEnding(result, LAB_COMMANDS);
    return 0;
  }

  const wait = screen.planWaits({ package: 'the build of ganeti-ha' });
  screen.step('building the package');
  await wait('package', buildPackage());

  screen.step(`the real cluster is skipped: ${lack}. The compiled agents run against recorded stubs.`);
  const { runStubDemo } = await import('./stubs.ts');
  await runStubDemo(screen.step);
  printLabCommands('To explore a real cluster, run as root on Debian 12 or 13:', LAB_COMMANDS);
  return 0;
}

process.exitCode = await runDemo().catch((error: unknown) => {
  screen.endWaits();
  log.write(`${inspect(error)}\n`);
  screen.print(`\n${describeFailure(error, screen.lastStep, LOG_FILE)}`);
  return 1;
});
