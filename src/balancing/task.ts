// The maintenance daemon starts hbal when that is due, and says what balancing does.

import type { Env } from '../env/env.ts';
import { formatCount } from '../env/format.ts';
import { MAINTD_LOG } from '../env/paths.ts';
import { readClusterTags } from '../ganeti/ssconf.ts';
import { logEvents, type RepairPassReport } from '../repair/pass.ts';
import { logEntryText } from '../state/event-texts.ts';
import type { PassOutcome, Task } from '../state/task.ts';
import { balance, describeMoves } from './balance.ts';
import { type BalancingFacts, balanceSettings, planBalancing, REPAIRS_STOPPED } from './rules.ts';

const FAILED = `The last run has failed. See: ${MAINTD_LOG}`;

export class BalanceTask implements Task<RepairPassReport> {
  readonly name = 'balancing';
  /** Grows with the end of each run, and when the next one is due. */
  changes = 0;
  /** What balancing does or waits for, by the last pass. Undefined if balancing is off. */
  status: string | undefined;
  readonly #env: Env;
  /** When the last run ended, or when the daemon started. Wall clock. */
  #lastMs: number;
  #lastResult: string | undefined;
  /** Set from the pass that finds hbal due until the end of that run. */
  #input: Omit<BalancingFacts, 'pinned'> | undefined;
  #dueMs = Number.POSITIVE_INFINITY;

  constructor(env: Env) {
    this.#env = env;
    this.#lastMs = env.clock.now();
  }

  isDue(): boolean {
    // Only a pass starts hbal, and a quiet cluster has few passes.
    if (this.#env.clock.now() >= this.#dueMs) {
      this.#dueMs = Number.POSITIVE_INFINITY;
      this.changes += 1;
    }
    return this.#input !== undefined;
  }

  follow(outcome: PassOutcome<RepairPassReport>): void {
    const pass = outcome.kind === 'done' ? outcome : undefined;
    const settings = balanceSettings(pass?.facts.clusterTags ?? readClusterTags(this.#env.files));
    this.status = settings && this.#plan(settings, pass);
  }

  /** Decides whether hbal runs, and returns the status. `pass`: undefined if the pass has learned nothing. */
  #plan(settings: BalancingFacts['settings'], pass: RepairPassReport | undefined): string {
    const dueMs = this.#lastMs + 1_000 * settings.intervalSeconds;
    if (dueMs > this.#env.clock.now()) this.#dueMs = dueMs;
    const waits = (because: string): string =>
      [`on; it waits, because ${because}`, this.#lastResult ?? []].flat().join('. ');
    if (this.#input === undefined) {
      if (pass === undefined) return waits(REPAIRS_STOPPED);
      const input = { settings, facts: pass.facts, plan: pass.plan, lastMs: this.#lastMs };
      const plan = planBalancing({ ...input, pinned: new Set() });
      if (plan.kind === 'wait') return waits(plan.because);
      this.#input = input;
    }
    return 'on; hbal compares the nodes, or waits for its moves';
  }

  async run(): Promise<boolean> {
    if (this.#input === undefined) return false;
    let result: string | undefined;
    try {
      result = await balanceAndLog(this.#env, this.#input);
      return result !== undefined;
    } finally {
      [this.#lastMs, this.#lastResult, this.#input] = [this.#env.clock.now(), result ?? FAILED, undefined];
      this.changes += 1;
    }
  }
}

/** Returns the result in a sentence, or undefined if the run has failed. */
async function balanceAndLog(env: Env, input: Omit<BalancingFacts, 'pinned'>): Promise<string | undefined> {
  const result = await balance(env, input);
  if (result.kind === 'wait') return 'At the last run no instance was allowed to move';
  const { jobs, failures } = result;
  const events = await describeMoves(env, jobs, input.facts);
  logEvents(env, 'maintd', events);
  for (const event of events) env.log('info', logEntryText(event));
  if (jobs.length > events.length) {
    env.log('warning', `luxid did not describe all balancing jobs: ${jobs.join(', ')}`);
  }
  for (const failure of failures) env.log('warning', failure);
  if (failures.length > 0) return undefined;
  return jobs.length === 0
    ? 'The last run found no move that gains enough'
    : `The last run began ${formatCount(jobs.length, 'move')}. See: gnt-ha report --log`;
}
