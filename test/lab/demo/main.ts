// npm run demo: a node loses its power, then the master. With root this happens on real hosts, otherwise with stubs.

import { makePackage } from '../../../packaging/deb/package.ts';
import { openLog, redirectConsole } from '../../runner/log.ts';
import { isVagrant } from '../backend.ts';
import { formatVerdict, isNothingLost } from '../guests/guests.ts';
import { findLackForLab } from '../needs.ts';
import { formatTimes, type Output } from './figures.ts';
import { prepareGuestDemo, runGuestDemo } from './guests.ts';
import { runMachineDemo } from './machines.ts';

const log = openLog('build/demo.log');
// The build tools and the lab report their steps on the console.
redirectConsole(log);

const output: Output = {
  step: (line) => log.print(`${(performance.now() / 1000).toFixed(1).padStart(7)} s  ${line}`),
  quote: (text) => log.print(text.trimEnd().replaceAll(/^/gm, ' '.repeat(13))),
};

const lack = findLackForLab();

if (isVagrant) {
  output.step('building the package');
  await makePackage();
  log.print(`\n${formatTimes(await runMachineDemo(output))}`);
} else if (lack === undefined) {
  await prepareGuestDemo(output);
  const { verdict, ...failures } = await runGuestDemo(output);
  log.print(`\n${formatTimes(failures)}\n\n${formatVerdict(verdict)}`);
  if (!isNothingLost(verdict)) process.exitCode = 1;
} else {
  output.step('building the package');
  await makePackage();
  output.step(`the real cluster is skipped: ${lack}. The compiled agents run against recorded stubs.`);
  const { runStubDemo } = await import('./stubs.ts');
  await runStubDemo(output.step);
}
