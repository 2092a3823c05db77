// The task of the maintenance daemon that balances the cluster.

import type { Env } from '../env/env.ts';
import { formatCount } from '../env/format.ts';
import { MAINTD_LOG_FILE } from '../env/paths.ts';
import { readClusterTags } from '../ganeti/ssconf.ts';
import { logEvents } from '../repair/log.ts';
import type { RepairPassReport } from '../repair/pass.ts';
import { describeLogEntry } from '../state/event-texts.ts';
import type { PeriodicTask, RepairPassOutcomeForTask } from '../state/task.ts';
import { balanceCluster, loadInstanceMoveEvents } from './balance.ts';
import {
  BALANCING_NOT_ALLOWED_TEXT,
  type BalancingFacts,
  planBalancing,
  readBalanceSettings,
} from './rules.ts';

const FAILED_TEXT = `The last run has failed. See: ${MAINTD_LOG_FILE}`;

/** Runs hbal after a repair pass if balancing is due, and keeps a status text about balancing. */
export class BalanceTask implements PeriodicTask<RepairPassReport> {
  readonly name = 'balancing';
  /**
   * A counter that this task increments to make the daemon run a repair pass. It does so when hbal has ended,
   * and when hbal is due again.
   */
  changes = 0;
  /** A text that says what balancing is doing or waiting for. Undefined if balancing is off. */
  status: string | undefined;
  readonly #env: Env;
  /** The wall-clock time at which the last hbal run ended, or the daemon started. */
  #lastMs: number;
  #lastResult: string | undefined;
  /** The input of the hbal run that is due or in progress. */
  #input: Omit<BalancingFacts, 'pinned'> | undefined;
  #dueMs = Number.POSITIVE_INFINITY;

  constructor(env: Env) {
    this.#env = env;
    this.#lastMs = env.clock.now();
  }

  isDue(): boolean {
    // Request a repair pass when the balancing interval has elapsed. hbal is only started after a repair
    // pass, and an idle cluster runs those rarely.
    if (this.#env.clock.now() >= this.#dueMs) {
      this.#dueMs = Number.POSITIVE_INFINITY;
      this.changes += 1;
    }
    return this.#input !== undefined;
  }

  follow(outcome: RepairPassOutcomeForTask<RepairPassReport>): void {
    const pass = outcome.value;
    const settings = readBalanceSettings(pass?.facts.clusterTags ?? readClusterTags(this.#env.files));
    this.status = settings && this.#plan(settings, pass);
  }

  /**
   * Decides whether hbal runs, and returns the status text.
   *
   * @param pass The last repair pass, or undefined if the pass could not run.
   */
  #plan(settings: BalancingFacts['settings'], pass: RepairPassReport | undefined): string {
    const dueMs = this.#lastMs + 1_000 * settings.intervalSeconds;
    if (dueMs > this.#env.clock.now()) this.#dueMs = dueMs;

    if (this.#input === undefined) {
      if (pass === undefined) return this.#describeWait(BALANCING_NOT_ALLOWED_TEXT);

      const { facts, refused } = pass;
      const input = { settings, facts, refused, plan: pass.plan, lastMs: this.#lastMs };
      const plan = planBalancing({ ...input, pinned: new Set() });
      if (plan.kind === 'wait') return this.#describeWait(plan.because);

      this.#input = input;
    }
    return 'on; hbal compares the nodes, or waits for its moves';
  }

  #describeWait(because: string): string {
    const text = `on; it waits, because ${because}`;
    return this.#lastResult === undefined ? text : `${text}. ${this.#lastResult}`;
  }

  async run(): Promise<boolean> {
    if (this.#input === undefined) return false;

    let result: string | undefined;
    try {
      result = await balanceAndLog(this.#env, this.#input);
      return result !== undefined;
    } finally {
      this.#lastMs = this.#env.clock.now();
      this.#lastResult = result ?? FAILED_TEXT;
      this.#input = undefined;
      this.changes += 1;
    }
  }
}

/** Runs hbal and logs its moves. Returns a sentence for the status, or undefined if the run has failed. */
async function balanceAndLog(env: Env, input: Omit<BalancingFacts, 'pinned'>): Promise<string | undefined> {
  const result = await balanceCluster(env, input);
  if (result.kind === 'wait') return 'At the last run no instance was allowed to move';

  const { jobs, failures } = result;
  const events = await loadInstanceMoveEvents(env, jobs, input.facts);
  logEvents(env, 'maintd', events);
  for (const event of events) env.log('info', describeLogEntry(event));
  if (jobs.length > events.length) {
    env.log('warning', `luxid did not describe all balancing jobs: ${jobs.join(', ')}`);
  }

  for (const failure of failures) env.log('warning', failure);
  if (failures.length > 0) return undefined;

  return jobs.length === 0
    ? 'The last run found no move that gains enough'
    : `The last run began ${formatCount(jobs.length, 'move')}. See: gnt-ha report --log`;
}
