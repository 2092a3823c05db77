// Runs the stages that a package has yet to pass, and keeps its record up to date.

import type { Qualification, StageResult } from '../../packaging/release/qualification.ts';
import { createDrillQueue } from '../runner/drill-parts.ts';
import type { Stage } from './stages.ts';

export interface QualifyOptions {
  readonly stages: readonly Stage[];
  /** Limits this run to the stages whose name matches. The others keep their place in the record. */
  readonly only?: RegExp;
  /** The checksum of the package's programs. */
  readonly programs: string;
  /** The record of the last run, which may be about another package. */
  readonly previous: Qualification | undefined;
  /** Runs a stage, and returns whether it has passed. */
  readonly run: (stage: Stage) => Promise<boolean>;
  /** Receives the record after each stage, so that an interruption loses only the running stages. */
  readonly save: (record: Qualification) => void;
}

/** Runs each open stage once, beginning with those that failed last time. A failure stops no other stage. */
export async function qualify({
  stages,
  only = /^/,
  programs,
  previous,
  run,
  save,
}: QualifyOptions): Promise<Qualification> {
  const known = previous?.programs === programs ? previous.stages : {};
  const results = Object.fromEntries(
    stages.map((stage) => [stage.name, carryOver(stage, known[stage.name])]),
  );
  const record = { programs, stages: results };

  const runStage = async (stage: Stage): Promise<void> => {
    const startedMs = performance.now();
    const outcome = (await run(stage)) ? 'passed' : 'failed';
    const seconds = Math.round((performance.now() - startedMs) / 1000);
    const earlierFailures = countFailures(results[stage.name]);
    results[stage.name] = {
      outcome,
      seconds,
      ...(stage.test !== undefined && { test: stage.test }),
      ...(earlierFailures > 0 && { earlierFailures }),
    };
    save(record);
  };

  const open = stages.filter(({ name }) => only.test(name) && results[name]?.outcome !== 'passed');
  const failedLast = open.filter(({ name }) => previous?.stages[name]?.outcome === 'failed');
  await runInOrder(failedLast, runStage);
  await runInOrder(
    open.filter((stage) => !failedLast.includes(stage)),
    runStage,
  );

  save(record);
  return record;
}

function countFailures(result: StageResult | undefined): number {
  return (result?.earlierFailures ?? 0) + (result?.outcome === 'failed' ? 1 : 0);
}

/** Keeps a stage's result, unless its own test has changed since. */
function carryOver({ test }: Stage, result: StageResult | undefined): StageResult {
  if (result !== undefined && result.test === test) return result;

  const earlierFailures = countFailures(result);
  return { outcome: 'waiting', ...(earlierFailures > 0 && { earlierFailures }) };
}

/** Runs the stages in their order. Each series of drills that may share the machine runs in two labs. */
async function runInOrder(
  stages: readonly Stage[],
  runStage: (stage: Stage) => Promise<void>,
): Promise<void> {
  let series: (Stage & { readonly seconds: number })[] = [];
  const finishSeries = async (): Promise<void> => {
    const takeNext = createDrillQueue(series);
    series = [];
    const runLab = async (lab: 0 | 1): Promise<void> => {
      for (let stage = takeNext(lab); stage !== undefined; stage = takeNext(lab)) await runStage(stage);
    };
    await Promise.all([runLab(0), runLab(1)]);
  };

  for (const stage of stages) {
    if (stage.seconds === undefined) {
      await finishSeries();
      await runStage(stage);
    } else {
      series.push({ ...stage, seconds: stage.seconds });
    }
  }
  await finishSeries();
}
