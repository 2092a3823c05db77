// `npm run simulate -- FILE`: runs one scenario, and prints its text and its complete log.

import { AssertionError } from 'node:assert';
import { resolve } from 'node:path';
import { USAGE_ERROR } from '../../src/cli/shared.ts';
import { assertOutcome, runWatched } from '../scenarios/run.ts';
import { ScenarioError } from './scenario/cluster.ts';
import { readScenarioFile } from './scenario/scenario-file.ts';

/** Returns the exit code: 1 if the outcome is not the expected one, 2 for a wrong scenario, otherwise 0. */
async function main([argument, ...others]: readonly string[]): Promise<number> {
  if (argument === undefined || others.length > 0) {
    console.error('Nothing was simulated. Give one scenario file: npm run simulate -- FILE');
    return USAGE_ERROR;
  }
  try {
    // npm runs scripts in the folder of the project. INIT_CWD is the folder in which the command was typed.
    const { scenario, prose, expected } = readScenarioFile(resolve(process.env.INIT_CWD ?? '.', argument));
    const run = await runWatched(scenario);
    process.stdout.write(`${prose.trim()}\n\n${run.text}`);
    assertOutcome(run, expected);
    return 0;
  } catch (error) {
    if (!(error instanceof ScenarioError || error instanceof AssertionError)) throw error;
    console.error(error.message);
    return error instanceof ScenarioError ? USAGE_ERROR : 1;
  }
}

process.exitCode = await main(process.argv.slice(2));
