// `npm test [-- NAME...]`: runs the quick stages, or the named stages and subjects (folders of src).

import { join } from 'node:path';
import { makePackage } from '../../packaging/deb/package.ts';
import { packageLayer } from '../lab/layer/build.ts';
import { findLabObstacle, findNamespaceObstacle } from '../lab/needs.ts';
import { hostNames } from '../lab/network.ts';
import { snapshotLayers } from '../lab/snapshot.ts';
import { PROJECT } from './files.ts';
import { bufferLog, type Log, openLog, redirectConsole } from './log.ts';
import { printSummary, type TestResult } from './results.ts';
import { runFiles } from './run-files.ts';
import { listStageFiles, listSubjects, STAGES, type Stage, selectStages } from './stages.ts';

async function main(names: readonly string[]): Promise<number> {
  const stages = selectStages(names);
  const unknown = names.filter((name) => !stages.some((stage) => stage.name === name));
  if (unknown.length > 0) {
    console.error(`no stage or subject is called ${unknown.join(', ')}`);
    console.error(`stages: ${STAGES.map(({ name }) => name).join(', ')}`);
    console.error(`subjects: ${listSubjects().join(', ')}`);
    return 2;
  }

  // Without the cache, each test process would strip the types of the same modules again.
  process.env.NODE_COMPILE_CACHE ??= join(PROJECT, '.cache', 'node');

  const logFile = `build/${['test', ...names].join('-')}.log`;
  const log = openLog(logFile);
  log.print(`the whole output goes to ${logFile}`);
  redirectConsole(log);

  // Preparing the lab mostly means waiting, so it runs alongside the first stages.
  if (names.length === 0 && findLabObstacle() === undefined) void prepareLab();

  if (stages.some(({ isSourceOnly }) => !isSourceOnly)) {
    await runStep('build and package', log, async () => {
      await makePackage();
      return 'done';
    });
  }

  const skipped = stages.filter((stage) => findSkipReason(stage) !== undefined);
  const runnable = stages.filter((stage) => !skipped.includes(stage));
  const results = await runStages(runnable, log);
  for (const stage of skipped) {
    results.push({
      outcome: 'skipped',
      text: `the stage "${stage.name}": ${findSkipReason(stage)}`,
      file: '',
    });
  }

  log.print(`\nthe whole output is in ${logFile}`);
  return printSummary(results, log);
}

/** Returns why this machine cannot run the stage, or undefined if it can. */
function findSkipReason({ needs }: Stage): string | undefined {
  if (needs === 'lab') return findLabObstacle();
  if (needs === 'root') return findNamespaceObstacle();
  return undefined;
}

/** Runs the lanes in parallel, but prints the output of the stages in their order. */
async function runStages(stages: readonly Stage[], log: Log): Promise<TestResult[]> {
  const results: TestResult[] = [];
  const runStage = async (stage: Stage, stageLog: Log): Promise<string> => {
    const stageResults = await runFiles(listStageFiles(stage), stage, stageLog);
    results.push(...stageResults);

    const passed = stageResults.filter(({ outcome }) => outcome === 'passed');
    return `${passed.length} of ${stageResults.length} passed`;
  };

  // Queue each stage behind the previous one in its lane.
  const lastInLane = new Map<Stage['lane'], Promise<void>>();
  const queued = stages.map((stage) => {
    const { held, release } = bufferLog(log);
    const previous = lastInLane.get(stage.lane) ?? Promise.resolve();
    const ended = previous.then(() => runStep(stage.name, held, () => runStage(stage, held)));
    lastInLane.set(stage.lane, ended);
    return { ended, release };
  });

  for (const { ended, release } of queued) {
    release();
    await ended;
  }
  return results;
}

/** Runs `work`, and shows one line with the name, the progress, the returned text and the duration. */
async function runStep(name: string, log: Log, work: () => Promise<string>): Promise<void> {
  log.write(`\n== ${name}\n`);
  log.progress(`${name} ...`);

  const startedMs = performance.now();
  const outcome = await work();
  const seconds = Math.round((performance.now() - startedMs) / 1000);

  const summary = `${outcome} in ${seconds} s`;
  log.write(`== ${name}: ${summary}\n`);
  log.endProgress(summary);
}

/** Fills the lab's cache in advance. A stage that needs the cache meanwhile waits for its locks. */
async function prepareLab(): Promise<void> {
  try {
    await snapshotLayers(await packageLayer(), hostNames(3));
  } catch (error) {
    console.error(`The lab is not prepared yet. Its own stage tries again: ${String(error)}`);
  }
}

process.exitCode = await main(process.argv.slice(2));
