// The task that tells a slow daemon of Ganeti from a hung one.

import type { Env } from '../env/env.ts';
import { readSsconf } from '../ganeti/ssconf.ts';
import { findBrokenDaemon } from '../handover/probe-faults.ts';
import { isMasterWorkDaemon, readProbedFault, recordLateAnswer } from '../state/host-faults.ts';
import type { LastRunTiming, PeriodicTask } from '../state/task.ts';

const INTERVAL_MS = 5_000;

/** The longest wait for an answer. It ends before a sick master restarts the daemon. */
const TIMEOUT_MS = 40_000;

/**
 * Repeats a probe that has failed in the monitor, with more time than a monitor has. An answer extends the
 * grace period, because a handover or a restart would kill the jobs of a master that is merely overloaded.
 * Scenario: `a-master-with-slow-daemons-keeps-its-role`.
 */
export class SlowDaemonTask implements PeriodicTask {
  readonly name = 'slow-daemon';
  readonly #env: Env;

  constructor(env: Env) {
    this.#env = env;
  }

  isDue({ sinceEndMs }: LastRunTiming): boolean {
    return sinceEndMs >= INTERVAL_MS && isDaemonSuspected(this.#env);
  }

  async run(): Promise<boolean> {
    const env = this.#env;
    const ssconf = readSsconf(env.files).value;
    if (ssconf === undefined) return false;

    const broken = await findBrokenDaemon(env, { me: ssconf.masterNode, ssconf }, TIMEOUT_MS);
    if (broken === undefined) recordLateAnswer(env);
    return true;
  }
}

function isDaemonSuspected(env: Env): boolean {
  const fault = readProbedFault(env);
  return fault !== undefined && isMasterWorkDaemon(fault.part);
}
