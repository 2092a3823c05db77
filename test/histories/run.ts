// A simulated cluster under the campaign's watchers. It records its commands, so that it can be saved as a scenario.

import { formatViolation } from '../campaign/violation.ts';
import { rulesOf, type Watch, watch } from '../campaign/watch.ts';
import { describeOutcome } from '../scenarios/run.ts';
import { parseCluster, type ScenarioCommand, type SimCluster } from '../simulator/scenario/cluster.ts';
import {
  describeFinalState,
  formatLog,
  logEventLogs,
  runCommand,
  startCluster,
} from '../simulator/scenario/scenario.ts';
import { findInternalError, type SimHost } from '../simulator/world/world.ts';
import type { HistoryCluster } from './clusters.ts';
import { COMPARE_MS, Comparison } from './comparison.ts';
import { repeatCommand, startGanetiAlone } from './ganeti-alone.ts';

/** Longer than `gnt-ha` waits for any one thing. */
const COMMAND_LIMIT_MS = 31 * 60_000;

/** The end of each wait is simulated exactly, so that the next command meets agents with fresh observations. */
const EXACT_END_MS = 25_000;

export class Run {
  readonly cluster: HistoryCluster;
  readonly sim: SimCluster;
  /** The hosts that were told to shut down, and are still on. */
  readonly stopping = new Set<string>();
  /** The hosts on which Corosync does not start. */
  readonly withoutCorosync = new Set<string>();
  /** The hosts that have shut down on request, and have not booted since. */
  readonly shutDown = new Set<string>();
  /** The hosts for which the administrator has run `gnt-ha fence`. */
  readonly fencedByHand = new Set<string>();
  /** When each host has last booted. */
  readonly bootedMs = new Map<string, number>();
  readonly beganMs: number;
  /** Undefined in a cluster that only observes, and once the administrator has begun to follow the advice. */
  comparison: Comparison | undefined;
  readonly #isExact: boolean;
  readonly #watch: Watch;
  readonly #commands: ScenarioCommand[] = [];
  readonly #failures = new Set<string>();

  /** Starts a healthy cluster. With `isExact`, no idle time is skipped. */
  static async start(cluster: HistoryCluster, isExact: boolean): Promise<Run> {
    const parsed = parseCluster(cluster.json, cluster.name);
    const sim = await startCluster(parsed);
    logEventLogs(sim.world);

    const run = new Run(cluster, sim, watch(sim, rulesOf(parsed)), isExact);
    if (cluster.isArmed) run.comparison = new Comparison(await startGanetiAlone(parsed, run.nowMs));

    run.type('cron 1m');
    await run.wait(30_000);
    return run;
  }

  private constructor(cluster: HistoryCluster, sim: SimCluster, watching: Watch, isExact: boolean) {
    this.cluster = cluster;
    this.sim = sim;
    this.#watch = watching;
    this.#isExact = isExact;
    this.beganMs = sim.world.clock.now();
    sim.world.hooks.push({
      poweredOff: ({ name }) => {
        if (this.stopping.has(name)) this.shutDown.add(name);
        this.stopping.delete(name);
      },
      booted: ({ name }) => {
        this.shutDown.delete(name);
        this.bootedMs.set(name, this.nowMs);
      },
    });
  }

  get nowMs(): number {
    return this.sim.world.clock.now();
  }

  /** Carries out one command of a scenario. */
  type(text: string): void {
    const [verb = '', ...words] = text.split(' ');
    const command = { atMs: this.nowMs - this.beganMs, verb, words, text, line: this.#commands.length + 1 };

    this.#commands.push(command);
    runCommand(this.sim, command, this.cluster.name);
    if (this.comparison !== undefined) repeatCommand(this.comparison.alone, command);
  }

  /** Returns the times at which the cluster has switched this host on or off. */
  listSwitchingsMs(action: 'on' | 'off', { name }: SimHost): readonly number[] {
    const done = `fencing: ${action} ${name} done`;
    return this.sim.world.lines.filter(({ text }) => text.startsWith(done)).map(({ ms }) => ms);
  }

  /** Whether one of these commands was given. */
  hasTyped(verbs: readonly string[]): boolean {
    return this.#commands.some(({ verb }) => verbs.includes(verb));
  }

  /** Advances the cluster to this time, and with it the cluster that runs Ganeti alone. */
  async runUntil(ms: number): Promise<void> {
    do {
      await this.sim.world.runUntil(this.comparison ? Math.min(ms, this.nowMs + COMPARE_MS) : ms);
      await this.comparison?.catchUp(this);
    } while (this.nowMs < ms);
  }

  /** Runs `gnt-ha` until it exits or its host goes off, and returns its output. */
  async gntHa(host: string, args: string): Promise<string> {
    const { world } = this.sim;
    const firstLine = world.lines.length;
    const limitMs = this.nowMs + COMMAND_LIMIT_MS;
    const readOutput = (): string =>
      world.lines
        .slice(firstLine)
        .filter((line) => line.host === host && line.text.startsWith('gnt-ha: '))
        .map(({ text }) => text.slice('gnt-ha: '.length))
        .join('\n');

    this.type(`gnt-ha ${host} ${args}`);
    while (world.host(host)?.on && !/^exit \d+$/m.test(readOutput())) {
      if (this.nowMs > limitMs) {
        this.fail(`gnt-ha ${args} does not end`);
        break;
      }
      await this.runUntil(this.nowMs + 500);
    }
    return readOutput();
  }

  /** Announces that no command follows within this time. */
  expectNoCommand(ms: number): void {
    if (!this.#isExact && ms > 120_000) this.type(`skip-idle-time ${(ms - EXACT_END_MS) / 1_000}s`);
  }

  async wait(ms: number): Promise<void> {
    this.expectNoCommand(ms);
    await this.runUntil(this.nowMs + ms);
  }

  fail(text: string): void {
    this.#failures.add(text);
  }

  /** Returns all that has gone wrong so far. Some invariants can only be judged when the cluster `isSettled`. */
  listFailures(isSettled: boolean): readonly string[] {
    const violations = isSettled ? this.#watch.conclude() : this.#watch.violations;
    const crash = findInternalError(this.sim.world.lines.map(({ text }) => text).join('\n'));

    const failures = violations.map(({ invariant, text }) => formatViolation(invariant, text));
    if (crash !== undefined) failures.unshift(formatViolation(0, crash));
    return [...new Set([...failures, ...this.#failures])];
  }

  /** Returns a scenario file with the complete log. It expects the present outcome, without damage or violations. */
  toScenario(description: string): string {
    return [
      description,
      '--- cluster',
      this.cluster.json,
      '--- commands',
      ...this.#commands.map(({ atMs, text }) => `${atMs / 1_000}s ${text}`),
      `${(this.nowMs - this.beganMs) / 1_000}s end`,
      '--- expected',
      ...describeOutcome(this.sim, []).filter((fact) => !/^(lost writes|two writers):/.test(fact)),
      '--- log',
      formatLog(this.sim.world.lines, this.beganMs) + describeFinalState(this.sim),
    ].join('\n');
  }
}
