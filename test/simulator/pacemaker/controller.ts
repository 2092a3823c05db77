// The controller on the DC, which decides when a new transition begins.

import { STONITH_MAX_ATTEMPTS_SETTING } from '../../../src/pacemaker/fencing-delays.ts';
import { update } from '../world/world.ts';
import { updateMonitors } from './executor.ts';
import {
  type Cluster,
  getResourceRecord,
  hasLivingDc,
  listRunningMembers,
  markChanged,
  type Partition,
  RESOURCES,
  type ResourceId,
  type ResourceRecord,
} from './model.ts';
import { computePlan, FAILURE_TIMEOUT_MS, isPlanEmpty } from './scheduler.ts';
import { LOSS_CHECK_MS, Transition, type TransitionWatcher } from './transition.ts';

/** Time from a change to the first action of the new transition. */
const SCHEDULE_MS = 100;

/** Pause after a failed fencing (measured: one attempt every 2.2 s with a device that takes 1 s). */
const RETRY_MS = 1_200;

/** The default of stonith-max-attempts: the number of failures after which Pacemaker stops retrying. */
const MAX_FENCING_ATTEMPTS = 10;

/** Default of cluster-recheck-interval. */
const RECHECK_MS = 900_000;

/**
 * Simulates the controller on the DC: it computes a plan, executes it, and starts again.
 * `daemons`: what the controller can do to Pacemaker on a host.
 */
export class Controller {
  readonly #cluster: Cluster;
  readonly #daemons: Omit<TransitionWatcher, 'changed'>;

  constructor(cluster: Cluster, daemons: Omit<TransitionWatcher, 'changed'>) {
    this.#cluster = cluster;
    this.#daemons = daemons;
  }

  /** Schedules a new transition. Must be called after each change of a partition. */
  readonly changed = (partition: Partition): void => {
    if (partition.hasEnded) return;
    markChanged(partition);
    partition.isPlanStale = true;
    if (!partition.isPlanning) this.#scheduleTransition(partition, SCHEDULE_MS);
  };

  #scheduleTransition(partition: Partition, ms: number): void {
    partition.timer?.cancel();

    // With a dead BMC, the retries of the fencing never end. Other retries stay exact, because they time a delay.
    const { world, faults } = this.#cluster;
    const isBmcDead = (name: string): boolean => faults.fence?.(name, 0)?.ok === false;
    const isEndlessRetry = ms === RETRY_MS && [...partition.attempts.keys()].some(isBmcDead);
    const timers = isEndlessRetry ? world.polling : world.clock;
    partition.timer = timers.after(ms, () => {
      if (partition.isPlanning || partition.hasEnded) return;

      partition.isPlanning = true;
      void this.#runTransition(partition).then((nextMs) => {
        partition.isPlanning = false;
        if (nextMs !== undefined && !partition.hasEnded) this.#scheduleTransition(partition, nextMs);
      });
    });
  }

  /** Runs one transition. Returns the milliseconds until the next one, or undefined to wait for a change. */
  async #runTransition(partition: Partition): Promise<number | undefined> {
    const changed = this.changed;
    if (!hasLivingDc(partition) || isJoining(partition)) return undefined;
    await this.#waitForRunningActions(partition);
    if (partition.hasEnded || !hasLivingDc(partition) || isJoining(partition)) return undefined;

    partition.isPlanStale = false;
    this.#forgetOldFailures(partition);
    const attempts = new Map(partition.attempts);
    const plan = computePlan(partition, this.#cluster.configuration);
    partition.devices = plan.devices;
    if (isPlanEmpty(plan)) {
      this.#startMonitoring(partition);
      return undefined;
    }

    await new Transition(this.#cluster, partition, plan, { changed, ...this.#daemons }).execute();
    if (partition.hasEnded) return undefined;
    this.#startMonitoring(partition);

    const failed = [...partition.attempts].filter(([name, count]) => count > (attempts.get(name) ?? 0));
    if (failed.length === 0) return SCHEDULE_MS;
    const maxAttempts = this.#cluster.configuration.fencingWaits
      ? STONITH_MAX_ATTEMPTS_SETTING.value
      : MAX_FENCING_ATTEMPTS;
    const givenUp = failed.filter(([, count]) => count >= maxAttempts);
    for (const [name, count] of givenUp) {
      this.#cluster.world.log(partition.dc?.host, `fencing: ${name} given up after ${count} attempts`);
    }

    if (givenUp.length < failed.length || partition.isPlanStale) return RETRY_MS;
    // The next change starts a new attempt, or the periodic recheck if nothing changes.
    this.#scheduleRecheck(partition, RECHECK_MS);
    return undefined;
  }

  /** Waits until the actions of earlier transitions have ended. */
  async #waitForRunningActions(partition: Partition): Promise<void> {
    for (;;) {
      const calls = listRunningMembers(partition, this.#cluster.members).flatMap((member) => [
        ...member.calls,
      ]);
      const waits = [...calls, ...partition.pendingFencings.values()];
      if (waits.length === 0 || partition.hasEnded) return;

      // Actions on a node that has left meanwhile are not waited for.
      const left = new Promise<void>((resolve) => this.#cluster.world.clock.after(LOSS_CHECK_MS, resolve));
      await Promise.race([Promise.all(waits), left]);
    }
  }

  #startMonitoring(partition: Partition): void {
    for (const member of listRunningMembers(partition, this.#cluster.members)) {
      updateMonitors(this.#cluster, member, this.changed);
    }
    this.#scheduleRecheck(partition);
  }

  #forgetOldFailures(partition: Partition): void {
    const nowMs = this.#cluster.world.clock.now();
    for (const recorded of listFailed(partition)) {
      if (nowMs - recorded.lastFailureMs >= FAILURE_TIMEOUT_MS) {
        update(recorded, { failCount: 0, banned: false, fatal: false });
      }
    }
  }

  /** Computes a new transition when the next failure expires (failure-timeout). */
  #scheduleRecheck(partition: Partition, withinMs?: number): void {
    const { world } = this.#cluster;
    partition.recheck?.cancel();

    const nowMs = world.clock.now();
    const dueTimesMs = listFailed(partition).map(({ lastFailureMs }) => lastFailureMs + FAILURE_TIMEOUT_MS);
    if (withinMs !== undefined) dueTimesMs.push(nowMs + withinMs);
    if (dueTimesMs.length === 0) return;

    partition.recheck = world.clock.after(Math.min(...dueTimesMs) - nowMs, () => this.changed(partition));
  }
}

/** Returns the records with a fail count. Both resources have a `failure-timeout`. */
function listFailed({ nodes }: Partition): readonly ResourceRecord[] {
  return [...nodes.values()]
    .flatMap(({ history }) => RESOURCES.map((resource) => getResourceRecord(history, resource)))
    .filter(({ failCount }) => failCount > 0);
}

/**
 * Simulates `crm_resource --cleanup`: forgets failures, and probes failed resources again. With `isRefresh` it simulates
 * `--refresh`, which probes all resources again.
 */
export function resetFailures(
  partition: Partition,
  selected: ResourceId | undefined,
  isRefresh: boolean,
  onlyNode?: string,
): void {
  const nodes = [...partition.nodes.values()].filter(
    ({ member }) => member.name === (onlyNode ?? member.name),
  );
  for (const { history } of nodes) {
    for (const resource of selected === undefined ? RESOURCES : [selected]) {
      const recorded = getResourceRecord(history, resource);
      const { failed, failCount, banned, fatal, stopFailed } = recorded;
      const hasFailure = failed || failCount !== 0 || banned || fatal || stopFailed;
      if (!isRefresh && !hasFailure) continue;

      const noFailures = {
        probed: false,
        failCount: 0,
        banned: false,
        fatal: false,
        failed: false,
        stopFailed: false,
      };
      update(recorded, noFailures);
    }
  }
  partition.attempts.clear();
}

/** Whether a node is joining. The DC computes no transition until the end of the join triggers one. */
function isJoining({ nodes }: Partition): boolean {
  return [...nodes.values()].some(({ join, crmd }) => join === 'pending' && crmd);
}
