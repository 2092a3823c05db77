// Marks a node offline as soon as a fencing has succeeded whose notification one of our own records has cost.

import { observeForAgent } from '../cluster/observe.ts';
import { nodesWithState } from '../cluster/rules/snapshot.ts';
import type { Env } from '../env/env.ts';
import { readText } from '../env/process.ts';
import { resolveName } from '../ganeti/names.ts';
import { readSsconf } from '../ganeti/ssconf.ts';
import { runMasterPass } from '../nodes/pass.ts';
import { readSimulations } from '../ocf/simulation.ts';
import { CIB_FILE } from '../pacemaker/cib.ts';
import { DEVICE_MS, readStoredHolds } from '../pacemaker/holds.ts';
import { cibIdentity } from '../pacemaker/membership.ts';
import { isNodeStarted } from '../state/run-state.ts';
import type { LastRun, Task } from '../state/task.ts';

const INTERVAL_MS = 1_000;

const DRBD_RECORD = /<nvpair [^>]*"ganeti-ha-drbd-[^>]*>/g;

/**
 * The record of a hold changes Pacemaker's configuration. Pacemaker then drops the rest of its plan, and with it the
 * notification of the agents. So the daemon runs their pass while the fence device works.
 * Scenario: `a-node-that-still-answers-gets-a-limited-time-to-return`.
 *
 * The record of a DRBD primary that has lost its peer does the same, and DRBD's timeout often ends during the fencing.
 * Scenario: `a-record-during-a-fencing-delays-no-failover`.
 */
export class HoldTask implements Task {
  readonly name = 'pass-after-fencing';
  readonly #env: Env;
  #cib: string | undefined;
  #holds: ReturnType<typeof readStoredHolds> = new Map();
  #drbdRecords: string | undefined;
  /** Until then a fencing may end whose notification was lost to a record about DRBD. Monotonic clock. */
  #watchedUntilMs = 0;

  constructor(env: Env) {
    this.#env = env;
  }

  isDue({ sinceEndMs }: LastRun): boolean {
    const env = this.#env;
    this.#followCib();
    if (sinceEndMs < INTERVAL_MS) return false;
    const isAwaited = [...this.#holds].some(
      ([node, hold]) =>
        hold?.state === 'over' &&
        Math.abs(env.clock.now() - hold.writtenMs) <= DEVICE_MS &&
        !isOffline(env, node),
    );
    return (env.clock.monotonic() < this.#watchedUntilMs || isAwaited) && isNodeStarted(env);
  }

  async run(): Promise<boolean> {
    const env = this.#env;
    const { ssconf } = readSsconf(env.files);
    if (ssconf === undefined) return false;
    const context = { env, simulations: readSimulations(env, 'ganeti-node') };
    const { view } = await runMasterPass(context, {
      ssconf,
      source: 'ocf:ganeti:ganeti-node',
      trigger: 'maintd',
      lockWaitMs: 0,
      observe: () => observeForAgent(context, ssconf),
    });
    if (view !== undefined && nodesWithState(view, 'lost').size === 0) this.#watchedUntilMs = 0;
    return view !== undefined;
  }

  #followCib(): void {
    const env = this.#env;
    const cib = cibIdentity(env);
    if (cib === this.#cib) return;
    [this.#cib, this.#holds] = [cib, readStoredHolds(env)];
    const records = (readText(env, CIB_FILE).match(DRBD_RECORD) ?? []).join();
    if (records !== (this.#drbdRecords ?? records)) this.#watchedUntilMs = env.clock.monotonic() + DEVICE_MS;
    this.#drbdRecords = records;
  }
}

function isOffline({ files }: Env, node: string): boolean {
  const { ssconf } = readSsconf(files);
  return ssconf !== undefined && resolveName(node, ssconf.offlineNodes) !== undefined;
}
