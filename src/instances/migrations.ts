// Ends what a migration has left: transfers to dead nodes, leftover processes, a wrong primary node, a frozen guest.

import { type Attempt, failure } from '../env/attempt.ts';
import { completeMigration, endGuest, orderGuestsHook } from '../permissions/nodes.ts';
import { isAllowed, type Situation } from '../permissions/rules/table.ts';
import type { InstanceEvent } from '../state/event-log.ts';
import { type NodeAccess, nodedOf } from './ask-nodes.ts';
import type { CleanupPlan, Guest } from './facts.ts';
import type { InstancesSnapshot } from './observe.ts';
import { describeState } from './rules/health.ts';

/**
 * Closes the connections of migrations whose targets are dead. QEMU would wait for a quarter of an hour, and its job
 * would keep the lock of the dead node. Ganeti then aborts the job by itself, and the guest runs on.
 * Scenario: `a-migration-to-a-dead-node-is-ended-and-its-instances-fail-over`.
 */
export async function endTransfersToDeadNodes(
  { instances, answers, access }: InstancesSnapshot,
  selected: readonly { readonly name: string }[],
  situation: Situation,
): Promise<readonly InstanceEvent[]> {
  const dead = [...(access?.config.nodes.values() ?? [])].filter(
    ({ name }) => answers.get(name)?.kind === 'dead',
  );
  if (access === undefined || dead.length === 0 || !isAllowed(situation, 'end-guest')) return [];
  const addresses = dead.map(({ secondaryIp }) => secondaryIp);
  const ended = selected.map(async ({ name: instance }): Promise<readonly InstanceEvent[]> => {
    const [source, ...others] = instances.get(instance)?.guests ?? [];
    if (source?.activity !== 'sending' || others.length > 0) return [];
    const node = access.config.nodes.get(source.node);
    const port = access.config.instance(instance)?.migrationPort;
    if (node === undefined || port === undefined) return [];
    const request = { kind: 'close-transfers', addresses, port } as const;
    const ran = await orderGuestsHook(nodedOf(access, node), situation, request);
    const closed = ran.kind === 'ok' ? ran.value : ran;
    if (closed.kind === 'failed') {
      const text = `its transfer from ${node.name} was not ended: ${closed.message}`;
      access.env.log('warning', `GNH431 ${instance}: ${text}`);
      return [];
    }
    const text = `its migration from ${node.name} was ended, because the target is dead`;
    return closed.count === 0 ? [] : [{ event: 'instance', instance, did: 'transfer-ended', text }];
  });
  return (await Promise.all(ended)).flat();
}

/** Wakes the guests that a migration of ganeti-ha has left paused. A failure is logged, and the next pass tries again. */
export async function wakeFrozenGuests(
  { instances, access }: InstancesSnapshot,
  situation: Situation,
): Promise<readonly InstanceEvent[]> {
  if (access === undefined || !isAllowed(situation, 'wake-guest')) return [];
  const woken = [...instances].map(async ([instance, { state }]): Promise<readonly InstanceEvent[]> => {
    const node = state.kind === 'paused' ? access.config.nodes.get(state.frozenOn ?? '') : undefined;
    if (node === undefined || node.offline) return [];
    const ran = await orderGuestsHook(nodedOf(access, node), situation, { kind: 'wake-guest', instance });
    if (ran.kind === 'ok' && ran.value.isRunning) {
      return [
        { event: 'instance', instance, did: 'woken', text: `it was woken, because ${describeState(state)}` },
      ];
    }
    const why = ran.kind === 'failed' ? ran.message : 'QEMU does not run it';
    access.env.log('warning', `GNH433 ${instance}: it was not woken on ${node.name}: ${why}`);
    return [];
  });
  return (await Promise.all(woken)).flat();
}

/**
 * Does the steps of a remedy that need no job. It stops at the first process that does not end. Ganeti's own cleanup
 * must wait for this: with two processes it kills the running guest, and wakes the old one.
 * Scenario: `a-migration-that-loses-its-master-is-adopted-on-its-target`.
 */
export async function killLeftovers(
  access: NodeAccess,
  situation: Situation,
  instance: string,
  guests: readonly Guest[],
  { adopt, kill }: CleanupPlan,
): Promise<{ readonly events: readonly InstanceEvent[]; readonly isDone: boolean }> {
  const events: InstanceEvent[] = [];
  const warn = (text: string): void => access.env.log('warning', `GNH431 ${instance}: ${text}`);
  const source = guests.find(({ activity, hasRuntime }) => activity === 'sent' && hasRuntime === true);
  if (adopt !== undefined && source !== undefined) {
    const copied = await copyRuntime(access, situation, instance, source.node, adopt);
    // The guest runs without that file. A source that can be woken is the greater danger.
    if (copied.kind === 'failed') warn(`${adopt} did not get its runtime file: ${copied.message}`);
  }
  for (const node of kill) {
    const killed = await killGuest(access, situation, 'end-guest', instance, node);
    if (killed.kind === 'failed') {
      warn(`its leftover process on ${node} was not ended: ${killed.message}`);
      return { events, isDone: false };
    }
    const status = guests.find((guest) => guest.node === node)?.detail;
    const text = `its leftover process on ${node} was ended, with the status ${status}`;
    events.push({ event: 'instance', instance, did: 'leftover-ended', text });
  }
  return { events, isDone: true };
}

const NOT_CONFIGURED = failure('config.data does not have the instance or the node');

async function copyRuntime(
  access: NodeAccess,
  situation: Situation,
  name: string,
  from: string,
  to: string,
): Promise<Attempt> {
  const { nodes } = access.config;
  const instance = access.config.instance(name);
  const source = nodes.get(from);
  const target = nodes.get(to);
  if (instance === undefined || source === undefined || target === undefined) return NOT_CONFIGURED;
  return await completeMigration(nodedOf(access, source), nodedOf(access, target), situation, instance);
}

/** Kills the process of an instance on one node, also on a node that is offline. */
export async function killGuest(
  access: NodeAccess,
  situation: Situation,
  action: 'end-guest' | 'end-second-copy',
  name: string,
  nodeName: string,
): Promise<Attempt> {
  const instance = access.config.instance(name);
  const node = access.config.nodes.get(nodeName);
  if (instance === undefined || node === undefined) return NOT_CONFIGURED;
  return await endGuest(nodedOf(access, node), situation, action, instance);
}
