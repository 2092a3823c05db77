// The daemon's look at Ganeti's job queue. A job that never starts changes nothing else that the daemon would notice.

import type { Env } from '../env/env.ts';
import { stackOf } from '../env/format.ts';
import { GANETI_DATA_DIR } from '../env/paths.ts';
import { queryQueueProgress } from '../ganeti/job-queue.ts';
import { luxiOptions, withLuxi } from '../ganeti/luxi.ts';
import type { Problem } from '../ocf/result.ts';

const INTERVAL_MS = 30_000;

export class QueueWatch {
  problem: Problem | undefined;
  readonly #env: Env;
  #askedMs: number;
  /** The last job of the queue when none was queued. Without a newer job luxid need not be asked. */
  #settledSerial: string | undefined;

  constructor(env: Env) {
    this.#env = env;
    this.#askedMs = env.clock.monotonic();
  }

  /** Does not wait for the answer. */
  askIfDue(): void {
    const { clock, files, log } = this.#env;
    if (clock.monotonic() - this.#askedMs < INTERVAL_MS) return;
    this.#askedMs = clock.monotonic();
    const read = files.read(`${GANETI_DATA_DIR}/queue/serial`);
    const serial = read.kind === 'text' ? read.text : '';
    if (serial === this.#settledSerial) return;
    const options = luxiOptions(INTERVAL_MS / 2);
    void withLuxi(this.#env, options, (call) => queryQueueProgress(call, clock.now()))
      .then((answer) => {
        if (answer.kind === 'failed') return;
        this.problem = answer.value.kind === 'stalled' ? answer.value.problem : undefined;
        this.#settledSerial = answer.value.kind === 'flowing' ? serial : undefined;
      })
      .catch((error: unknown) => log('error', `GNH011 the job queue was not checked: ${stackOf(error)}`));
  }
}
