// The opcodes that start and stop an instance, and how they activate and deactivate its disks.

import { type InstanceEntry, withInstance } from './config.ts';
import { activateDrbd, findEnd, promote, takeDown } from './drbd-devices.ts';
import { canAttach, canRun } from './equipment.ts';
import { passGate } from './gate.ts';
import { startGuest, stopGuest } from './guests.ts';
import {
  callInstanceNode,
  callOrFail,
  checkMemory,
  checkOnline,
  freeMemory,
  instanceOf,
  nodeEntryOf,
  prerequisiteError,
} from './instances.ts';
import { findUnnoticedMs, settleMirrors } from './mirrors.ts';
import { OpcodeError, type Operation } from './state.ts';

export async function startInstance(operation: Operation): Promise<null> {
  const { op, config, now } = operation;
  const entry = instanceOf(operation);
  if (entry.admin_state === 'offline') throw markedOfflineError(entry.name);
  const isPrimaryOffline = nodeEntryOf(operation, entry.primary_node).offline;
  const started = { ...entry, admin_state: 'up' as const };
  if (!isPrimaryOffline || op.ignore_offline_nodes !== true) {
    checkOnline(operation, entry.primary_node);
    const isRunning = await callOrFail(
      operation,
      entry.primary_node,
      `Error checking node ${entry.primary_node}`,
      (ganetiHost) => ganetiHost.guests.has(entry.name),
    );
    if (!isRunning) await checkMemory(operation, entry.primary_node, entry, 'starting instance');
  }
  await passGate(operation, entry);
  if (entry.admin_state !== 'up' && op.no_remember !== true) {
    await operation.save(withInstance(config(), started, now()));
  }
  if (!isPrimaryOffline) await startOnPrimary(operation, started, { needsSecondary: op.force !== true });
  return null;
}

function markedOfflineError(name: string): OpcodeError {
  return prerequisiteError(
    `Instance '${name}' is marked to be offline, can't use instance from outside down, up states`,
    'wrong_state',
  );
}

export async function stopInstance(operation: Operation): Promise<null> {
  const { op, ganeti, config, now } = operation;
  const entry = instanceOf(operation);
  const { name, primary_node: on } = entry;
  if (entry.admin_state === 'offline') throw markedOfflineError(name);
  const isPrimaryOffline = nodeEntryOf(operation, on).offline;
  if (!isPrimaryOffline || op.ignore_offline_nodes !== true) checkOnline(operation, on);
  if (op.admin_state_source === 'user') {
    const errorText = `Error checking instance '${name}'`;
    if (!(await callOrFail(operation, on, errorText, ({ userDown }) => userDown.has(name)))) {
      throw prerequisiteError(`Instance '${name}' was not shutdown by the user`, 'wrong_state');
    }
  }
  if (entry.admin_state === 'up' && op.no_remember !== true) {
    await operation.save(withInstance(config(), { ...entry, admin_state: 'down' }, now()));
  }
  if (!isPrimaryOffline) {
    await callOrFail(operation, on, `Could not shutdown instance '${name}'`, (ganetiHost) =>
      stopGuest(ganeti, ganetiHost, name),
    );
    await shutDownDisks(operation, entry);
  }
  return null;
}

/** `needsSecondary`: a secondary node that is online must answer. */
interface Assembly {
  readonly needsSecondary: boolean;
}

const NOT_ACTIVATED = "Can't activate the instance's disks";

/**
 * Ganeti's AssembleInstanceDisks. Returns whether all went well. Otherwise it has marked the disks as inactive, even
 * those of a running guest. Throws OpcodeError.
 */
export async function assembleDisks(
  operation: Operation,
  entry: InstanceEntry,
  { needsSecondary }: Assembly,
): Promise<boolean> {
  const { ganeti } = operation;
  const { name, primary_node: primary, secondary_node: secondary } = entry;
  await markDisks(operation, name, true);
  if (secondary === undefined) {
    return await callOrFail(
      operation,
      primary,
      NOT_ACTIVATED,
      ({ copies }) => copies.get(name)?.state !== 'incomplete' && canAttach(ganeti, primary, entry),
    );
  }
  const activate = async (node: string): Promise<boolean> => {
    const answer = await callInstanceNode(operation, node, (ganetiHost) => {
      activateDrbd(ganeti, ganetiHost, name);
      settleMirrors(ganeti);
    });
    return answer.kind === 'ok';
  };
  const isOffline = nodeEntryOf(operation, secondary).offline;
  const hasSecondary = isOffline || (await activate(secondary)) || !needsSecondary;
  const hasPrimary = await activate(primary);
  const mustWait = ganeti.drbd.waitsForHandshake && !isOffline;
  if (mustWait && !(await waitForHandshake(operation, secondary, name)) && needsSecondary) {
    await markDisks(operation, name, false);
    throw new OpcodeError('OpExecError', 'DRBD handshake did not complete on 1 secondary node(s)');
  }
  const isDone = hasPrimary && (await promoteOn(operation, primary, name)) && hasSecondary;
  if (!isDone) await markDisks(operation, name, false);
  return isDone;
}

/** Ganeti's master branch asks once a second, for 15 s (lib/backend.py, DrbdWaitSync). */
const HANDSHAKE = { tries: 15, pauseMs: 1_000 };

async function waitForHandshake(operation: Operation, node: string, name: string): Promise<boolean> {
  for (let tries = 0; ; tries++) {
    const answer = await callInstanceNode(operation, node, ({ drbd }) => drbd.get(name)?.link !== undefined);
    if (answer.kind === 'failed' || answer.value || tries === HANDSHAKE.tries) {
      return answer.kind === 'ok' && answer.value;
    }
    await operation.task.sleep(HANDSHAKE.pauseMs);
  }
}

const DRBD_POLL_MS = 50;

/** Returns whether DRBD has made the copy on this node primary. That may wait for the handler. */
async function promoteOn(operation: Operation, node: string, name: string): Promise<boolean> {
  const results: boolean[] = [];
  const asked = await callInstanceNode(operation, node, (ganetiHost) => {
    const end = findEnd(ganetiHost, name);
    if (end === undefined) {
      results.push(false);
    } else {
      promote(operation.ganeti, end, (isPromoted) => results.push(isPromoted));
    }
    return end;
  });
  if (asked.kind === 'failed') return false;
  while (results.length === 0 && asked.value?.on.drbd.get(name) === asked.value?.device) {
    await operation.task.sleep(DRBD_POLL_MS);
  }
  return results[0] === true;
}

/** Ganeti records that before it calls the nodes (lib/cmdlib/instance_storage.py). */
async function markDisks(operation: Operation, name: string, isActive: boolean): Promise<void> {
  const entry = instanceOf(operation, name);
  const isKept =
    entry.secondary_node !== undefined || isActive || operation.op.OP_ID === 'OP_INSTANCE_SHUTDOWN';
  if (!isKept || entry.disks_active === isActive) return;
  await operation.save(
    withInstance(operation.config(), { ...entry, disks_active: isActive }, operation.now()),
  );
}

/** Removes the DRBD devices of an instance. A device stays if a process has it open, or its node does not answer. */
export async function shutDownDisks(operation: Operation, entry: InstanceEntry): Promise<void> {
  const { name, primary_node: primary, secondary_node: secondary } = entry;
  await markDisks(operation, name, false);
  if (secondary === undefined) return;
  const { ganeti, task } = operation;
  // Ganeti keeps the order in which the mirror was created (lib/objects.py, ComputeNodeTree).
  const hasSwapped = ganeti.mirrors.get(name)?.[0] === secondary;
  for (const node of hasSwapped ? [secondary, primary] : [primary, secondary]) {
    const answer = await callInstanceNode(operation, node, (ganetiHost) => {
      const unnoticedMs = ganetiHost.guests.has(name) ? 0 : findUnnoticedMs(ganeti, ganetiHost, name);
      if (unnoticedMs === 0) takeDown(ganeti, ganetiHost, name);
      settleMirrors(ganeti);
      return unnoticedMs > 0 ? ganetiHost : undefined;
    });
    if (answer.kind === 'failed' || answer.value === undefined) continue;
    while (findUnnoticedMs(ganeti, answer.value, name) > 0) await task.sleep(DRBD_POLL_MS);
    takeDown(ganeti, answer.value, name);
    settleMirrors(ganeti);
  }
}

/** Starts the instance on its primary node. Throws OpcodeError. */
export async function startOnPrimary(
  operation: Operation,
  entry: InstanceEntry,
  assembly: Assembly,
): Promise<void> {
  const { ganeti } = operation;
  const { name, primary_node: on } = entry;
  if (!(await assembleDisks(operation, entry, assembly))) {
    await shutDownDisks(operation, entry);
    throw new OpcodeError('OpExecError', NOT_ACTIVATED);
  }
  const startMs = ganeti.faults.startMs?.[name];
  if (startMs !== undefined) await operation.task.sleep(startMs);
  const errorText = `Could not start instance ${name} on node ${on}`;
  const hasFailed = await callOrFail(operation, on, errorText, (ganetiHost) => {
    const isNew = !ganetiHost.guests.has(name);
    if (isNew && !canRun(ganeti, ganetiHost, entry)) return true;
    const isHalf = isNew && ganeti.faults.startHalfFails?.(ganetiHost.host) === true;
    const how = isHalf ? 'half' : operation.op.startup_paused === true ? 'paused' : 'run';
    // hv_base.py, _InstanceStartupMemory.
    const free = Math.min(entry.memory, freeMemory(ganeti, operation.config(), ganetiHost));
    startGuest(ganeti, ganetiHost, name, Math.max(entry.min_memory ?? entry.memory, free), how);
    return isHalf;
  });
  if (!hasFailed) return;
  await shutDownDisks(operation, entry);
  throw new OpcodeError('OpExecError', `${errorText}: Hypervisor error: simulated`);
}
