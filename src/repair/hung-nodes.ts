// Keeps a noded that hangs from slowing down a recovery on other nodes.

import { isLostOrFenced } from '../cluster/rules/node-state.ts';
import type { Env } from '../env/env.ts';
import { callNoded, isAuthenticNodedResponse, recordFirewalledAddresses } from '../ganeti/noded.ts';
import { firewallCallsToHungNoded, HUNG_NODED_BLOCK_SECONDS } from '../nodes/firewall.ts';
import { hasRingChangedWithin } from '../pacemaker/membership.ts';
import { isAllowed, type PermissionContext } from '../permissions/rules/table.ts';
import type { PeriodicTask, RepairPassOutcomeForTask } from '../state/task.ts';
import type { RepairSnapshot } from './load.ts';

/** The time after which Ganeti abandons a call without a TLS handshake (Constants.hs, rpcConnectTimeout). */
const CONNECT_MS = 5_000;

/**
 * The time that nft may need to load the firewall rule which rejects calls to a hung noded. It is added to
 * the rule's lifetime to estimate when the rule expires.
 */
const LOAD_MS = 1_000;

/**
 * Makes calls to a hung noded fail at once while guests are down.
 *
 * Ganeti replicates every update of a job file to all master candidates, and waits 5 s each time for a noded
 * that hangs, which slows down all failovers. Failing these calls early does no harm, because the hung node
 * would not have received the files anyway.
 * Scenario: `a-noded-that-hangs-on-one-node-holds-up-no-failover-to-another`.
 */
export class BlockHungNodedTask implements PeriodicTask<RepairSnapshot> {
  readonly name = 'hung-noded';
  readonly #env: Env;
  readonly #queue: { readonly hasRecoveryJobs: boolean };
  #pass: RepairSnapshot | undefined;
  /** The addresses of the running nodes whose noded did not answer during the last repair pass. */
  #silent: readonly string[] = [];
  /** The monotonic time at which the next probe is due. */
  #probeMs = 0;
  #refusedUntilMs = 0;
  /**
   * The addresses at which noded timed out in the last probe. The task probes even while no guest is down, so
   * that it can block these addresses as soon as a recovery begins.
   */
  #hung: readonly string[] = [];

  constructor(env: Env, queue: { readonly hasRecoveryJobs: boolean }) {
    this.#env = env;
    this.#queue = queue;
  }

  follow(outcome: RepairPassOutcomeForTask<RepairSnapshot>): void {
    if (outcome.kind !== 'ok') return;
    const pass = outcome.value;

    const { answers, access } = pass.instancesSnapshot;
    this.#pass = pass;
    this.#silent = pass.living
      .filter((node) => answers.get(node)?.kind === 'no-reply')
      .map((node) => access?.config.nodes.get(node)?.primaryIp)
      .filter((address) => address !== undefined)
      .filter((address) => !this.#env.host.addresses().includes(address));
  }

  isDue(): boolean {
    const isForbidden =
      this.#pass === undefined || !isAllowed(this.#pass.facts.permissionContext, 'block-hung-noded');
    if (isForbidden || this.#env.clock.monotonic() < this.#refusedUntilMs) return false;

    this.#hung = this.#hung.filter((address) => this.#silent.includes(address));
    return this.#silent.length > 0;
  }

  /**
   * Returns the work that is due: `probe` looks for hung nodeds, and `refusal` makes the firewall reject
   * calls to them. The two are scheduled separately, so that the firewall rule need not wait for a running
   * probe.
   */
  listSubjects(): readonly ('refusal' | 'probe')[] {
    if (this.#hung.length > 0 && (this.#queue.hasRecoveryJobs || this.#hasNodeJustFailed())) {
      return ['refusal'];
    }
    return this.#env.clock.monotonic() >= this.#probeMs ? ['probe'] : [];
  }

  async run(subject: string): Promise<boolean> {
    const env = this.#env;
    const hung = this.#hung;

    if (subject === 'refusal' && this.#pass !== undefined) {
      this.#hung = [];
      this.#refusedUntilMs = env.clock.monotonic() + HUNG_NODED_BLOCK_SECONDS * 1_000 + LOAD_MS;
      return await refuseCalls(env, this.#pass.facts.permissionContext, hung);
    }

    this.#probeMs = env.clock.monotonic() + 2 * CONNECT_MS;
    const found = await findHung(env, this.#silent);
    this.#hung = env.clock.monotonic() < this.#refusedUntilMs ? [] : found;
    return true;
  }

  /**
   * Whether a node has just dropped out of the cluster unexpectedly. This is an early sign that failovers
   * will follow: the node is marked offline only some seconds later.
   *
   * A new Corosync ring counts only if Pacemaker also reports a node as lost or fenced.
   * Scenario: `a-ring-that-keeps-changing-is-reported-and-is-no-recovery`.
   */
  #hasNodeJustFailed(): boolean {
    if (this.#pass === undefined) return false;

    const { facts, membership } = this.#pass;
    const hasFailedNode = [...facts.nodes.values()].some(
      ({ name, state }) => state === 'unknown' && isLostOrFenced(membership.states.get(name)?.state),
    );
    return hasFailedNode && hasRingChangedWithin(this.#env, HUNG_NODED_BLOCK_SECONDS * 1_000);
  }
}

/** Returns the addresses at which a call to noded times out without any answer. */
async function findHung(env: Env, addresses: readonly string[]): Promise<readonly string[]> {
  const probes = addresses.map(async (address) => {
    const answer = await callNoded({ env, address, timeoutMs: CONNECT_MS }, 'version');
    return answer.kind === 'failed' && answer.code === 'ETIMEDOUT' && !isAuthenticNodedResponse(answer);
  });

  const isHung = await Promise.all(probes);
  return addresses.filter((_, index) => isHung[index]);
}

/** Makes the firewall refuse calls to noded at these addresses, and returns whether that has worked. */
async function refuseCalls(
  env: Env,
  permissionContext: PermissionContext,
  addresses: readonly string[],
): Promise<boolean> {
  const result = await firewallCallsToHungNoded(env, permissionContext, addresses);
  const isBlocked = result.kind === 'blocked';
  if (isBlocked) recordFirewalledAddresses(env, addresses, HUNG_NODED_BLOCK_SECONDS * 1_000);

  const text = isBlocked ? `calls to it are refused for ${HUNG_NODED_BLOCK_SECONDS} s` : result.reason;
  env.log('warning', `noded at ${addresses.join(', ')} hangs during a recovery: ${text}`);
  return isBlocked;
}
