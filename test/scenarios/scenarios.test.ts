// Runs every scenario on virtual time. It must end as its author expects, and its log must be the reviewed one.
// `npm run simulate -- --update FILE...` replaces the reviewed logs, as does `UPDATE_GOLDEN=1` here.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { after, describe, it } from 'node:test';
import { Worker } from 'node:worker_threads';
import { getScenarioDurationMs, type Scenario } from '../simulator/scenario/scenario.ts';
import { readScenarioFile } from '../simulator/scenario/scenario-file.ts';
import { listScenarios } from './files.ts';
import { assertOutcome, type ScenarioRun } from './run.ts';
import { type FinishedScenario, StoredLogs } from './stored-logs.ts';

const IS_UPDATE = process.env.UPDATE_GOLDEN === '1';

/** The only folder whose scenarios run. `npm test -- SUBJECT` sets the variable. */
const SUBJECT = process.env.SCENARIO_SUBJECT;

/** Whether only the `short` or only the `long` scenarios run. Without the variable, both do. */
const LENGTH = process.env.SCENARIO_LENGTH;

/** The most simulated time of a short scenario. */
const MAX_SHORT_MS = 6 * 60_000;

function classifyLength(scenario: Scenario): 'short' | 'long' {
  return getScenarioDurationMs(scenario) > MAX_SHORT_MS ? 'long' : 'short';
}

// `npm test` spreads the scenarios over its processes: see `writeBundles`. Only one of them may write logs.
const query = new URL(import.meta.url).searchParams;
const part = Number(query.get('part') ?? 0);
const parts = IS_UPDATE ? 1 : Number(query.get('parts') ?? 1);

const scenarios = listScenarios().map((listed) => ({ ...listed, file: readScenarioFile(listed.path) }));
const storedLogs = new StoredLogs(scenarios);
const runs: FinishedScenario[] = [];

/** Advice that nobody can type, and brackets that nobody can read. */
const BAD_OUTPUT =
  /remove-tags .*(?:maintd:|\b(?:result|pending):|ocf:repair:start:|\bid-\d)| gnt-ha: .*\([^()\n]*\(/;

const own = scenarios
  .filter(({ subject }) => SUBJECT === undefined || subject === SUBJECT)
  .filter(({ file }) => LENGTH === undefined || classifyLength(file.scenario) === LENGTH)
  .filter((_, position) => position % parts === part);

/** The simulator makes much short-lived garbage. This saves a tenth of its time. */
const HEAP = { maxYoungGenerationSizeMb: 192 };

let worker: Worker | undefined;

/** An error ends the worker, so the next scenario gets a new one. */
async function runInWorker(path: string): Promise<ScenarioRun> {
  const current = worker ?? new Worker(new URL('worker.ts', import.meta.url), { resourceLimits: HEAP });
  worker = undefined;
  current.postMessage(path);
  const [run] = await once(current, 'message');
  worker = current;
  return run;
}

describe('the scenarios', () => {
  after(() => storedLogs.write(runs));
  after(() => worker?.terminate());
  for (const { subject, name, path, file } of own) {
    it(`${subject}: ${name.replaceAll('-', ' ')}`, async () => {
      const run = await runInWorker(path);
      assertOutcome(run, file.expected);
      assert.equal(BAD_OUTPUT.exec(run.text)?.[0], undefined);
      if (IS_UPDATE) {
        runs.push({ path, file, text: run.text });
      } else {
        const message = `the log differs from the reviewed one. To store it: npm run simulate -- --update ${path}`;
        assert.equal(storedLogs.reduce({ path, file, text: run.text }), file.log, message);
      }
    });
  }
});
