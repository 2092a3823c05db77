// The task that cleans up what a failure has left behind in Pacemaker: stopped fence devices, blocked agents, lost monitors.

import type { Env } from '../env/env.ts';
import { retryDistrustedDevices } from '../fencing/distrust.ts';
import { restartAnsweringDevices } from '../fencing/restart.ts';
import { isInPacemaker, queryPlacement, type ResourcePlacement } from '../pacemaker/cib.ts';
import { hasRestartedMonitor, type MonitorHistory, queryMonitorHistory } from '../pacemaker/lost-monitors.ts';
import { cibIdentity } from '../pacemaker/membership.ts';
import { clearResources } from '../permissions/pacemaker.ts';
import type { LastRun, Task } from '../state/task.ts';

/** A change of Pacemaker's configuration may be the start or the end of its maintenance mode. */
const INTERVAL_MS = { normal: 60_000, afterChange: 10_000 } as const;

const TIMEOUT_MS = 5_000;

/** Like the `failure-timeout`. An agent that still hangs keeps Pacemaker busy for minutes after each cleanup. */
const UNBLOCK_INTERVAL_MS = 600_000;

export class CleanupTask implements Task {
  readonly name = 'pacemaker-cleanup';
  readonly waitsFirst = true;
  readonly #env: Env;
  /** Pacemaker's configuration at the last look. */
  #cib: string | undefined;
  /** Pacemaker has cancelled monitors of our agents, and no cleanup has followed yet. */
  #wasUnmanaged = false;
  /** The last cleanup was for these lost monitors. It also resets fail counts, so it is not repeated if it did not help. */
  #cleanedFor = '';
  /** The last known record of each monitor. */
  #running: MonitorHistory['running'] = new Map();
  #unblockedMs = Number.NEGATIVE_INFINITY;

  constructor(env: Env) {
    this.#env = env;
    this.#cib = cibIdentity(env);
  }

  isDue({ sinceStartMs }: LastRun): boolean {
    return sinceStartMs >= INTERVAL_MS[cibIdentity(this.#env) === this.#cib ? 'normal' : 'afterChange'];
  }

  async run(): Promise<boolean> {
    const env = this.#env;
    this.#cib = cibIdentity(env);
    const placement = isInPacemaker(env) ? await queryPlacement(env, TIMEOUT_MS) : undefined;
    if (placement === undefined) return false;
    const blocked = placement.instances.filter(
      (instance) => instance.type === 'ganeti-node' && instance.blocked,
    );
    if (blocked.length > 0) {
      await this.#unblock(blocked);
    } else if (placement.instances.some(({ unmanaged }) => unmanaged)) {
      this.#wasUnmanaged = true;
    } else {
      await this.#restartMonitors(placement);
    }
    for (const id of await restartAnsweringDevices(env, placement)) {
      env.log('info', `the fence device ${id} answers again, so Pacemaker was told to start it`);
    }
    await retryDistrustedDevices(env);
    return true;
  }

  /** With `on-fail=block` Pacemaker never forgets a failed stop. `ignore` would restart a broken agent without end. */
  async #unblock(blocked: ResourcePlacement['instances']): Promise<void> {
    const env = this.#env;
    if (env.clock.monotonic() - this.#unblockedMs < UNBLOCK_INTERVAL_MS) return;
    const done = await Promise.all(blocked.map(({ id, nodes }) => clearResources(env, [id], nodes[0])));
    if (!done.includes(true)) return;
    this.#unblockedMs = env.clock.monotonic();
    env.log('info', 'Pacemaker was told to try ganeti-node again where its stop has failed');
  }

  /** Pacemaker's records do not show each lost monitor. So the end of a maintenance mode is reason enough. */
  async #restartMonitors({ instances, bans }: ResourcePlacement): Promise<void> {
    const env = this.#env;
    // The cleanup would lift this ban, and so meet the start that follows. The ban ends by its `failure-timeout`.
    if (bans.some(({ kind, resource }) => kind === 'failed' && instances.some(({ id }) => id === resource))) {
      return;
    }
    const history = await queryMonitorHistory(env, TIMEOUT_MS);
    if (history === undefined) return;
    // A maintenance mode may begin and end between two looks. Then only the other monitors show it.
    if (history.isDoubtful && hasRestartedMonitor(this.#running, history)) this.#wasUnmanaged = true;
    this.#running = new Map([...this.#running, ...history.running]);
    const lost = history.lost.join(', ');
    if (this.#wasUnmanaged || (lost !== '' && lost !== this.#cleanedFor)) {
      if (!(await clearResources(env, [...new Set(instances.map(({ id }) => id))]))) return;
      env.log('info', 'Pacemaker was told to start the monitors that its maintenance mode may have stopped');
    }
    [this.#wasUnmanaged, this.#cleanedFor] = [false, lost];
  }
}
