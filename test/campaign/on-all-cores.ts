// Spreads the schedules over worker threads.

import { Worker } from 'node:worker_threads';
import type { Attempt } from '../../src/env/attempt.ts';
import { BLOCK, type Block, type Subject, type Subjects, subjectOf } from './campaign.ts';

export interface Outcome {
  readonly finished: number;
  /** Number of completed schedules, by subject. */
  readonly bySubject: Readonly<Record<Subject, number>>;
  /** One scenario for each failed block, reduced to the smallest that still fails. */
  readonly failures: readonly string[];
}

/**
 * Runs `runs` schedules, or fewer if `enough` blocks fail. After each block it calls `report` with the number of
 * completed schedules, and with the result of the block.
 */
export async function runOnAllCores(
  runs: number,
  seed: number,
  threads: number,
  subjects: Subjects,
  enough: number,
  report: (finished: number, result: Attempt) => void = () => {},
): Promise<Outcome> {
  const failures: string[] = [];
  const bySubject: Record<Subject, number> = {
    hosts: 0,
    instances: 0,
    life: 0,
    'life-and-faults': 0,
    uneven: 0,
    hostile: 0,
  };
  let given = 0;
  let finished = 0;
  const nextBlock = (): Block | undefined => {
    if (failures.length >= enough || given >= runs) return undefined;
    const index = given / BLOCK;
    const block = {
      runs: Math.min(BLOCK, runs - given),
      seed: seed + index,
      subject: subjectOf(index, subjects),
    };
    given += block.runs;
    return block;
  };
  const runAll = (): Promise<void> =>
    new Promise((resolve, reject) => {
      const worker = new Worker(new URL('worker.ts', import.meta.url));
      let block = nextBlock();
      const give = (): void => {
        if (block === undefined) {
          void worker.terminate().then(() => resolve());
        } else {
          worker.postMessage(block);
        }
      };
      worker.on('message', (result: Attempt) => {
        if (result.kind === 'failed') failures.push(result.message);
        if (block !== undefined) bySubject[block.subject] += block.runs;
        finished += block?.runs ?? 0;
        report(finished, result);
        block = nextBlock();
        give();
      });
      worker.on('error', (error) =>
        reject(new Error(`in the block of seed ${block?.seed}`, { cause: error })),
      );
      give();
    });
  await Promise.all(Array.from({ length: threads }, runAll));
  return { finished, bySubject, failures };
}
