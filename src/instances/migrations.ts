// Cleans up after migrations without a Ganeti job: aborts transfers to dead nodes, kills leftover QEMU
// processes, and resumes guests that were left paused.

import { type Attempt, failure } from '../env/attempt.ts';
import { completeMigration, killGuestProcess, requestGuestOrDrbdChangeOnNode } from '../permissions/nodes.ts';
import { isAllowed, type PermissionContext } from '../permissions/rules/table.ts';
import type { InstanceEvent } from '../state/event-log.ts';
import { type NodeQueryContext, toNodedEndpoint } from './ask-nodes.ts';
import type { Guest, MigrationCleanupPlan } from './facts.ts';
import type { InstancesSnapshot } from './observe.ts';
import { describeInstanceState } from './rules/health.ts';

/**
 * Aborts migrations to dead nodes by closing their TCP connections. The guests keep running on the source.
 *
 * QEMU itself would wait for 15 minutes, and the migration job would hold the dead node's lock all that time.
 * Scenario: `a-migration-to-a-dead-node-is-ended-and-its-instances-fail-over`.
 */
export async function abortMigrationsToDeadNodes(
  { instances, answers, access }: InstancesSnapshot,
  selected: readonly { readonly name: string }[],
  permissionContext: PermissionContext,
): Promise<readonly InstanceEvent[]> {
  if (access === undefined) return [];

  const deadNodes = [...access.config.nodes.values()].filter(
    ({ name }) => answers.get(name)?.kind === 'dead',
  );
  if (deadNodes.length === 0 || !isAllowed(permissionContext, 'end-guest')) return [];
  const addresses = deadNodes.map(({ secondaryIp }) => secondaryIp);

  const pending = selected.map(async ({ name: instance }): Promise<InstanceEvent | undefined> => {
    // Act only if the sending QEMU is the instance's only process. A second one means that the target is
    // alive.
    const [source, ...others] = instances.get(instance)?.guests ?? [];
    if (source?.activity !== 'sending' || others.length > 0) return undefined;

    const node = access.config.nodes.get(source.node);
    const port = access.config.instance(instance)?.migrationPort;
    if (node === undefined || port === undefined) return undefined;

    const request = { kind: 'close-transfers', addresses, port } as const;
    const result = await requestGuestOrDrbdChangeOnNode(
      toNodedEndpoint(access, node),
      permissionContext,
      request,
    );
    const closed = result.kind === 'ok' ? result.value : result;
    if (closed.kind === 'failed') {
      const text = `its transfer from ${node.name} was not ended: ${closed.message}`;
      access.env.log('warning', `GNH431 ${instance}: ${text}`);
      return undefined;
    }
    if (closed.count === 0) return undefined;

    const text = `its migration from ${node.name} was ended, because the target is dead`;
    return { event: 'instance', instance, did: 'transfer-ended', text };
  });

  const events = await Promise.all(pending);
  return events.filter((event) => event !== undefined);
}

/**
 * Resumes the guests that a migration by ganeti-ha has left paused. A failure is logged, and the next repair
 * pass tries again.
 */
export async function resumeGuestsPausedByMigration(
  { instances, access }: InstancesSnapshot,
  permissionContext: PermissionContext,
): Promise<readonly InstanceEvent[]> {
  if (access === undefined || !isAllowed(permissionContext, 'wake-guest')) return [];

  const pending = [...instances].map(async ([instance, { state }]): Promise<InstanceEvent | undefined> => {
    const node = state.kind === 'paused' ? access.config.nodes.get(state.frozenOn ?? '') : undefined;
    if (node === undefined || node.offline) return undefined;

    const result = await requestGuestOrDrbdChangeOnNode(toNodedEndpoint(access, node), permissionContext, {
      kind: 'wake-guest',
      instance,
    });
    if (result.kind === 'ok' && result.value.isRunning) {
      const text = `it was woken, because ${describeInstanceState(state)}`;
      return { event: 'instance', instance, did: 'woken', text };
    }

    const why = result.kind === 'failed' ? result.message : 'QEMU does not run it';
    access.env.log('warning', `GNH433 ${instance}: it was not woken on ${node.name}: ${why}`);
    return undefined;
  });

  const events = await Promise.all(pending);
  return events.filter((event) => event !== undefined);
}

/**
 * Kills the QEMU processes that an interrupted migration has left behind, and gives up at the first failure.
 * The caller may submit Ganeti's migration cleanup only if `isDone` is true: if two processes remain, that
 * cleanup kills the running guest and resumes the stale source.
 * Scenario: `a-migration-that-loses-its-master-is-adopted-on-its-target`.
 */
export async function killLeftoverProcesses(
  access: NodeQueryContext,
  permissionContext: PermissionContext,
  instance: string,
  guests: readonly Guest[],
  { adopt, kill }: MigrationCleanupPlan,
): Promise<{ readonly events: readonly InstanceEvent[]; readonly isDone: boolean }> {
  const events: InstanceEvent[] = [];
  const warn = (text: string): void => access.env.log('warning', `GNH431 ${instance}: ${text}`);

  const source = guests.find(({ activity, hasRuntime }) => activity === 'sent' && hasRuntime === true);
  if (adopt !== undefined && source !== undefined) {
    const copied = await copyRuntime(access, permissionContext, instance, source.node, adopt);
    // Kill the source even if the runtime file was not copied. The guest runs on the target without that
    // file, whereas a surviving source process could be resumed with stale memory.
    if (copied.kind === 'failed') warn(`${adopt} did not get its runtime file: ${copied.message}`);
  }

  for (const node of kill) {
    const killed = await killGuest(access, permissionContext, 'end-guest', instance, node);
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
  access: NodeQueryContext,
  permissionContext: PermissionContext,
  name: string,
  from: string,
  to: string,
): Promise<Attempt> {
  const { nodes } = access.config;
  const instance = access.config.instance(name);
  const source = nodes.get(from);
  const target = nodes.get(to);
  if (instance === undefined || source === undefined || target === undefined) return NOT_CONFIGURED;

  return await completeMigration(
    toNodedEndpoint(access, source),
    toNodedEndpoint(access, target),
    permissionContext,
    instance,
  );
}

/** Kills the process of an instance on one node, even if that node is offline. */
export async function killGuest(
  access: NodeQueryContext,
  permissionContext: PermissionContext,
  action: 'end-guest' | 'end-second-copy',
  name: string,
  nodeName: string,
): Promise<Attempt> {
  const instance = access.config.instance(name);
  const node = access.config.nodes.get(nodeName);
  if (instance === undefined || node === undefined) return NOT_CONFIGURED;

  return await killGuestProcess(toNodedEndpoint(access, node), permissionContext, action, instance);
}
