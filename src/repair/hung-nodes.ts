// Keeps a noded that hangs from slowing down a recovery on other nodes.

import type { Env } from '../env/env.ts';
import { stackOf } from '../env/format.ts';
import { callNoded, isFromNoded } from '../ganeti/noded.ts';
import { HUNG_SECONDS, refuseNodedCalls } from '../nodes/firewall.ts';
import type { RepairSnapshot } from './load.ts';

/** Ganeti gives a call up if TLS is not set up within this time (Constants.hs, rpcConnectTimeout). */
const CONNECT_MS = 5_000;

/**
 * Ganeti copies each step of each job to all master candidates, and waits 5 s for each copy that a noded does not take.
 * While guests are down, those calls are made to fail at once. That node gets the same as before: nothing.
 * Scenario: `a-noded-that-hangs-on-one-node-holds-up-no-failover-to-another`.
 */
export class HungNodes {
  readonly #env: Env;
  #dueMs = 0;

  constructor(env: Env) {
    this.#env = env;
  }

  /** Does not wait. `hasJobs`: jobs of a recovery are in the queue. */
  skipIfDue({ living, facts, observation: { answers, access } }: RepairSnapshot, hasJobs: boolean): void {
    const env = this.#env;
    if (env.clock.monotonic() < this.#dueMs || facts.stopped !== undefined) return;
    const silent = living
      .filter((node) => answers.get(node)?.kind === 'no-reply')
      .flatMap((node) => access?.config.nodes.get(node)?.primaryIp ?? [])
      .filter((address) => !env.host.addresses().includes(address));
    if (silent.length === 0) return;
    if (
      !hasJobs &&
      ![...facts.nodes.values()].some(({ state, isRetired }) => state === 'unknown' && !isRetired)
    )
      return;
    this.#dueMs = Number.POSITIVE_INFINITY;
    void this.#skip(silent)
      .catch((error: unknown) =>
        env.log('error', `GNH011 a noded that hangs was not skipped: ${stackOf(error)}`),
      )
      .finally(() => {
        this.#dueMs = env.clock.monotonic() + HUNG_SECONDS * 1_000;
      });
  }

  async #skip(addresses: readonly string[]): Promise<void> {
    const env = this.#env;
    const probes = addresses.map(async (address) => {
      const answer = await callNoded(env, address, 'version', [], CONNECT_MS);
      return answer.kind === 'failed' && answer.code === 'ETIMEDOUT' && !isFromNoded(answer) ? [address] : [];
    });
    const hung = (await Promise.all(probes)).flat();
    if (hung.length === 0) return;
    const refused = await refuseNodedCalls(env, hung);
    const result =
      refused.kind === 'blocked' ? `calls to it are refused for ${HUNG_SECONDS} s` : refused.reason;
    env.log('warning', `noded at ${hung.join(', ')} hangs during a recovery: ${result}`);
  }
}
