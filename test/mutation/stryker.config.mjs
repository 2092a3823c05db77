// Stryker's settings. Paths are relative to the project.

import { readSelection } from './selection.ts';

const { name, sources, concurrency, timeoutMs } = readSelection();

export default {
  plugins: ['./test/mutation/runner.ts'],
  testRunner: 'rules',
  coverageAnalysis: 'perTest',
  mutate: sources,
  // A changed name of a kind is a type error, and the scenarios hold the messages.
  mutator: { excludedMutations: ['StringLiteral'] },
  // A changed constant would need a new process for each mutant.
  ignoreStatic: true,
  // Stryker would rewrite this file with an API that TypeScript 7 no longer has.
  tsconfigFile: 'none',
  ignorePatterns: [
    '/*',
    '!/src',
    '!/test',
    '!/agents',
    '!/packaging',
    '!/ocf-metadata',
    '!/package.json',
    '/test/scenarios/*/',
  ],
  disableTypeChecks: false,
  tempDirName: `build/stryker/${name}`,
  reporters: ['json', 'progress-append-only'],
  jsonReporter: { fileName: `build/mutation/${name}.json` },
  timeoutMS: timeoutMs,
  concurrency,
};
