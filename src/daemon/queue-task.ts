// The task that checks Ganeti's job queue.

import type { Env } from '../env/env.ts';
import { GANETI_DATA_DIR } from '../env/paths.ts';
import { queryQueueProgress } from '../ganeti/job-queue.ts';
import { withLuxi } from '../ganeti/luxi.ts';
import type { Problem } from '../problems/problem.ts';
import type { LastRun, Task } from '../state/task.ts';

const INTERVAL_MS = 30_000;

/** Reports a stalled job queue. A job that never starts changes nothing else that the daemon would notice. */
export class StalledQueueTask implements Task {
  readonly name = 'job-queue';
  readonly waitsFirst = true;
  problems: readonly Problem[] = [];
  readonly #env: Env;
  /** The queue's serial when no job was last seen waiting. luxid is not asked again until it changes. */
  #settledSerial: string | undefined;

  constructor(env: Env) {
    this.#env = env;
  }

  isDue({ sinceStartMs }: LastRun): boolean {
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
