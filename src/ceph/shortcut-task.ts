// The maintenance daemon's task that tells Ceph of a fencing, so that Ceph does not wait for the dead node.

import { findAnsweringNodes } from '../cluster/peers.ts';
import { isPoweredOffByFencing } from '../cluster/rules/dead.ts';
import type { Result } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { formatCount } from '../env/format.ts';
import { readSsconf } from '../ganeti/ssconf.ts';
import { blocklistClients, markOsdsDown } from '../permissions/ceph.ts';
import { attributeActionToFailedNodes, isAllowed } from '../permissions/rules/table.ts';
import { checkRepairPreconditions, type RepairInputs } from '../repair/load.ts';
import { appendEvents } from '../state/event-log.ts';
import type { PeriodicTask, RepairPassOutcomeForTask } from '../state/task.ts';
import { readCephOwners, writeCephOwners } from './store.ts';

const NOTHING: Result<readonly string[]> = { kind: 'ok', value: [] };

/**
 * How long the task waits after it has learned of a fencing, which is about nine seconds after a death.
 *
 * Ceph's leading monitor misses a dead monitor after at most 13 s, and can change nothing until it has held an
 * election. Each command is a write to its audit log, and such a write makes it wait another ten seconds for
 * the dead monitor (Paxos::propose_pending). An earlier command would therefore take effect later.
 */
const DELAY_MS = 4_000;

/**
 * Marks the OSDs of a fenced node down, and blocklists its clients. Nothing waits for this task, and it makes
 * one attempt, because Ceph reaches the same state by itself within a minute.
 * Scenario: `ceph-is-told-of-a-fenced-node`.
 */
export class CephShortcutTask implements PeriodicTask<RepairInputs> {
  readonly name = 'ceph-shortcut';
  readonly #env: Env;
  /** The nodes that the last repair pass found fenced, and that this task has not looked at since. */
  #fenced = new Set<string>();

  constructor(env: Env) {
    this.#env = env;
  }

  follow({ value: pass }: RepairPassOutcomeForTask<RepairInputs>): void {
    const states = [...(pass?.membership.states.values() ?? [])];
    this.#fenced = new Set(states.filter(isPoweredOffByFencing).map(({ node }) => node));
  }

  isDue(): boolean {
    return this.#fenced.size > 0;
  }

  listSubjects(): readonly string[] {
    return [...this.#fenced];
  }

  async run(node: string): Promise<boolean> {
    const env = this.#env;
    this.#fenced.delete(node);

    const owner = readCephOwners(env).find((entry) => entry.node === node);
    const ssconf = readSsconf(env.files).value;
    if (owner === undefined || ssconf === undefined) return true;

    await env.clock.sleep(DELAY_MS);

    // The node's state is read after the list, because the node may have returned since the repair pass.
    // Scenario: `ceph-is-not-told-of-a-fenced-node-that-answers`.
    const [{ states, permissionContext: general }, answering] = await Promise.all([
      checkRepairPreconditions(ssconf, { env, trigger: 'maintd', isUnattended: true }),
      findAnsweringNodes(env, [node], ssconf),
    ]);
    const permissionContext = attributeActionToFailedNodes(general, node);
    const isOff = isPoweredOffByFencing(states.get(node)) && answering.length === 0;
    if (!isOff || !isAllowed(permissionContext, 'blocklist-clients')) return true;

    const others = readCephOwners(env).filter((entry) => entry.node !== node);
    writeCephOwners(env, others);

    const [osds, clients] = await Promise.all([
      owner.osds.length === 0 ? NOTHING : markOsdsDown(env, permissionContext, owner.osds),
      owner.clients.length === 0 ? NOTHING : blocklistClients(env, permissionContext, owner.clients),
    ]);
    logOutcome(env, node, osds, clients);
    return osds.kind === 'ok' && clients.kind === 'ok';
  }
}

function logOutcome(
  env: Env,
  node: string,
  osds: Result<readonly string[]>,
  clients: Result<readonly string[]>,
): void {
  for (const [part, result] of Object.entries({ OSDs: osds, clients })) {
    if (result.kind === 'failed') {
      env.log('info', `Ceph waits for the ${part} of ${node} until its own timeout: ${result.message}`);
    }
  }

  const done = (osds.value ?? []).map((id) => `osd.${id} is down`);
  if (clients.value?.length) done.push(`the blocklist has ${formatCount(clients.value.length, 'client')}`);
  if (done.length > 0) {
    appendEvents(env, 'maintd', [{ event: 'ceph-told', nodes: [node], result: done.join(', ') }]);
  }
}
