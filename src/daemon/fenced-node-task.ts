// The task that marks a fenced node offline when the node agent is not told about the fencing.

import { observeClusterForAgent } from '../cluster/observe.ts';
import { type ClusterSnapshot, findNodesWithState } from '../cluster/rules/snapshot.ts';
import { readListFingerprint } from '../drbd/store.ts';
import type { Env } from '../env/env.ts';
import { resolveName } from '../ganeti/names.ts';
import { readSsconf } from '../ganeti/ssconf.ts';
import { probeAndFenceMissingNodes } from '../nodes/missing.ts';
import { runNodePassOnMaster } from '../nodes/pass.ts';
import { switchOnFencedNodes } from '../nodes/power-on.ts';
import { readSimulatedFaults } from '../ocf/simulation.ts';
import { queryResourcePlacement } from '../pacemaker/cib.ts';
import {
  DEFAULT_STONITH_TIMEOUT_MS,
  isHeldForBoot,
  readFencingDelayRecords,
} from '../pacemaker/fencing-delays.ts';
import { readCibFingerprint } from '../pacemaker/membership.ts';
import { isNodeResourceStarted } from '../state/run-state.ts';
import type { LastRunTiming, PeriodicTask } from '../state/task.ts';

const INTERVAL_MS = 1_000;

/** The interval while the cluster waits for a node to boot, which can take ten minutes. */
const BOOT_WAIT_INTERVAL_MS = 10_000;

const PLACEMENT_TIMEOUT_MS = 5_000;

/**
 * Marks a fenced node offline if Pacemaker's clone notification about the fencing is lost.
 *
 * A CIB change during a fencing aborts Pacemaker's transition, including the notification. This task
 * therefore polls every second after ganeti-ha has written one of these to the CIB:
 * - The record of a delayed fencing.
 *   Scenario: `a-node-that-still-answers-gets-a-limited-time-to-return`.
 * - An `ahead` entry, which says that a DRBD primary has newer data than its lost peer.
 *   Scenario: `a-record-during-a-fencing-delays-no-failover`.
 *
 * The task also stands in for the node agent while the cluster waits for a node to boot, because Pacemaker
 * starts no agent then.
 * Scenario: `a-node-that-dies-while-another-boots-is-failed-over-at-once`.
 */
export class MarkFencedNodeOfflineTask implements PeriodicTask {
  readonly name = 'pass-after-fencing';
  readonly #env: Env;
  #cib: string | undefined;
  #holds: ReturnType<typeof readFencingDelayRecords> = new Map();
  #drbdRecords: string | undefined;
  /**
   * The monotonic time until which this task polls for a finished fencing.
   *
   * It is set when the list of DRBD copies changes in the CIB. Such a change can make Pacemaker drop its
   * notification about the fencing.
   */
  #watchedUntilMs = 0;

  constructor(env: Env) {
    this.#env = env;
  }

  isDue({ sinceEndMs }: LastRunTiming): boolean {
    const env = this.#env;
    this.#followCib();
    if (sinceEndMs < INTERVAL_MS) return false;

    if (!isNodeResourceStarted(env)) {
      const isNodeBooting = [...this.#holds.values()].some((hold) => isHeldForBoot(hold, env.clock.now()));
      return isNodeBooting && sinceEndMs >= BOOT_WAIT_INTERVAL_MS;
    }

    const isFencingAfterHold = [...this.#holds].some(
      ([node, hold]) =>
        hold?.state === 'over' &&
        Math.abs(env.clock.now() - hold.writtenMs) <= DEFAULT_STONITH_TIMEOUT_MS &&
        !isOffline(env, node),
    );
    const hasRecentDrbdRecord = env.clock.monotonic() < this.#watchedUntilMs;
    return hasRecentDrbdRecord || isFencingAfterHold;
  }

  async run(): Promise<boolean> {
    const env = this.#env;
    const ssconf = readSsconf(env.files).value;
    if (ssconf === undefined) return false;

    const isPassWanted = isNodeResourceStarted(env) || (await isNodeAgentEnabled(env));
    if (!isPassWanted) return true;

    const context = { env, simulations: readSimulatedFaults(env, 'ganeti-node') };
    const observe = (): Promise<ClusterSnapshot> => observeClusterForAgent(context, ssconf);
    const { cluster } = await runNodePassOnMaster(context, {
      ssconf,
      source: 'ocf:ganeti:ganeti-node',
      trigger: 'maintd',
      lockWaitMs: 0,
      observe,
    });
    if (cluster === undefined) return false;

    // These steps of the agent's monitor renew a fencing that this host has missed, and prepare readmissions.
    // Scenario: `a-node-that-dies-before-the-master-works-does-not-wait-for-a-booting-one`.
    if (!isNodeResourceStarted(env)) {
      const request = { env, ssconf, me: ssconf.masterNode, trigger: 'maintd', observe };
      await probeAndFenceMissingNodes(request, cluster);
      await switchOnFencedNodes(request, cluster);
    }

    // Stop polling if no node is lost, because there is then no fencing to wait for.
    if (findNodesWithState(cluster, 'lost').size === 0) this.#watchedUntilMs = 0;
    return true;
  }

  /** Rereads the fencing delays and the list of DRBD copies, if the CIB has changed. */
  #followCib(): void {
    const env = this.#env;
    const cib = readCibFingerprint(env);
    if (cib === this.#cib) return;

    this.#holds = readFencingDelayRecords(env);
    this.#cib = cib;

    const records = readListFingerprint(env);
    const hasChangedRecords = this.#drbdRecords !== undefined && records !== this.#drbdRecords;
    if (hasChangedRecords) this.#watchedUntilMs = env.clock.monotonic() + DEFAULT_STONITH_TIMEOUT_MS;
    this.#drbdRecords = records;
  }
}

/** Whether Pacemaker answers, and no administrator has disabled `ganeti-node`. */
async function isNodeAgentEnabled(env: Env): Promise<boolean> {
  const placement = await queryResourcePlacement(env, PLACEMENT_TIMEOUT_MS);
  if (placement === undefined) return false;

  return !placement.instances.some(({ type, disabled }) => type === 'ganeti-node' && disabled);
}

function isOffline({ files }: Env, node: string): boolean {
  const ssconf = readSsconf(files).value;
  return ssconf !== undefined && resolveName(node, ssconf.offlineNodes) !== undefined;
}
