// `npm run simulate -- FOLDER`: runs one scenario, and prints its `story.md` and its log.

import { resolve } from 'node:path';
import { USAGE_ERROR } from '../../src/cli/shared.ts';
import { realFiles } from '../../src/env/real.ts';
import { ScenarioError } from './scenario/cluster.ts';
import { readScenarioFolder, runScenario } from './scenario/scenario.ts';

/** Returns the exit code: 1 if the log differs from the stored log, 64 for a wrong scenario, otherwise 0. */
async function main([argument, ...others]: readonly string[]): Promise<number> {
  if (argument === undefined || others.length > 0) {
    console.error('Nothing was simulated. Give one scenario folder: npm run simulate -- FOLDER');
    return USAGE_ERROR;
  }
  // npm runs scripts in the folder of the project. INIT_CWD is the folder in which the command was typed.
  const folder = resolve(process.env.INIT_CWD ?? '.', argument);
  try {
    const { scenario, prose, golden } = readScenarioFolder(realFiles(''), folder);
    const { text } = await runScenario(scenario);
    process.stdout.write(`${prose.trim()}\n\n${text}`);
    if (golden === undefined || golden === text) return 0;
    console.error(`The log differs from ${folder}/log.`);
    return 1;
  } catch (error) {
    if (!(error instanceof ScenarioError)) throw error;
    console.error(error.message);
    return USAGE_ERROR;
  }
}

process.exitCode = await main(process.argv.slice(2));
