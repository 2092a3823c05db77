// Keeps a noded that hangs from slowing down a recovery on other nodes.

import type { Env } from '../env/env.ts';
import { stackOf } from '../env/format.ts';
import { callNoded, isFromNoded, noteRefusedCalls } from '../ganeti/noded.ts';
import { HUNG_SECONDS, refuseNodedCalls } from '../nodes/firewall.ts';
import { hasRingChangedWithin } from '../pacemaker/membership.ts';
import type { RepairSnapshot } from './load.ts';

/** Ganeti gives a call up if TLS is not set up within this time (Constants.hs, rpcConnectTimeout). */
const CONNECT_MS = 5_000;

/** The time of a refusal counts from when nft has loaded it. */
const LOAD_MS = 1_000;

/**
 * Ganeti copies each step of each job to all master candidates, and waits 5 s for each copy that a noded does not take.
 * While guests are down, those calls are made to fail at once. That node gets the same as before: nothing.
 * Scenario: `a-noded-that-hangs-on-one-node-holds-up-no-failover-to-another`.
 */
export class HungNodes {
  readonly #env: Env;
  /** Monotonic clock. */
  #probeMs = 0;
  #refusedUntilMs = 0;
  /** The addresses that hung at the last probe. It is made before anything fails, so that a recovery need not wait for it. */
  #hung: readonly string[] = [];

  constructor(env: Env) {
    this.#env = env;
  }

  /** Does not wait. `hasJobs`: jobs of a recovery are in the queue. */
  skipIfDue(
    { living, facts, membership, observation: { answers, access } }: RepairSnapshot,
    hasJobs: boolean,
  ): void {
    const env = this.#env;
    const nowMs = env.clock.monotonic();
    if (nowMs < this.#refusedUntilMs || facts.stopped !== undefined) return;
    const silent = living
      .filter((node) => answers.get(node)?.kind === 'no-reply')
      .flatMap((node) => access?.config.nodes.get(node)?.primaryIp ?? [])
      .filter((address) => !env.host.addresses().includes(address));
    this.#hung = this.#hung.filter((address) => silent.includes(address));
    if (silent.length === 0) return;
    const fail = (error: unknown): void =>
      env.log('error', `GNH011 a hung noded was not skipped: ${stackOf(error)}`);
    // A node is lost some seconds before the job that marks it offline. A new ring alone is no recovery.
    // Scenario: `a-ring-that-keeps-changing-is-reported-and-is-no-recovery`.
    const hasFailedNode = [...facts.nodes.values()].some(
      ({ name, state }) =>
        state === 'unknown' && ['lost', 'fenced'].includes(membership.states.get(name)?.state ?? ''),
    );
    if (
      this.#hung.length > 0 &&
      (hasJobs || (hasFailedNode && hasRingChangedWithin(env, HUNG_SECONDS * 1_000)))
    ) {
      this.#refusedUntilMs = nowMs + HUNG_SECONDS * 1_000 + LOAD_MS;
      void refuse(env, this.#hung).catch(fail);
      this.#hung = [];
    } else if (nowMs >= this.#probeMs) {
      this.#probeMs = nowMs + 2 * CONNECT_MS;
      void findHung(env, silent).then((hung) => {
        this.#hung = env.clock.monotonic() < this.#refusedUntilMs ? [] : hung;
      }, fail);
    }
  }
}

async function findHung(env: Env, addresses: readonly string[]): Promise<readonly string[]> {
  const probes = addresses.map(async (address) => {
    const answer = await callNoded(env, address, 'version', [], CONNECT_MS);
    return answer.kind === 'failed' && answer.code === 'ETIMEDOUT' && !isFromNoded(answer) ? [address] : [];
  });
  return (await Promise.all(probes)).flat();
}

async function refuse(env: Env, addresses: readonly string[]): Promise<void> {
  const refused = await refuseNodedCalls(env, addresses);
  if (refused.kind === 'blocked') noteRefusedCalls(env, addresses, HUNG_SECONDS * 1_000);
  const result =
    refused.kind === 'blocked' ? `calls to it are refused for ${HUNG_SECONDS} s` : refused.reason;
  env.log('warning', `noded at ${addresses.join(', ')} hangs during a recovery: ${result}`);
}
