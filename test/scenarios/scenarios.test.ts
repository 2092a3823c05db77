// Runs every scenario on virtual time. It must end as its author expects, and its log must be the reviewed one.
// `UPDATE_GOLDEN=1` replaces the reviewed logs, but never what is expected. Read the differences before you commit them.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { after, describe, it } from 'node:test';
import { Worker } from 'node:worker_threads';
import { readScenarioFile, type ScenarioFile } from '../simulator/scenario/scenario-file.ts';
import { listScenarios } from './files.ts';
import { listHeldWordings, reduceLog } from './golden-log.ts';
import { assertOutcome, type ScenarioRun } from './run.ts';

const IS_UPDATE = process.env.UPDATE_GOLDEN === '1';

// `npm test` spreads the scenarios over its processes: see `writeBundles`. Only one of them may write logs.
const query = new URL(import.meta.url).searchParams;
const part = Number(query.get('part') ?? 0);
const parts = IS_UPDATE ? 1 : Number(query.get('parts') ?? 1);

const scenarios = listScenarios().map((listed) => ({ ...listed, file: readScenarioFile(listed.path) }));
const held = new Map(scenarios.map(({ path, file }) => [path, listHeldWordings(file)]));
const runs: { readonly path: string; readonly file: ScenarioFile; readonly text: string }[] = [];

function reduce(path: string, file: ScenarioFile, text: string): string {
  const others = [...held].filter(([other]) => other !== path);
  return reduceLog(file, text, (wording) => others.some(([, wordings]) => wordings.has(wording)));
}

/** In the second round, a wording that its log has lost in the first one goes to another log. */
function writeLogs(): void {
  for (const { path, file, text } of [...runs, ...runs]) {
    const log = reduce(path, file, text);
    held.set(path, listHeldWordings({ ...file, log }));
    writeFileSync(path, `${file.source}--- log${file.hasTimes ? ' with times' : ''}\n${log}`);
  }
}

/** Advice that nobody can type, and brackets that nobody can read. */
const BAD_OUTPUT =
  /remove-tags .*(?:maintd:|\b(?:result|pending):|ocf:repair:start:|\bid-\d)| gnt-ha: .*\([^()\n]*\(/;

const own = scenarios.filter((_, position) => position % parts === part);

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
  after(writeLogs);
  after(() => worker?.terminate());
  for (const { subject, name, path, file } of own) {
    it(`${subject}: ${name.replaceAll('-', ' ')}`, async () => {
      const run = await runInWorker(path);
      assertOutcome(run, file.expected);
      assert.equal(BAD_OUTPUT.exec(run.text)?.[0], undefined);
      if (IS_UPDATE) {
        runs.push({ path, file, text: run.text });
      } else {
        assert.equal(reduce(path, file, run.text), file.log, 'the log differs from the reviewed one');
      }
    });
  }
});
