// The task that marks a fenced node offline when Pacemaker's notification about the fencing gets lost.

import { observeClusterForAgent } from '../cluster/observe.ts';
import { findNodesWithState } from '../cluster/rules/snapshot.ts';
import type { Env } from '../env/env.ts';
import { readFileOrEmpty } from '../env/process.ts';
import { resolveName } from '../ganeti/names.ts';
import { readSsconf } from '../ganeti/ssconf.ts';
import { runNodePassOnMaster } from '../nodes/pass.ts';
import { readSimulatedFaults } from '../ocf/simulation.ts';
import { CIB_FILE } from '../pacemaker/cib.ts';
import { DEFAULT_STONITH_TIMEOUT_MS, readFencingDelayRecords } from '../pacemaker/fencing-delays.ts';
import { readCibFingerprint } from '../pacemaker/membership.ts';
import { isNodeResourceStarted } from '../state/run-state.ts';
import type { LastRunTiming, PeriodicTask } from '../state/task.ts';

const INTERVAL_MS = 1_000;

const DRBD_RECORD = /<nvpair [^>]*"ganeti-ha-drbd-[^>]*>/g;

/**
 * Checks every second for a fenced node to mark offline, while Pacemaker's clone notification about the
 * fencing may get lost.
 *
 * A CIB change during a fencing makes Pacemaker abort the rest of its transition, including the notification.
 * ganeti-ha makes such a change when it records that it has delayed the fencing.
 * Scenario: `a-node-that-still-answers-gets-a-limited-time-to-return`.
 *
 * ganeti-ha also changes the CIB to record that a DRBD primary is ahead of its lost peer, and DRBD often
 * notices that loss during the fencing.
 * Scenario: `a-record-during-a-fencing-delays-no-failover`.
 */
export class MarkFencedNodeOfflineTask implements PeriodicTask {
  readonly name = 'pass-after-fencing';
  readonly #env: Env;
  #cib: string | undefined;
  #holds: ReturnType<typeof readFencingDelayRecords> = new Map();
  #drbdRecords: string | undefined;
  /**
   * The monotonic time until which this task polls for a finished fencing. It is set when DRBD state is
   * recorded in the CIB, because that change can make Pacemaker drop its notification about the fencing.
   */
  #watchedUntilMs = 0;

  constructor(env: Env) {
    this.#env = env;
  }

  isDue({ sinceEndMs }: LastRunTiming): boolean {
    const env = this.#env;
    this.#followCib();
    if (sinceEndMs < INTERVAL_MS) return false;

    const isFencingAfterHold = [...this.#holds].some(
      ([node, hold]) =>
        hold?.state === 'over' &&
        Math.abs(env.clock.now() - hold.writtenMs) <= DEFAULT_STONITH_TIMEOUT_MS &&
        !isOffline(env, node),
    );
    const hasRecentDrbdRecord = env.clock.monotonic() < this.#watchedUntilMs;
    return (hasRecentDrbdRecord || isFencingAfterHold) && isNodeResourceStarted(env);
  }

  async run(): Promise<boolean> {
    const env = this.#env;
    const ssconf = readSsconf(env.files).value;
    if (ssconf === undefined) return false;

    const context = { env, simulations: readSimulatedFaults(env, 'ganeti-node') };
    const { cluster } = await runNodePassOnMaster(context, {
      ssconf,
      source: 'ocf:ganeti:ganeti-node',
      trigger: 'maintd',
      lockWaitMs: 0,
      observe: () => observeClusterForAgent(context, ssconf),
    });
    if (cluster === undefined) return false;

    // Stop polling if no node is lost, because there is then no fencing to wait for.
    if (findNodesWithState(cluster, 'lost').size === 0) this.#watchedUntilMs = 0;
    return true;
  }

  /** Rereads the fencing delays, and the records of which DRBD copies are ahead, if the CIB has changed. */
  #followCib(): void {
    const env = this.#env;
    const cib = readCibFingerprint(env);
    if (cib === this.#cib) return;

    this.#holds = readFencingDelayRecords(env);
    this.#cib = cib;

    const records = (readFileOrEmpty(env, CIB_FILE).match(DRBD_RECORD) ?? []).join();
    const hasChangedRecords = this.#drbdRecords !== undefined && records !== this.#drbdRecords;
    if (hasChangedRecords) this.#watchedUntilMs = env.clock.monotonic() + DEFAULT_STONITH_TIMEOUT_MS;
    this.#drbdRecords = records;
  }
}

function isOffline({ files }: Env, node: string): boolean {
  const ssconf = readSsconf(files).value;
  return ssconf !== undefined && resolveName(node, ssconf.offlineNodes) !== undefined;
}
