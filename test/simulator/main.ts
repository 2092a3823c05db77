// `npm run simulate`: runs a scenario and prints its complete log, or stores the logs of scenarios.

import { AssertionError } from 'node:assert';
import { realpathSync } from 'node:fs';
import { resolve } from 'node:path';
import { USAGE_ERROR } from '../../src/cli/shared.ts';
import { listScenarios } from '../scenarios/files.ts';
import { assertOutcome, runWatched } from '../scenarios/run.ts';
import { type FinishedScenario, StoredLogs } from '../scenarios/stored-logs.ts';
import { ScenarioError } from './scenario/cluster.ts';
import { readScenarioFile } from './scenario/scenario-file.ts';

const USAGE = `usage: npm run simulate -- FILE               run a scenario and print its complete log
       npm run simulate -- --update FILE...   run scenarios and store their logs`;

/** Returns the exit code: 0 on success, 1 for an unexpected outcome, 2 for an invalid scenario or call. */
async function main(args: readonly string[]): Promise<number> {
  const isUpdate = args.includes('--update');

  // npm runs scripts in the project's directory. INIT_CWD is the directory in which the command was typed.
  const paths = args
    .filter((arg) => arg !== '--update')
    .map((arg) => resolve(process.env.INIT_CWD ?? '.', arg));
  const [firstPath] = paths;
  if (firstPath === undefined || (paths.length > 1 && !isUpdate)) {
    console.error(USAGE);
    return USAGE_ERROR;
  }

  try {
    if (isUpdate) return await updateLogs(paths);

    await printLog(firstPath);
    return 0;
  } catch (error) {
    if (!(error instanceof ScenarioError || error instanceof AssertionError)) throw error;

    console.error(error.message);
    return error instanceof ScenarioError ? USAGE_ERROR : 1;
  }
}

/**
 * Runs a scenario, and prints its description and its complete log.
 *
 * @throws AssertionError if the outcome is not the expected one.
 */
async function printLog(path: string): Promise<void> {
  const { scenario, prose, expected } = readScenarioFile(path);
  const run = await runWatched(scenario);

  process.stdout.write(`${prose.trim()}\n\n${run.text}`);
  assertOutcome(run, expected);
}

/** Runs scenarios, stores the logs of those that end as expected, and returns the exit code. */
async function updateLogs(paths: readonly string[]): Promise<number> {
  const storedLogs = new StoredLogs(
    listScenarios().map(({ path }) => ({ path, file: readScenarioFile(path) })),
  );
  const passed: FinishedScenario[] = [];

  for (const path of paths) {
    const file = readScenarioFile(path);
    const run = await runWatched(file.scenario);

    try {
      assertOutcome(run, file.expected);
      passed.push({ path: realpathSync(path), file, text: run.text });
    } catch (error) {
      if (!(error instanceof AssertionError)) throw error;
      console.error(`${path} was not updated: ${error.message}`);
    }
  }

  storedLogs.write(passed);
  console.log(`Stored ${passed.length} of ${paths.length} logs. Review the changes with: git diff`);
  return passed.length === paths.length ? 0 : 1;
}

process.exitCode = await main(process.argv.slice(2));
