// The task that cleans up what a failure has left behind in Pacemaker.

import type { Env } from '../env/env.ts';
import { retestBannedFenceDevices } from '../fencing/device-bans.ts';
import { restartRecoveredFenceDevices } from '../fencing/restart.ts';
import {
  type MonitorOperationHistory,
  queryMonitorOperationHistory,
  wasAnyRecurringMonitorRestarted,
} from '../pacemaker/cancelled-monitors.ts';
import {
  isGanetiManagedByPacemaker,
  queryResourcePlacement,
  type ResourcePlacement,
} from '../pacemaker/cib.ts';
import { readCibFingerprint } from '../pacemaker/membership.ts';
import { clearFailedResources } from '../permissions/pacemaker.ts';
import type { LastRunTiming, PeriodicTask } from '../state/task.ts';

/**
 * The time between runs of this task. `afterChange` applies after a change of the CIB, because Pacemaker's
 * maintenance mode may have begun or ended.
 */
const INTERVAL_MS = { normal: 60_000, afterChange: 10_000 } as const;

const TIMEOUT_MS = 5_000;

/**
 * How often to run `crm_resource --cleanup` on a resource whose stop has failed. It equals the
 * `failure-timeout`.
 *
 * Cleanups must be rare. If the agent still hangs, each one keeps Pacemaker busy for minutes.
 */
const UNBLOCK_INTERVAL_MS = 600_000;

/**
 * Makes Pacemaker retry what it has given up:
 * - stopped fence devices;
 * - resources that are blocked by a failed stop;
 * - recurring monitors that maintenance mode has cancelled.
 */
export class PacemakerCleanupTask implements PeriodicTask {
  readonly name = 'pacemaker-cleanup';
  readonly waitsFirst = true;
  readonly #env: Env;
  /** The fingerprint of the CIB at this task's last run, used to detect changes. */
  #cib: string | undefined;
  /**
   * Whether our resources still need a cleanup after being unmanaged. Maintenance mode cancels their
   * recurring monitors, and the cleanup restarts them.
   */
  #wasUnmanaged = false;
  /**
   * The list of cancelled monitors that caused the last `crm_resource --cleanup`. The same list causes no
   * second cleanup, because each cleanup also resets the fail counts.
   */
  #cleanedFor = '';
  /**
   * The last known transition keys of each recurring monitor, used to detect that Pacemaker has restarted it.
   */
  #running: MonitorOperationHistory['running'] = new Map();
  #unblockedMs = Number.NEGATIVE_INFINITY;

  constructor(env: Env) {
    this.#env = env;
    this.#cib = readCibFingerprint(env);
  }

  isDue({ sinceStartMs }: LastRunTiming): boolean {
    const hasCibChanged = readCibFingerprint(this.#env) !== this.#cib;
    return sinceStartMs >= (hasCibChanged ? INTERVAL_MS.afterChange : INTERVAL_MS.normal);
  }

  async run(): Promise<boolean> {
    const env = this.#env;
    this.#cib = readCibFingerprint(env);
    const placement = isGanetiManagedByPacemaker(env)
      ? await queryResourcePlacement(env, TIMEOUT_MS)
      : undefined;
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

    const restartedDevices = await restartRecoveredFenceDevices(env, placement);
    for (const id of restartedDevices) {
      env.log('info', `the fence device ${id} answers again, so Pacemaker was told to start it`);
    }
    await retestBannedFenceDevices(env, placement.brokenDevices);
    return true;
  }

  /**
   * Clears the failed stops of the node agent, which Pacemaker never forgets with `on-fail=block`.
   * `on-fail=ignore` is no alternative, because it would restart a broken agent endlessly.
   */
  async #unblock(blocked: ResourcePlacement['instances']): Promise<void> {
    const env = this.#env;
    if (env.clock.monotonic() - this.#unblockedMs < UNBLOCK_INTERVAL_MS) return;

    const done = await Promise.all(blocked.map(({ id, nodes }) => clearFailedResources(env, [id], nodes[0])));
    if (!done.includes(true)) return;

    this.#unblockedMs = env.clock.monotonic();
    env.log('info', 'Pacemaker was told to try ganeti-node again where its stop has failed');
  }

  /**
   * Restarts cancelled recurring monitors by running `crm_resource --cleanup` on our resources.
   *
   * After maintenance mode, the cleanup runs even if no monitor looks cancelled. Pacemaker's operation
   * history does not reveal them all.
   */
  async #restartMonitors({ instances, bans }: ResourcePlacement): Promise<void> {
    const env = this.#env;
    const resources = new Set(instances.map(({ id }) => id));

    // Wait while a fail count keeps one of our resources off a node; the `failure-timeout` will clear it. A
    // cleanup would clear it too, but would race with the start that Pacemaker then schedules.
    const hasFailedResource = bans.some(({ kind, resource }) => kind === 'failed' && resources.has(resource));
    if (hasFailedResource) return;

    const history = await queryMonitorOperationHistory(env, TIMEOUT_MS);
    if (history === undefined) return;

    // Detect a maintenance mode that began and ended between two runs of this task. Its only trace is that
    // Pacemaker has restarted some of the recurring monitors.
    if (history.isDoubtful && wasAnyRecurringMonitorRestarted(this.#running, history)) {
      this.#wasUnmanaged = true;
    }
    this.#running = new Map([...this.#running, ...history.running]);

    const lostMonitors = history.lost.join(', ');
    const hasNewLoss = lostMonitors !== '' && lostMonitors !== this.#cleanedFor;
    if (this.#wasUnmanaged || hasNewLoss) {
      const isCleared = await clearFailedResources(env, [...resources]);
      if (!isCleared) return;
      env.log('info', 'Pacemaker was told to start the monitors that its maintenance mode may have stopped');
    }

    this.#wasUnmanaged = false;
    this.#cleanedFor = lostMonitors;
  }
}
