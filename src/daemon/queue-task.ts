// The task that checks Ganeti's job queue.

import type { Env } from '../env/env.ts';
import { GANETI_DATA_DIR } from '../env/paths.ts';
import { queryQueueProgress } from '../ganeti/job-queue.ts';
import { withLuxi } from '../ganeti/luxi.ts';
import type { Problem } from '../problems/problem.ts';
import type { LastRunTiming, PeriodicTask } from '../state/task.ts';

const INTERVAL_MS = 30_000;

/**
 * Polls Ganeti's job queue, and reports it if it has stalled. Polling is needed, because a job that never
 * starts causes no change that would wake the daemon.
 */
export class StalledQueueTask implements PeriodicTask {
  readonly name = 'job-queue';
  readonly waitsFirst = true;
  problems: readonly Problem[] = [];
  readonly #env: Env;
  /**
   * The job queue's serial number at the last check that found no waiting job. luxid is not queried again
   * until a new job changes the serial.
   */
  #settledSerial: string | undefined;

  constructor(env: Env) {
    this.#env = env;
  }

  isDue({ sinceStartMs }: LastRunTiming): boolean {
    return sinceStartMs >= INTERVAL_MS;
  }

  async run(): Promise<boolean> {
    const { clock, files } = this.#env;
    const serial = files.read(`${GANETI_DATA_DIR}/queue/serial`).value ?? '';
    if (serial === this.#settledSerial) return true;

    const answer = await withLuxi(this.#env, INTERVAL_MS / 2, (call) =>
      queryQueueProgress(call, clock.now()),
    );
    if (answer.kind === 'failed') return false;

    this.problems = answer.value.kind === 'stalled' ? [answer.value.problem] : [];
    this.#settledSerial = answer.value.kind === 'flowing' ? serial : undefined;
    return true;
  }
}
