// The maintenance daemon starts hbal when that is due, and says what balancing does.

import type { Env } from '../env/env.ts';
import { formatCount, stackOf } from '../env/format.ts';
import { MAINTD_LOG } from '../env/paths.ts';
import { readClusterTags } from '../ganeti/ssconf.ts';
import { logEvents, type RepairPassReport } from '../repair/pass.ts';
import { logEntryText } from '../state/event-texts.ts';
import { balance, describeMoves } from './balance.ts';
import { type BalancingFacts, balanceSettings, planBalancing, REPAIRS_STOPPED } from './rules.ts';

const FAILED = `The last run has failed. See: ${MAINTD_LOG}`;

export class BalanceWatch {
  /** Grows with the end of each run, and when the next one is due. */
  changes = 0;
  readonly #env: Env;
  /** When the last run ended, or when the daemon started. Wall clock. */
  #lastMs: number;
  #lastResult: string | undefined;
  #isRunning = false;
  #dueMs = Number.POSITIVE_INFINITY;

  constructor(env: Env) {
    this.#env = env;
    this.#lastMs = env.clock.now();
  }

  /** Only a pass starts hbal, and a quiet cluster has few passes. */
  requestPassIfDue(): void {
    if (this.#env.clock.now() < this.#dueMs) return;
    this.#dueMs = Number.POSITIVE_INFINITY;
    this.changes += 1;
  }

  /**
   * Starts hbal if it is due, and does not wait for it: hbal waits for its jobs. Returns what balancing does or waits
   * for, or undefined if balancing is off. `pass`: undefined if the pass has learned nothing.
   */
  follow(pass: RepairPassReport | undefined): string | undefined {
    const { settings } = balanceSettings(pass?.facts.clusterTags ?? readClusterTags(this.#env.files));
    if (settings === undefined) return undefined;
    const dueMs = this.#lastMs + 1_000 * settings.intervalSeconds;
    if (dueMs > this.#env.clock.now()) this.#dueMs = dueMs;
    const waits = (because: string): string =>
      [`on; it waits, because ${because}`, this.#lastResult ?? []].flat().join('. ');
    if (!this.#isRunning) {
      if (pass === undefined) return waits(REPAIRS_STOPPED);
      const input = { settings, facts: pass.facts, plan: pass.plan, lastMs: this.#lastMs };
      const plan = planBalancing({ ...input, moved: new Set() });
      if (plan.kind === 'wait') return waits(plan.because);
      void this.#run(input);
    }
    return 'on; hbal compares the nodes, or waits for its moves';
  }

  async #run(input: Omit<BalancingFacts, 'moved'>): Promise<void> {
    this.#isRunning = true;
    try {
      this.#lastResult = await balanceAndLog(this.#env, input);
    } catch (error) {
      this.#env.log('error', `GNH011 the balancing failed: ${stackOf(error)}`);
      this.#lastResult = FAILED;
    }
    this.#lastMs = this.#env.clock.now();
    this.#isRunning = false;
    this.changes += 1;
  }
}

/** Returns the result in a sentence. */
async function balanceAndLog(env: Env, input: Omit<BalancingFacts, 'moved'>): Promise<string> {
  const result = await balance(env, input);
  if (result.kind === 'wait') return 'At the last run no instance was allowed to move';
  const { jobs, failures } = result;
  const events = await describeMoves(env, jobs, input.facts);
  logEvents(env, 'maintd', events);
  for (const event of events)
    env.log('info', logEntryText({ at: env.clock.now(), trigger: 'maintd', ...event }));
  for (const job of jobs.filter((id) => !events.some((event) => event.job === id)))
    env.log(
      'warning',
      `luxid did not say which instance the balancing moves with job ${job}. See: gnt-job info ${job}`,
    );
  for (const failure of failures) env.log('warning', failure);
  if (failures.length > 0) return FAILED;
  return jobs.length === 0
    ? 'The last run found no move that gains enough'
    : `The last run began ${formatCount(jobs.length, 'move')}. See: gnt-ha history`;
}
