// Stryker's settings. Paths are relative to the project.

import { SAFETY_RULES } from './rules.ts';

export default {
  plugins: ['./test/mutation/runner.ts'],
  testRunner: 'rules',
  coverageAnalysis: 'perTest',
  mutate: SAFETY_RULES,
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
  tempDirName: 'build/stryker',
  reporters: ['json', 'progress-append-only'],
  jsonReporter: { fileName: 'build/mutation.json' },
  timeoutMS: 60_000,
  concurrency: 2,
};
